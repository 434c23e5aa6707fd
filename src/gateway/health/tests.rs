//! The report of each state.

use std::time::Duration;

use super::{
    FindingKind::*,
    facts::{HealthFacts, LeaderKnowledge, MemberFacts, ShardFacts},
    *,
};
use crate::{
    raft::Membership,
    types::{NodeId, ShardId},
};

const NOW_S: u64 = 1_000_000_000;
const MINUTE: Duration = Duration::from_secs(60);

/// Node 1 of five, of which these are down. Shard 1 is on the last three.
fn five_nodes(down: &[u64]) -> HealthFacts {
    let member = |id| MemberFacts {
        id: NodeId(id),
        name: format!("node-{id}"),
        has_started: true,
        heard: Some(MINUTE * u32::from(down.contains(&id))),
    };
    let shard = |id, first, leader| ShardFacts {
        id: ShardId(id),
        membership: Membership::of_voters((first..=5).map(NodeId)),
        leader,
        is_disputed: false,
        own: None,
    };
    HealthFacts {
        node: NodeId(1),
        now_s: NOW_S,
        uptime: 2 * MINUTE,
        silence: Duration::from_secs(2),
        absence: Duration::from_secs(1),
        members: (1..=5).map(member).collect(),
        shards: vec![
            shard(0, 1, LeaderKnowledge::Present),
            shard(1, 3, LeaderKnowledge::Unasked),
        ],
        failure: None,
        disk: Default::default(),
        corrupt: Default::default(),
        full: Default::default(),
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
        ["cluster remove", "shard recover"]
            .map(|command| findings.iter().any(|it| it.remedy.contains(command)))
    };
    assert_eq!(commands(&[3]), [true, false]);
    assert_eq!(commands(&[3, 4]), [false, true]);
    assert_eq!(commands(&[2, 3, 4]), [false, false]);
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
fn alarms_and_a_filling_disk_are_findings() {
    let mut facts = five_nodes(&[]);
    facts.corrupt.insert(NodeId(0));
    facts.full.insert(NodeId(2));
    facts.disk.reserve_bytes = 100;
    facts.disk.free_bytes = Some(199);
    assert_eq!(
        found(&facts),
        [
            (Corrupt, None, None),
            (NoSpace, Some(2), None),
            (DiskFilling, Some(1), None)
        ]
    );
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

#[test]
fn a_backup_is_overdue_after_two_intervals() {
    let is_overdue = |latest_s, interval_s| {
        let mut facts = five_nodes(&[]);
        facts.process.backup = Some(BackupAge {
            latest_s,
            interval_s,
        });
        found(&facts) == [(BackupOverdue, None, None)]
    };
    assert!(!is_overdue(NOW_S - 200, 100) && is_overdue(NOW_S - 201, 100));
    assert!(!is_overdue(0, 60) && is_overdue(0, 59));
}

#[test]
fn a_report_takes_from_others_only_what_it_cannot_know() {
    let view_of = |node, down: &[u64]| {
        let mut facts = five_nodes(down);
        facts.node = NodeId(node);
        facts.disk.reserve_bytes = 100;
        facts.disk.free_bytes = Some(199);
        (format!("node-{node}"), Ok(facts.judge()))
    };
    let mut report = five_nodes(&[2]).judge();
    report.complete(vec![
        // Node 2 is cut off from all, and node 3 from node 5.
        view_of(2, &[1, 3, 4, 5]),
        view_of(3, &[2, 5]),
        ("node-4".to_owned(), Err("no response".to_owned())),
    ]);
    let found = Vec::from_iter(report.findings.iter().map(|it| (it.kind, it.member)));
    let expected = [
        (MemberSilent, Some(2)),
        (MemberSilent, Some(5)),
        (DiskFilling, Some(2)),
        (DiskFilling, Some(3)),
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
