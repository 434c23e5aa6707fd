//! The report of each state.

use std::time::Duration;

use super::{
    FindingKind::*,
    facts::{HealthFacts, LeaderKnowledge, MemberFacts, ShardFacts},
    *,
};
use crate::{
    node::RaftStatus,
    raft::{Aim, Membership},
    types::{NodeId, ShardId},
};

mod alarms;

const NOW_S: u64 = 1_000_000_000;
const MINUTE: Duration = Duration::from_secs(60);

/// Node 1 of five, of which these are down. Shard 1 is on the last three.
fn five_nodes(down: &[u64]) -> HealthFacts {
    let member = |id| MemberFacts {
        id: NodeId(id),
        name: format!("node-{id}"),
        peer: Some(format!("db{id}:2380")),
        has_started: true,
        heard: Some(MINUTE * u32::from(down.contains(&id))),
    };
    let shard = |id, first, leader| ShardFacts {
        id: ShardId(id),
        membership: Membership::of_voters((first..=5).map(NodeId)),
        leader,
        is_disputed: false,
        failing: Duration::ZERO,
        own: None,
    };
    HealthFacts {
        node: NodeId(1),
        now_s: NOW_S,
        uptime: 2 * MINUTE,
        silence: Duration::from_secs(2),
        absence: Duration::from_secs(1),
        store_bytes: 0,
        members: (1..=5).map(member).collect(),
        shards: vec![
            shard(0, 1, LeaderKnowledge::Present),
            shard(1, 3, LeaderKnowledge::Unasked),
        ],
        placement: None,
        failure: None,
        disk: Default::default(),
        corrupt: Default::default(),
        full: Default::default(),
        full_by_hand: Default::default(),
        mirror: None,
        is_fenced: false,
        trends: Default::default(),
        process: ProcessFacts::default(),
    }
}

fn found(facts: &HealthFacts) -> Vec<(FindingKind, Option<u64>, Option<u32>)> {
    let findings = facts.judge().findings.into_iter();
    findings.map(|it| (it.kind, it.member, it.shard)).collect()
}

#[test]
fn each_shard_is_judged_by_its_own_voters() {
    assert_eq!(found(&five_nodes(&[])), []);
    assert_eq!(found(&five_nodes(&[2])), [(MemberSilent, Some(2), None)]);
    assert_eq!(
        found(&five_nodes(&[3])),
        [(MemberSilent, Some(3), None), (AtRisk, None, Some(1))]
    );
    let report = five_nodes(&[3, 4]).judge();
    assert_eq!(report.severity, Severity::Critical);
    assert_eq!(
        Vec::from_iter(report.shards.iter().map(|it| it.spare)),
        [0, -1]
    );
    let gravest = &report.findings[0];
    assert_eq!((gravest.kind, gravest.shard), (NoLeader, Some(1)));
    assert!(
        gravest.remedy.starts_with("start node-3, node-4;"),
        "{gravest:?}"
    );
    assert_eq!(report.findings[1].for_seconds, Some(60));
}

#[test]
fn a_remedy_names_only_commands_that_can_succeed() {
    let commands = |down| {
        let findings = five_nodes(down).judge().findings;
        ["cluster replace", "shard recover"]
            .map(|command| findings.iter().any(|it| it.remedy.contains(command)))
    };
    assert_eq!(commands(&[3]), [true, false]);
    assert_eq!(commands(&[3, 4]), [false, true]);
    assert_eq!(commands(&[2, 3, 4]), [false, false]);
}

#[test]
fn a_majority_without_a_leader_is_told_to_start_the_others() {
    let mut facts = five_nodes(&[2]);
    facts.shards[0].leader = LeaderKnowledge::Missing(MINUTE);
    let findings = facts.judge().findings;
    assert!(findings[0].remedy.starts_with("start node-2, "));
    assert!(!findings.iter().any(|it| it.remedy.contains("replace")));
}

#[test]
fn a_leader_that_answers_outweighs_silent_voters() {
    let mut facts = five_nodes(&[3, 4]);
    facts.shards[1].leader = LeaderKnowledge::Present;
    assert_eq!(facts.judge().severity, Severity::Warning);
}

