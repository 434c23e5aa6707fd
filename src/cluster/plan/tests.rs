//! The rules of membership changes.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::{raft::Membership, types::LogPosition};

fn url(text: &str) -> Endpoint {
    text.parse().unwrap()
}

/// Three voters a, b and c, and a learner d.
fn roster() -> Roster {
    let mut members = Members::default();
    for name in ["a", "b", "c", "d"] {
        members.add(name, url(&format!("{name}:1"))).unwrap();
    }
    let mut membership = Membership::of_voters([1, 2, 3].map(NodeId));
    membership.learners.insert(NodeId(4), Aim::Stay);
    Roster {
        since: LogPosition { term: 1, index: 9 },
        membership,
        members,
    }
}

fn plan_at(
    command: AdminCommand,
    roster: &Roster,
    active: &[u64],
    lag: &[(u64, u64)],
) -> Result<MembershipPlan, AdminError> {
    let active: BTreeSet<NodeId> = active.iter().copied().map(NodeId).collect();
    let lag: BTreeMap<_, _> = lag.iter().map(|(id, lag)| (NodeId(*id), *lag)).collect();
    let leader = LeaderView {
        roster,
        active,
        lag,
        cluster_version: 3,
    };
    plan(command, &leader)
}

fn planned(command: AdminCommand) -> Result<MembershipPlan, AdminError> {
    plan_at(command, &roster(), &[1, 2, 3, 4], &[(4, 0)])
}

fn rejection(planned: Result<MembershipPlan, AdminError>) -> (AdminErrorKind, String) {
    let AdminError { kind, text } = planned.expect_err("rejected");
    (kind, text)
}

fn member(plan: &MembershipPlan, id: u64) -> Member {
    plan.members.get(NodeId(id)).expect("a member").clone()
}

#[test]
fn a_new_node_becomes_a_learner_with_a_new_id() {
    let add = |learner| AdminCommand::Add {
        name: "e".into(),
        peer: url("e:1"),
        learner,
    };
    let plan = planned(add(false)).unwrap();
    assert_eq!(
        plan.changes,
        [MembershipChange::AddLearner(NodeId(5), Aim::Vote)]
    );
    assert!(!member(&plan, 5).started);
    let plan = planned(add(true)).unwrap();
    assert_eq!(
        plan.changes,
        [MembershipChange::AddLearner(NodeId(5), Aim::Stay)]
    );
    let taken = planned(AdminCommand::Add {
        name: "e".into(),
        peer: url("a:1"),
        learner: false,
    });
    assert_eq!(
        rejection(taken),
        (AdminErrorKind::Exists, "Peer URLs already exists".into())
    );
}

#[test]
fn commands_about_unknown_members_are_rejected() {
    for command in [
        AdminCommand::Remove(NodeId(9)),
        AdminCommand::Promote(NodeId(9)),
        AdminCommand::Move {
            id: NodeId(9),
            peer: url("x:1"),
        },
    ] {
        assert_eq!(
            rejection(planned(command)),
            (AdminErrorKind::NotFound, "member not found".into())
        );
    }
}

#[test]
fn a_removal_must_leave_an_active_majority() {
    let remove =
        |id, present: &[u64]| plan_at(AdminCommand::Remove(NodeId(id)), &roster(), present, &[]);
    let plan = remove(3, &[1, 2]).unwrap();
    assert_eq!(plan.changes, [MembershipChange::Remove(NodeId(3))]);
    assert_eq!(
        plan.members.len(),
        4,
        "it stays listed until the end of the change"
    );
    // Of the two remaining voters, one is inactive.
    assert_eq!(rejection(remove(2, &[1, 2])).0, AdminErrorKind::Unhealthy);
    // Learners do not vote.
    assert!(remove(4, &[1, 2]).is_ok());
}

#[test]
fn the_last_voter_cannot_be_removed() {
    let mut roster = roster();
    roster.membership = Membership::of_voters([NodeId(1)]);
    let (kind, text) = rejection(plan_at(AdminCommand::Remove(NodeId(1)), &roster, &[1], &[]));
    assert_eq!(kind, AdminErrorKind::Impossible);
    assert!(text.contains("last voter"), "{text}");
}

#[test]
fn a_learner_that_lags_is_not_promoted() {
    let promote = |id, lag| {
        plan_at(
            AdminCommand::Promote(NodeId(id)),
            &roster(),
            &[1, 2, 3, 4],
            &[(4, lag)],
        )
    };
    assert_eq!(
        promote(4, 1).unwrap().changes,
        [MembershipChange::AddVoter(NodeId(4))]
    );
    let (kind, text) = rejection(promote(4, 1_234_567));
    assert_eq!(kind, AdminErrorKind::NotReady);
    assert!(text.ends_with("n4 lacks 1234567 entries"), "{text}");
    assert_eq!(rejection(promote(3, 0)).0, AdminErrorKind::NotLearner);
    let silent = plan_at(
        AdminCommand::Promote(NodeId(4)),
        &roster(),
        &[1, 2, 3],
        &[(4, 0)],
    );
    assert!(rejection(silent).1.contains("does not replicate"));
    let new = plan_at(
        AdminCommand::Promote(NodeId(4)),
        &roster(),
        &[1, 2, 3, 4],
        &[],
    );
    assert!(
        rejection(new).1.contains("does not replicate"),
        "no message has arrived from it"
    );
}

