//! The rules by which peers are accepted.

use super::*;
use crate::RejectionKind::{Dismissed, Replaced, Temporary};

/// A list of members with the ids 1 to `count`.
fn members(count: u64) -> Members {
    Members::founding((1..=count).map(|id| Member {
        name: format!("node-{id}"),
        peer: Some(format!("h{id}:1").parse().unwrap()),
        ..Member::new(NodeId(id))
    }))
}

/// The view of a founder that was configured with the members 1 to `count`.
fn view(node: u64, count: u64) -> ClusterView {
    ClusterView {
        peer_url: Some(url(&format!("h{node}:1"))),
        founders_digest: 5,
        agreed: members(count),
        ..ClusterView::new(0xc1, NodeId(node), node)
    }
}

fn directory(node: u64, count: u64) -> Directory {
    Directory::new(view(node, count), Clock::system())
}

fn url(text: &str) -> Endpoint {
    text.parse().unwrap()
}

/// Returns the URLs at which `directory` tries to reach `id`.
fn urls(directory: &Directory, id: u64) -> Vec<String> {
    let peers = directory.watch().borrow().peers();
    let urls = peers.get(&NodeId(id)).cloned().unwrap_or_default();
    urls.iter().map(Endpoint::authority).collect()
}

#[test]
fn learned_members_are_accepted_until_the_agreed_list_removes_them() {
    let directory = directory(1, 3);
    let is_peer = |from: u64| {
        let hello = Hello {
            founders_digest: 0,
            peer: None,
            ..view(from, 4).hello(NodeId(1))
        };
        directory.accept(hello).is_ok() && !urls(&directory, from).is_empty()
    };
    assert!(is_peer(2) && !is_peer(4));
    directory.set_learned(members(4));
    assert!(is_peer(4));
    // An older list, as a node finds it while it replays its log.
    directory.set_agreed(&members(2));
    assert!(is_peer(2) && is_peer(4));
    let mut later = members(4);
    later.remove(NodeId(4)).unwrap();
    directory.set_agreed(&later);
    assert!(is_peer(3) && !is_peer(4));
}

#[test]
fn a_rejection_names_both_sides() {
    let receiver = view(2, 2);
    let good = view(1, 2).hello(NodeId(2));
    assert_eq!(receiver.check(&good), Ok(NodeId(1)));
    let rejection = |change: fn(&mut Hello)| {
        let mut hello = good.clone();
        change(&mut hello);
        receiver.check(&hello).unwrap_err().reason
    };
    assert_eq!(
        rejection(|hello| hello.cluster = 0xbad),
        "this is node 2 of cluster c1, but node 1 of cluster bad connects: correct `cluster` or the addresses. With \
         etcd's settings, a new member needs --initial-cluster-state=existing and a data directory that it has not used"
    );
    assert!(rejection(|hello| hello.to = NodeId(3)).contains("connects to node 3"));
    assert!(
        rejection(|hello| hello.from = NodeId(7))
            .starts_with("node 7 of cluster c1 is not a peer of node 2")
    );
    assert!(rejection(|hello| hello.from = NodeId(2)).contains("is not a peer"));
    assert!(rejection(|hello| hello.founders_digest = 6).contains("different initial members"));
}

#[test]
fn an_unlisted_member_is_connected_to_as_long_as_its_stream_exists() {
    let directory = directory(1, 3);
    let mut hello = view(4, 4).hello(NodeId(1));
    assert!(
        directory.accept(hello.clone()).is_err(),
        "a founder that is not configured here"
    );
    hello.founders_digest = 0;
    let mut elsewhere = hello.clone();
    elsewhere.cluster = 0xc2;
    assert!(directory.accept(elsewhere).is_err());
    let stream = directory.accept(hello.clone()).unwrap();
    assert_eq!(urls(&directory, 4), ["h4:1"]);
    drop(stream);
    assert_eq!(urls(&directory, 4), [""; 0]);

    let stream = directory.accept(hello.clone()).unwrap();
    let mut later = members(4);
    later.remove(NodeId(4)).unwrap();
    directory.set_agreed(&later);
    assert!(stream.check().is_err() && directory.accept(hello).is_err());
    assert_eq!(urls(&directory, 4), [""; 0]);
}