#[test]
fn an_election_is_no_finding_until_it_lasts() {
    let mut facts = five_nodes(&[]);
    facts.shards[0].leader = LeaderKnowledge::Missing(facts.absence / 2);
    assert_eq!(found(&facts), []);
    facts.shards[0].leader = LeaderKnowledge::Missing(facts.absence);
    assert_eq!(found(&facts), [(NoLeader, None, Some(0))]);
}

#[test]
fn a_change_of_voters_needs_both_majorities() {
    let mut facts = five_nodes(&[2]);
    facts.shards[1].membership.outgoing = [2, 3, 4].map(NodeId).into();
    assert!(found(&facts).contains(&(AtRisk, None, Some(1))));
}

#[test]
fn a_node_says_what_it_cannot_know() {
    let mut facts = five_nodes(&[]);
    facts.members[1].heard = None;
    facts.uptime = facts.silence / 2;
    let report = facts.judge();
    assert!(report.findings.is_empty());
    assert!(
        report
            .unknown
            .iter()
            .any(|it| it.starts_with("whether node-2 runs"))
    );
    facts.uptime = MINUTE;
    assert_eq!(found(&facts), [(MemberSilent, Some(2), None)]);
    facts.failure = Some("the disk is gone".to_owned());
    assert_eq!(found(&facts), [(NodeFailed, Some(1), None)]);
}

#[test]
fn a_member_that_has_never_started_has_no_time_of_silence() {
    let mut facts = five_nodes(&[2]);
    assert_eq!(facts.judge().findings[0].for_seconds, Some(60));
    facts.members[1].has_started = false;
    assert_eq!(facts.judge().findings[0].for_seconds, None);
}

#[test]
fn a_certificate_is_a_finding_from_a_week_before_its_end() {
    let kind = |expires_s| {
        let file = "server.pem".to_owned();
        let finding = CertificateExpiry { file, expires_s }.finding(NOW_S);
        finding.map(|it| it.kind)
    };
    assert_eq!(kind(NOW_S + 7 * 86_400), None);
    assert_eq!(kind(NOW_S + 7 * 86_400 - 1), Some(CertificateExpiring));
    assert_eq!(kind(NOW_S - 1), Some(CertificateExpired));
}

/// Returns the kinds of findings after a change of backups that are hourly, and up to date.
fn with_backups(change: impl FnOnce(&mut BackupFacts, &mut HealthFacts)) -> Vec<FindingKind> {
    let mut facts = five_nodes(&[]);
    let mut backup = BackupFacts {
        latest_s: NOW_S,
        interval_s: 3_600,
        has_failed: false,
        archive: None,
    };
    change(&mut backup, &mut facts);
    facts.process.backup = Some(backup);
    found(&facts).into_iter().map(|it| it.0).collect()
}

#[test]
fn a_backup_is_a_finding_if_it_fails_or_is_missing() {
    assert_eq!(with_backups(|it, _| it.has_failed = true), [BackupFailed]);
    assert_eq!(with_backups(|it, _| it.latest_s -= 7_200), []);
    assert_eq!(with_backups(|it, _| it.latest_s -= 7_201), [BackupOverdue]);
    let none_after = |uptime| with_backups(|it, node| (it.latest_s, node.uptime) = (0, uptime));
    assert_eq!(none_after(MINUTE / 2), []);
    assert_eq!(none_after(MINUTE), [BackupOverdue]);
}

#[test]
fn the_leader_answers_for_the_archive() {
    let is_stopped = |until_s, has_failed, leading| {
        let kinds = with_backups(|backup, facts| {
            backup.archive = Some(ArchiveFacts {
                until_s,
                has_failed,
            });
            facts.trends.leading = leading;
        });
        kinds == [ArchiveStopped]
    };
    assert!(!is_stopped(NOW_S - 10, false, Some(MINUTE)));
    assert!(is_stopped(NOW_S - 10, true, Some(MINUTE)));
    assert!(is_stopped(NOW_S - 60, false, Some(MINUTE)));
    assert!(is_stopped(0, false, Some(MINUTE)), "it has never begun");
    assert!(!is_stopped(0, false, Some(MINUTE / 2)) && !is_stopped(0, true, None));
}