#[test]
fn a_member_starts_with_an_empty_data_directory_only_once() {
    let introduce = |first| AdminCommand::Introduce {
        id: NodeId(4),
        name: "d2".into(),
        peer: url("d2:1"),
        client: url("d2:2"),
        first,
        data_dir_id: 0,
        supported_version: 3,
    };
    let plan = planned(introduce(true)).unwrap();
    assert!(plan.changes.is_empty() && member(&plan, 4).started);
    assert_eq!(member(&plan, 4).client, Some(url("d2:2")));
    let mut roster = roster();
    roster.members = plan.members;
    let again = plan_at(introduce(true), &roster, &[], &[]);
    assert_eq!(rejection(again).0, AdminErrorKind::Exists);
    assert!(plan_at(introduce(false), &roster, &[], &[]).is_ok());
}

#[test]
fn a_member_without_a_certificate_is_rejected_once_all_have_one() {
    let introduce = |id, name: &str, peer: &str| AdminCommand::Introduce {
        id: NodeId(id),
        name: name.into(),
        peer: url(peer),
        client: url("x:2"),
        first: false,
        data_dir_id: id,
        supported_version: 3,
    };
    let mut roster = roster();
    let mut start = |id, name, peer| {
        let planned = plan_at(introduce(id, name, peer), &roster, &[1, 2, 3], &[]);
        planned.map(|plan| roster.members = plan.members)
    };
    start(1, "a", "http://a:1").unwrap();
    start(2, "b", "https://b:1").unwrap();
    start(3, "c", "http://c:1").expect("the changeover is not complete");
    start(1, "a", "https://a:1").unwrap();
    start(3, "c", "https://c:1").unwrap();
    let refused = start(4, "d", "http://d:1").unwrap_err();
    assert_eq!(refused.text, CERTIFICATE_REQUIRED);
    start(4, "d", "https://d:1").unwrap();
}

#[test]
fn a_member_whose_release_is_too_old_for_the_cluster_is_rejected() {
    let introduce = |supported_version| AdminCommand::Introduce {
        id: NodeId(2),
        name: "b".into(),
        peer: url("b:1"),
        client: url("b:2"),
        first: false,
        data_dir_id: 7,
        supported_version,
    };
    let (_, text) = rejection(planned(introduce(2)));
    assert!(text.contains("install a newer release"), "{text}");
    let newer = planned(introduce(4)).unwrap();
    assert_eq!(member(&newer, 2).supported_version, 4);
    assert!(planned(introduce(0)).is_ok(), "it has not started yet");
}

#[test]
fn a_member_that_lost_its_disk_is_rejected() {
    let introduce = |data_dir_id| AdminCommand::Introduce {
        id: NodeId(2),
        name: "b".into(),
        peer: url("b:1"),
        client: url("b:2"),
        first: false,
        data_dir_id,
        supported_version: 3,
    };
    let mut roster = roster();
    roster.members = planned(introduce(7)).unwrap().members;
    assert_eq!(roster.members.get(NodeId(2)).unwrap().data_dir_id, 7);
    let again = plan_at(introduce(7), &roster, &[], &[]).unwrap();
    assert_eq!(member(&again, 2).data_dir_id, 7);
    let unpublished = plan_at(introduce(0), &roster, &[], &[]).unwrap();
    assert_eq!(
        member(&unpublished, 2).data_dir_id,
        7,
        "the published id is kept"
    );
    let other = plan_at(introduce(8), &roster, &[], &[]);
    assert!(rejection(other).1.contains("has lost its disk"));
}

#[test]
fn members_that_restart_can_exchange_their_addresses() {
    let introduce = |id, name: &str, peer, data_dir_id| AdminCommand::Introduce {
        id: NodeId(id),
        name: name.into(),
        peer: url(peer),
        client: url("x:2"),
        first: false,
        data_dir_id,
        supported_version: 3,
    };
    let mut roster = roster();
    let plan = plan_at(introduce(1, "a", "b:1", 7), &roster, &[], &[]).unwrap();
    assert_eq!(member(&plan, 2).peer, None);
    roster.members = plan.members;
    let plan = plan_at(introduce(2, "b", "a:1", 8), &roster, &[], &[]).unwrap();
    let urls = [1, 2].map(|id| member(&plan, id).peer);
    assert_eq!(urls, [Some(url("b:1")), Some(url("a:1"))]);
    // A node that has never started cannot be the one that listens there.
    let unproven = plan_at(introduce(4, "d", "c:1", 0), &roster, &[], &[]);
    assert_eq!(rejection(unproven).0, AdminErrorKind::Exists);
}