#[test]
fn strangers_displace_a_new_member_only_as_long_as_they_are_connected() {
    let directory = directory(1, 3);
    let hello = |from| Hello {
        founders_digest: 0,
        ..view(from, 0).hello(NodeId(1))
    };
    let real = directory.accept(hello(4)).unwrap();
    let strangers: Vec<_> = (5..300).map(|from| directory.accept(hello(from))).collect();
    assert!(strangers.iter().all(Result::is_ok) && urls(&directory, 4).is_empty());
    let peers = directory.watch().borrow().peers();
    assert_eq!(peers.len(), 2 + 16, "the members, and some of the others");
    drop(strangers);
    assert!(real.check().is_ok());
    assert_eq!(urls(&directory, 4), ["h4:1"]);
}

#[test]
fn a_member_is_tried_at_its_announced_listed_and_configured_urls() {
    let mut configured = members(3);
    let moved = Member {
        peer: Some(url("configured:1")),
        ..configured.get(NodeId(2)).unwrap().clone()
    };
    configured.put(moved).unwrap();
    let directory = Directory::new(
        ClusterView {
            configured,
            ..view(1, 3)
        },
        Clock::system(),
    );
    assert_eq!(urls(&directory, 2), ["h2:1", "configured:1"]);
    assert_eq!(urls(&directory, 3), ["h3:1"]);
    let mut hello = view(2, 3).hello(NodeId(1));
    let stream = |hello: &Hello| directory.accept(hello.clone()).unwrap();
    hello.peer = Some(url("forged:1"));
    let forged = stream(&hello);
    assert_eq!(urls(&directory, 2), ["forged:1", "h2:1"]);
    hello.peer = Some(url("announced:1"));
    let _real = stream(&hello);
    drop(forged);
    assert_eq!(urls(&directory, 2), ["announced:1", "h2:1"]);
    // Others that ask for the members are told the latest URLs, also that of this node.
    let told = |members: &Members| {
        let told = directory.latest(members);
        [1, 2].map(|id| told.get(NodeId(id)).unwrap().peer.clone().unwrap())
    };
    let latest = [url("h1:1"), url("announced:1")];
    assert_eq!(told(&members(3)), latest);
    // After a restart the list is in the log, but not applied yet.
    directory.set_pending(members(3));
    assert_eq!(told(&Members::default()), latest);
}

#[test]
fn a_majority_of_the_other_members_dismisses_a_node() {
    let is_dismissed = |view: &ClusterView| view.dismissal(false).is_some();
    for (count, needed) in [(2, 1), (3, 2), (4, 2), (5, 3), (7, 4)] {
        let directory = directory(1, count);
        for by in 2..2 + needed {
            assert!(
                !is_dismissed(&directory.watch().borrow()),
                "{by} of {count}"
            );
            directory.rejected_by(NodeId(by), "gone");
        }
        assert!(is_dismissed(&directory.watch().borrow()), "{count} members");
        directory.accepted_by(NodeId(2));
        assert!(!is_dismissed(&directory.watch().borrow()));
    }
    // The members in the own list have been replaced since.
    let directory = directory(1, 3);
    directory.rejected_by(NodeId(9), "gone");
    assert!(
        directory.watch().borrow().rejections.is_empty(),
        "a stranger"
    );
    directory.set_learned(Members::nameless([2, 8, 9].map(NodeId)));
    directory.rejected_by(NodeId(8), "gone");
    assert!(!is_dismissed(&directory.watch().borrow()));
    directory.rejected_by(NodeId(9), "gone");
    assert!(is_dismissed(&directory.watch().borrow()));
    // A lost disk: the others still list this node.
    directory.set_learned(Members::nameless([1, 8, 9].map(NodeId)));
    assert!(is_dismissed(&directory.watch().borrow()));
    // An old list, as this node received it when it joined.
    directory.set_agreed(&members(9));
    directory.set_learned(Members::nameless([1, 9].map(NodeId)));
    assert!(!is_dismissed(&directory.watch().borrow()));
}

fn reports(directory: &Directory) -> IdentityReports {
    directory.shared.reports.borrow().clone()
}

#[test]
fn only_a_member_can_report_a_second_process() {
    let sender = view(1, 3).hello(NodeId(2));
    let receiver = directory(2, 3);
    let process = |number| StatedIds {
        process: Some(number),
        ..StatedIds::default()
    };
    let _first = receiver.accept_from(sender.clone(), process(1)).unwrap();
    let reason = receiver.accept_from(sender, process(2)).unwrap_err().reason;
    let second = directory(1, 3);
    second.rejected_by(NodeId(9), &reason);
    assert_eq!(reports(&second).original, None);
    second.rejected_by(NodeId(2), &reason);
    assert!(reports(&second).original.is_some());
}