#[test]
fn a_lack_of_space_is_critical_while_puts_are_refused() {
    let severity = |down: &[u64], full: &[u64], by_hand: &[u64]| {
        let mut facts = five_nodes(down);
        facts.full = full.iter().chain(by_hand).copied().map(NodeId).collect();
        facts.full_by_hand = by_hand.iter().copied().map(NodeId).collect();
        facts.judge().severity
    };
    assert_eq!(severity(&[], &[1, 3], &[]), Severity::Warning);
    assert_eq!(severity(&[], &[3, 4], &[]), Severity::Critical, "shard 1");
    assert_eq!(severity(&[4], &[3], &[]), Severity::Critical);
    assert_eq!(severity(&[], &[], &[2]), Severity::Critical);
    assert_eq!(severity(&[], &[], &[0]), Severity::Critical);
}

#[test]
fn failing_writes_are_critical_without_a_known_cause() {
    let mut facts = five_nodes(&[]);
    facts.shards[1].failing = facts.absence;
    facts.trends.stuck.insert(ShardId(0), facts.absence);
    assert_eq!(found(&facts), []);
    facts.shards[1].failing = MINUTE;
    facts.trends.stuck.insert(ShardId(0), MINUTE);
    let failing = [0, 1].map(|shard| (WritesFailing, Some(1), Some(shard)));
    assert_eq!(found(&facts), failing);
    assert_eq!(facts.judge().severity, Severity::Critical);
    facts.shards[1].leader = LeaderKnowledge::Unanswered;
    assert_eq!(found(&facts), [(NoLeader, None, Some(1))]);
}

#[test]
fn failures_count_until_a_success_a_working_leader_or_a_quiet_time() {
    let (writes, shard) = (FailedWrites::default(), ShardId(1));
    let us = |seconds: u64| seconds * 1_000_000;
    let raft = |term, applied| RaftStatus {
        term,
        applied,
        ..RaftStatus::default()
    };
    let first = raft(7, 100);
    let fail = |began_s, ended_s| writes.fail(shard, first, us(began_s), us(ended_s));
    let seconds = |raft, now_s| writes.duration(shard, raft, us(now_s)).as_secs();
    fail(10, 12);
    fail(16, 18);
    writes.succeed(ShardId(2), us(18));
    let later = [raft(7, 101), raft(8, 100), raft(8, 101)];
    assert_eq!(later.map(|raft| seconds(raft, 20)), [8, 8, 0]);
    assert_eq!(seconds(first, 40), 0);
    fail(50, 51);
    assert_eq!(seconds(first, 51), 1);
    writes.succeed(shard, us(55));
    assert_eq!(seconds(first, 55), 0);
    fail(51, 56);
    assert_eq!(
        seconds(first, 56),
        1,
        "another write has succeeded meanwhile"
    );
}

#[test]
fn a_node_that_is_cut_off_speaks_for_itself() {
    let mut apart = five_nodes(&[2, 3, 4, 5]);
    apart.shards[0].leader = LeaderKnowledge::Missing(MINUTE);
    let apart = apart.judge();
    assert_eq!(apart.of_kind(NoLeader).count(), 2);
    for finding in apart.of_kind(NoLeader) {
        assert!(finding.cause.starts_with("node-1 reaches no leader of"));
        assert!(finding.cause.contains("node-1 is cut off, or"));
        assert!(finding.remedy.starts_with("ask the other members"));
    }
    let mut other = five_nodes(&[1]);
    other.node = NodeId(2);
    let merged = HealthReport::merge(&[apart, other.judge()]).unwrap();
    let silent = merged.of_kind(MemberSilent).map(|it| it.member);
    assert_eq!(Vec::from_iter(silent), [Some(1)]);
    assert_eq!(merged.severity, Severity::Critical);
}

#[test]
fn two_voters_are_a_finding_and_one_is_none() {
    let found_with = |voters, even_for| {
        let mut facts = five_nodes(&[]);
        facts.shards.truncate(1);
        facts.shards[0].membership = Membership::of_voters((1..=voters).map(NodeId));
        facts.trends.even_voters = even_for;
        found(&facts)
    };
    assert_eq!(found_with(1, None), []);
    assert_eq!(found_with(2, Some(MINUTE)), [(AtRisk, None, Some(0))]);
    assert_eq!(found_with(4, Some(MINUTE)), []);
    assert_eq!(found_with(4, Some(30 * MINUTE)), [(EvenVoters, None, None)]);
}