#[test]
fn a_command_is_fulfilled_once_its_plan_is_applied() {
    for command in [
        AdminCommand::Add {
            name: "e".into(),
            peer: url("e:1"),
            learner: false,
        },
        AdminCommand::Move {
            id: NodeId(2),
            peer: url("x:1"),
        },
        AdminCommand::Replace {
            old: NodeId(3),
            name: "e".into(),
            peer: url("e:1"),
        },
    ] {
        let mut roster = roster();
        assert!(!command.is_fulfilled(&roster), "{command:?}");
        roster.members = planned(command.clone()).unwrap().members;
        assert!(command.is_fulfilled(&roster), "{command:?}");
    }
    let remove = AdminCommand::Remove(NodeId(4));
    let promote = AdminCommand::Promote(NodeId(4));
    let mut roster = roster();
    assert!(!remove.is_fulfilled(&roster) && !promote.is_fulfilled(&roster));
    roster.membership.voters.insert(NodeId(4));
    assert!(promote.is_fulfilled(&roster));
    roster.members.remove(NodeId(4)).unwrap();
    assert!(remove.is_fulfilled(&roster));
}

#[test]
fn a_replaced_member_gives_up_its_name_and_url_and_keeps_its_vote_until_the_new_one_votes() {
    let replace = |old| AdminCommand::Replace {
        old: NodeId(old),
        name: "c".into(),
        peer: url("c:1"),
    };
    let (kind, text) = rejection(planned(replace(3)));
    assert!(
        kind == AdminErrorKind::Exists && text.contains("is active"),
        "{text}"
    );
    let plan = plan_at(replace(3), &roster(), &[1, 2], &[]).unwrap();
    let aim = Aim::Replace(NodeId(3));
    assert_eq!(plan.changes, [MembershipChange::AddLearner(NodeId(5), aim)]);
    assert_eq!(
        (member(&plan, 3).name, member(&plan, 5).name),
        (String::new(), "c".into())
    );
    assert_eq!(member(&plan, 3).peer, None);

    // The disk is lost again before the first replacement has caught up.
    let mut roster = roster();
    roster.membership.learners.insert(NodeId(5), aim);
    roster.members = plan.members;
    let again = plan_at(replace(5), &roster, &[], &[]).unwrap();
    assert_eq!(
        again.changes,
        [
            MembershipChange::Remove(NodeId(5)),
            MembershipChange::AddLearner(NodeId(6), aim)
        ]
    );
}

#[test]
fn a_replaced_member_stays_reachable_at_a_url_that_nobody_takes() {
    let replace = |old, peer| AdminCommand::Replace {
        old: NodeId(old),
        name: "new".into(),
        peer: url(peer),
    };
    let plan = planned(replace(3, "new:1")).unwrap();
    assert_eq!(member(&plan, 3).peer, Some(url("c:1")));
    let mut roster = roster();
    (roster.membership.learners).insert(NodeId(5), Aim::Replace(NodeId(3)));
    roster.members = plan.members;
    let again = plan_at(replace(5, "c:1"), &roster, &[], &[]).unwrap();
    assert_eq!(member(&again, 3).peer, None);
}

#[test]
fn an_address_belongs_to_one_member_whatever_its_scheme() {
    let peer = url("https://c:1");
    let add = AdminCommand::Add {
        name: "new".into(),
        peer: peer.clone(),
        learner: true,
    };
    let relocate = |id| AdminCommand::Move {
        id: NodeId(id),
        peer: peer.clone(),
    };
    for command in [add, relocate(2)] {
        assert!(rejection(planned(command)).1.contains("Peer URLs"));
    }
    assert_eq!(
        member(&planned(relocate(3)).unwrap(), 3).peer.as_ref(),
        Some(&peer)
    );
    let replace = AdminCommand::Replace {
        old: NodeId(3),
        name: "new".into(),
        peer,
    };
    assert_eq!(member(&planned(replace).unwrap(), 3).peer, None);
}

#[test]
fn announcing_a_version_does_not_undo_a_move() {
    let introduce = |peer, supported_version| AdminCommand::Introduce {
        id: NodeId(3),
        name: "c".into(),
        peer: url(peer),
        client: url("c:9"),
        first: false,
        data_dir_id: 7,
        supported_version,
    };
    let mut roster = roster();
    roster.members = planned(introduce("c:2", 4)).unwrap().members;
    for (version, listed) in [(5, "c:2"), (4, "c:1"), (0, "c:1")] {
        let plan = plan_at(introduce("c:1", version), &roster, &[], &[]).unwrap();
        assert_eq!(member(&plan, 3).peer, Some(url(listed)), "{version}");
    }
}