#[test]
fn the_rejections_that_stop_a_node_keep_the_texts_of_release_0_4() {
    let second = "another process runs as n1, on a copy of the same data directory";
    let replaced = "the cluster was replaced by `force-new-cluster` on n2";
    let receiver = directory(2, 3);
    receiver.set_former_dirs(vec![7]);
    let open = |process, receiver_dir| {
        let stated = StatedIds {
            process: Some(process),
            receiver_dir,
            is_published: false,
        };
        receiver.accept_from(view(1, 3).hello(NodeId(2)), stated)
    };
    let _first = open(1, None).unwrap();
    assert_eq!(open(2, None).unwrap_err().reason, second);
    assert_eq!(open(1, Some(7)).unwrap_err().reason, replaced);

    let sender = directory(1, 3);
    sender.rejected_by(NodeId(2), second);
    sender.rejected_by(NodeId(2), replaced);
    assert_eq!(
        reports(&sender).original,
        Some(format!("n2 reports that {second}"))
    );
    assert_eq!(reports(&sender).successor.as_deref(), Some(replaced));
    assert!(!sender.is_rejected(), "neither counts as a dismissal");
}

#[test]
fn a_sender_that_expects_another_data_directory_is_rejected() {
    let receiver = directory(1, 3);
    receiver.set_former_dirs(vec![7]);
    let open = |expected| {
        let stated = StatedIds {
            receiver_dir: expected,
            ..StatedIds::default()
        };
        receiver.accept_from(view(2, 3).hello(NodeId(1)), stated)
    };
    assert!(open(None).is_ok() && open(Some(1)).is_ok());

    let replaced = open(Some(7)).unwrap_err();
    assert_eq!(replaced.kind, Replaced);
    assert_eq!(reports(&receiver), IdentityReports::default());
    let sender = directory(2, 3);
    sender.rejected_by(NodeId(1), &replaced.reason);
    assert!(reports(&sender).successor.is_some());

    assert_eq!(open(Some(8)).unwrap_err().kind, Temporary);
    assert!(reports(&receiver).predecessor.is_some());
}

#[test]
fn two_nodes_that_have_each_published_only_their_own_directory_are_strangers() {
    let knowing = |node, published: &[u64]| {
        let listed = members(3);
        let listed = listed.iter().map(|member| Member {
            data_dir_id: member.id.0 * u64::from(published.contains(&member.id.0)),
            ..member.clone()
        });
        let agreed = Members::founding(listed);
        Directory::new(
            ClusterView {
                agreed,
                ..view(node, 3)
            },
            Clock::system(),
        )
    };
    let accepts = |of_sender: &[u64], of_receiver: &[u64]| {
        let stated = knowing(1, of_sender).stated_ids(NodeId(2));
        let hello = view(1, 3).hello(NodeId(2));
        knowing(2, of_receiver).accept_from(hello, stated).is_ok()
    };
    assert!(!accepts(&[1], &[2]) && !accepts(&[1, 3], &[2]));
    assert!(accepts(&[1, 2], &[2]) && accepts(&[1], &[1, 2]));
    assert!(accepts(&[1], &[]) && accepts(&[], &[2]));
}

#[test]
fn only_founders_compare_their_configured_members() {
    let mut hello = view(1, 2).hello(NodeId(2));
    hello.founders_digest = 0;
    assert_eq!(view(2, 2).check(&hello), Ok(NodeId(1)));
}

#[test]
fn a_member_with_another_data_directory_is_rejected_permanently() {
    let mut receiver = view(2, 2);
    let mut hello = view(1, 2).hello(NodeId(2));
    hello.data_dir_id = 99;
    assert_eq!(
        receiver.check(&hello),
        Ok(NodeId(1)),
        "it has not published its directory"
    );
    let published = Member {
        data_dir_id: 1,
        ..receiver.agreed.get(NodeId(1)).unwrap().clone()
    };
    receiver.pending = receiver.agreed.clone();
    receiver.pending.put(published).unwrap();
    let rejected = receiver.check(&hello).unwrap_err();
    let expected = "node 1 of cluster c1 has lost its disk";
    assert_eq!(rejected.kind, Dismissed);
    assert!(rejected.reason.contains(expected));
    hello.data_dir_id = 1;
    assert_eq!(receiver.check(&hello), Ok(NodeId(1)));
}