#[test]
fn a_dead_voter_is_replaced_and_a_dead_learner_removed() {
    let mut facts = five_nodes(&[2]);
    let advises = |facts: &HealthFacts, text| facts.judge().findings[0].remedy.contains(text);
    assert!(advises(&facts, "`sicli cluster replace 2 node-2 db2:2380`"));
    let system = &mut facts.shards[0].membership;
    system.voters.remove(&NodeId(2));
    system.learners.insert(NodeId(2), Aim::Stay);
    assert!(advises(&facts, "`sicli cluster remove 2`"));
    let system = &mut facts.shards[0].membership;
    system.learners.insert(NodeId(1), Aim::Replace(NodeId(2)));
    assert!(advises(&facts, "start node-1, which replaces it"));
}

#[test]
fn resources_have_the_limits_of_their_alerts() {
    let found_with = |slow, memory, files| {
        let mut facts = five_nodes(&[]);
        facts.process.syncs = SyncCounts { all: 2_000, slow };
        let percent = |used| ResourceUse { used, limit: 100 };
        (facts.process.memory, facts.process.files) = (percent(memory), percent(files));
        Vec::from_iter(found(&facts).into_iter().map(|it| it.0))
    };
    assert_eq!(found_with(20, 90, 80), []);
    assert_eq!(
        found_with(21, 91, 81),
        [SlowDisk, MemoryHigh, OpenFilesHigh]
    );
}

#[test]
fn elections_count_for_five_minutes() {
    let mut trends = Trends::default();
    let counts = [(1, 0), (3, 1), (5, 2), (5, 6), (5, 7)]
        .map(|(leaders, minutes)| trends.count_elections(leaders, minutes * MINUTE));
    assert_eq!(counts, [0, 2, 4, 2, 0]);
}

#[test]
fn a_report_takes_from_others_only_what_it_cannot_know() {
    let answer_of = |id, answer| MemberAnswer {
        id: NodeId(id),
        name: format!("node-{id}"),
        answer,
    };
    let view_of = |node, down: &[u64]| {
        let mut facts = five_nodes(down);
        facts.node = NodeId(node);
        facts.disk.reserve_bytes = 100;
        facts.disk.free_bytes = Some(199);
        answer_of(node, Ok(facts.judge()))
    };
    let mut report = five_nodes(&[2]).judge();
    report.complete(vec![
        // Node 2 is cut off from all, and node 3 from node 5.
        view_of(2, &[1, 3, 4, 5]),
        view_of(3, &[2, 5]),
        answer_of(4, Err("no response".to_owned())),
    ]);
    let found = Vec::from_iter(report.findings.iter().map(|it| (it.kind, it.member)));
    let expected = [
        (MemberSilent, Some(2)),
        (MemberSilent, Some(5)),
        (DiskFilling, Some(2)),
        (DiskFilling, Some(3)),
        (MemberUnknown, Some(4)),
    ];
    assert_eq!(found, expected);
    let about_others = (report.unknown.iter()).filter(|it| it.contains("certificates"));
    assert_eq!(
        Vec::from_iter(about_others),
        ["the certificates, disk and repairs of node-4: no response"]
    );
}

#[test]
fn kinds_have_their_names_in_json_and_later_ones_are_read() {
    assert_eq!(format!("{NoLeader} {}", Severity::Ok), "no-leader ok");
    let later: FindingKind = serde_json::from_str("\"of-a-later-release\"").unwrap();
    assert_eq!(later, Other);
}

#[test]
fn refusals_ceilings_and_the_quota_are_warnings() {
    let mut facts = five_nodes(&[]);
    let kinds =
        |facts: &HealthFacts| Vec::from_iter(facts.judge().findings.iter().map(|it| it.kind));
    facts.process.quota_bytes = Some(1 << 30);
    facts.store_bytes = 1 << 30;
    facts.process.load.waiting = 500;
    facts.process.ceilings = vec![crate::Ceiling {
        name: "leases",
        unit: "leases",
        used: 80,
        limit: 100,
        remedy: "revoke some",
    }];
    assert_eq!(kinds(&facts), []);
    facts.store_bytes += 1;
    facts.process.load.recently_refused = 1;
    facts.process.ceilings[0].used += 1;
    let expected = [
        FindingKind::Overloaded,
        FindingKind::NearCeiling,
        FindingKind::AboveQuota,
    ];
    assert_eq!(kinds(&facts), expected);
    assert_eq!(facts.judge().severity, Severity::Warning);
}