#[test]
fn a_removed_member_is_rejected_permanently_by_nodes_with_a_replicated_list() {
    let directory = directory(2, 3);
    let hello = |from| view(from, 0).hello(NodeId(2));
    let mut members = members(3);
    members.remove(NodeId(3)).unwrap();
    // A configuration that omits a member proves nothing.
    let configured = ClusterView {
        agreed: members.clone(),
        ..view(2, 0)
    };
    assert_eq!(configured.check(&hello(3)).unwrap_err().kind, Temporary);
    assert_eq!(
        directory.accept(hello(3)).map(|stream| stream.from()),
        Ok(NodeId(3))
    );
    directory.set_agreed(&members);
    assert!(directory.accept(hello(3)).unwrap_err().is_permanent);
    // The next member may connect before this node has applied its addition.
    assert!(!directory.accept(hello(4)).unwrap_err().is_permanent);
}

#[test]
fn pending_members_are_accepted() {
    let directory = directory(2, 2);
    let hello = view(3, 0).hello(NodeId(2));
    assert!(directory.accept(hello.clone()).is_err());
    directory.set_pending(members(3));
    let stream = directory.accept(hello.clone()).unwrap();
    assert_eq!(directory.watch().borrow().peers().len(), 2);
    directory.set_pending(Members::default());
    assert!(stream.check().is_err() && directory.accept(hello).is_err());
}

/// Returns the members 1 to `count`, of which these have started.
fn with_started(count: u64, started: &[u64]) -> Members {
    Members::founding(members(count).iter().map(|member| Member {
        started: started.contains(&member.id.0),
        ..member.clone()
    }))
}

#[test]
fn configured_lists_are_compared_only_with_a_member_that_has_not_started() {
    let receiver = directory(1, 3);
    receiver.set_pending(with_started(3, &[1, 2]));
    let is_accepted = |from| {
        let mut hello = view(from, 3).hello(NodeId(1));
        hello.founders_digest += 1;
        receiver.accept(hello).is_ok()
    };
    assert!(is_accepted(2) && !is_accepted(3));
}

#[test]
fn only_a_stranger_that_denies_the_start_of_a_node_is_a_rival() {
    let (old, new) = (NodeId(1), NodeId(2));
    let (receiver, sender) = (directory(1, 3), directory(2, 3));
    let is_admitted = |claim| receiver.admit_claim(new, claim).is_ok();
    sender.set_agreed(&with_started(3, &[2, 3]));
    let added = Some(NotStartedClaim { is_initial: false });
    assert!(is_admitted(sender.claim_about(old)), "a late start");
    // As after a restart with a longer list, before the log is applied.
    receiver.set_pending(with_started(1, &[1]));
    receiver.set_learned(with_started(3, &[2, 3]));
    assert!(!is_admitted(sender.claim_about(old)) && is_admitted(added));
    assert_eq!(receiver.latest(&members(3)).len(), 1);
    receiver.set_agreed(&with_started(1, &[1]));
    assert!(!is_admitted(added));
    sender.set_agreed(&with_started(3, &[1, 2]));
    assert!(is_admitted(sender.claim_about(old)), "a later addition");
}

#[test]
fn a_node_tries_no_stored_url_if_its_configuration_has_moved_all_members() {
    let tried = |hosts: [&str; 3]| {
        let stored = members(3);
        let configured = stored.iter().zip(hosts).map(|(member, host)| Member {
            peer: Some(url(&format!("{host}:1"))),
            ..member.clone()
        });
        let view = ClusterView {
            peer_url: Some(url(&format!("{}:1", hosts[0]))),
            configured: Members::founding(configured),
            ..view(1, 3)
        };
        let directory = Directory::new(view, Clock::system());
        directory.compare_stored(&stored);
        directory.set_agreed(&stored);
        urls(&directory, 2)
    };
    assert_eq!(tried(["x1", "x2", "x3"]), ["x2:1"]);
    // The configured address of the second member may be an old one.
    assert_eq!(tried(["x1", "x2", "h3"]), ["h2:1", "x2:1"]);
    assert_eq!(tried(["h1", "x2", "x3"]), ["h2:1", "x2:1"]);
}

#[test]
fn a_node_that_has_joined_ignores_the_directories_in_earlier_lists() {
    let joined = directory(3, 3);
    let earlier = members(2);
    let earlier = earlier.iter().map(|member| Member {
        data_dir_id: 99,
        ..member.clone()
    });
    joined.set_pending(Members::founding(earlier));
    assert!(joined.accept(directory(1, 3).hello(NodeId(3))).is_ok());
}
