//! Users and alarms: entries and reads are authorised by the state that they meet.

use super::*;
use crate::{cluster::Members, env::task::block_on, types::NodeId};

fn name(text: &str) -> String {
    text.to_owned()
}

/// A user who has logged in at a revision of the users.
fn user(text: &str, as_of: u64) -> Caller {
    let name = name(text);
    Caller::User(AuthenticatedUser { name, as_of }.into())
}

impl Bench {
    /// Applies a request on behalf of a caller.
    async fn on_behalf(&mut self, caller: Caller, request: Request) -> Outcome {
        let command = Command {
            caller,
            ..Command::anonymous(request)
        };
        self.apply(command.encode()).await
    }

    async fn change(&mut self, change: AuthChange) -> Outcome {
        self.on_behalf(Caller::Cluster, Request::Auth(change)).await
    }

    /// Raises the cluster version to the newest, and creates the user `u`, who may write `a` to `c` and read `b`.
    async fn with_users() -> Bench {
        let mut bench = Bench::new(tiny()).await;
        let mut members = Members::nameless([NodeId(1)]);
        let mut member = members.get(NodeId(1)).expect("a member").clone();
        member.supported_version = VERSION;
        members.put(member).expect("a member");
        for request in [Request::Members(members), Request::ClusterVersion(VERSION)] {
            let command = Command::anonymous(request).encode();
            bench.apply(command).await.expect("accepted");
        }
        let grant = |key, range_end, access| AuthChange::GrantPermission {
            role: name("r"),
            permission: Permission {
                key: bytes(key),
                range_end: bytes(range_end),
                access,
            },
        };
        let add = |text| AuthChange::AddUser {
            name: name(text),
            password: None,
        };
        let role = |user, role| AuthChange::GrantRole {
            user: name(user),
            role: name(role),
        };
        for change in [
            add(ROOT),
            role(ROOT, ROOT),
            add("u"),
            AuthChange::AddRole(name("r")),
            role("u", "r"),
            grant("a", "c", Access::Write),
            grant("b", "", Access::Read),
            AuthChange::Enable { secret: bytes("s") },
        ] {
            bench.change(change).await.expect("accepted");
        }
        bench
    }
}

const DENIED: Outcome = Err(Refusal::Auth(AuthError::PermissionDenied));

#[test]
fn an_entry_is_authorised_when_it_is_applied() {
    block_on(async {
        let mut bench = Bench::with_users().await;
        let put = |key| Request::Txn(Txn::of(Op::put(bytes(key), bytes("1"))));
        let u = user("u", 9);
        bench
            .on_behalf(u.clone(), put("b"))
            .await
            .expect("permitted");
        assert_eq!(bench.on_behalf(u.clone(), put("c")).await, DENIED);
        let nobody = Err(Refusal::Auth(AuthError::UserEmpty));
        assert_eq!(bench.on_behalf(Caller::Anonymous, put("b")).await, nobody);
        let previous = Request::Txn(Txn::of(super::put("a", "2")));
        let denied = bench.on_behalf(u.clone(), previous).await;
        assert_eq!(denied, DENIED, "the previous value may not be read");
        assert_eq!(
            bench.on_behalf(u.clone(), Request::Compact(2)).await,
            DENIED
        );
        // The state moves with its users.
        bench.move_by_snapshot(SNAPSHOT_CHUNK_BYTES_MIN).await;
        assert_eq!(bench.on_behalf(u.clone(), put("c")).await, DENIED);
        bench
            .change(AuthChange::DeleteRole(name("r")))
            .await
            .expect("accepted");
        assert_eq!(bench.on_behalf(u, put("b")).await, DENIED);
        bench.crash().await;
        assert_eq!(bench.machine.revision(), 2);
    });
}

#[test]
fn a_user_who_is_created_again_is_another_one() {
    block_on(async {
        let bench = Bench::with_users().await;
        let read = |as_of| {
            let reader = bench.machine.reader().for_caller(user("u", as_of));
            async move { reader.query(&Query::of(single("b"))).await }
        };
        read(9).await.expect("permitted");
        let expired = read(2).await.expect_err("the user did not exist then");
        assert_eq!(expired.to_string(), "invalid auth token");
    });
}

#[test]
fn readers_see_what_their_caller_may_read() {
    block_on(async {
        let mut bench = Bench::with_users().await;
        let reader = bench.machine.reader().for_caller(user("u", 9));
        let denied = "permission denied";
        reader
            .query(&Query::of(single("b")))
            .await
            .expect("permitted");
        let error = reader.query(&Query::of(between("a", "c"))).await;
        assert_eq!(error.expect_err("too much").to_string(), denied);
        let txn = Txn {
            failure: vec![Op::Range(Query::of(single("a")))],
            ..Txn::default()
        };
        let error = reader.transaction(&txn).await;
        assert_eq!(
            error
                .expect_err("a branch that is not executed")
                .to_string(),
            denied
        );
        reader
            .events(&single("b"), 1, 100)
            .await
            .expect("permitted");
        let revoke = AuthChange::RevokePermission {
            role: name("r"),
            key: bytes("b"),
            range_end: Bytes::new(),
        };
        bench.change(revoke).await.expect("accepted");
        let error = reader.events(&single("b"), 1, 100).await;
        assert_eq!(error.expect_err("revoked").to_string(), denied);
    });
}

#[test]
fn a_page_of_events_is_withheld_if_the_permission_ends_while_it_is_read() {
    block_on(async {
        let mut bench = Bench::with_users().await;
        let u = user("u", 9);
        let put = Request::Txn(Txn::of(Op::put(bytes("b"), bytes("1"))));
        bench.on_behalf(u.clone(), put).await.expect("permitted");
        // Now the event is only in the store.
        bench.move_by_snapshot(SNAPSHOT_CHUNK_BYTES_MIN).await;
        let mut watches = WatchSet::new(bench.machine.reader().for_caller(u), 100);
        watches.add(1, single("b"), 2);
        watches.begin_round();
        assert!(watches.next_page().is_none());
        assert!(watches.ready().await);
        let revoke = AuthChange::DeleteRole(name("r"));
        bench.change(revoke).await.expect("accepted");
        watches.begin_round();
        let (_, page) = watches.next_page().expect("a page");
        assert_eq!(page.expect_err("revoked").to_string(), "permission denied");
    });
}

#[test]
fn a_repeated_request_shows_its_answer_to_those_who_may_see_it() {
    block_on(async {
        let mut bench = Bench::with_users().await;
        let read = Txn {
            success: vec![put("b", "1"), Op::Range(Query::of(single("b")))],
            ..Txn::default()
        };
        let mut request = command(Some((7, 1)), read);
        request.caller = user("u", 9);
        let first = bench.apply(request.encode()).await;
        assert!(first.is_ok());
        assert_eq!(bench.apply(request.encode()).await, first);
        request.caller = Caller::Anonymous;
        let hidden = bench.apply(request.encode()).await;
        assert!(matches!(
            hidden,
            Err(Refusal::ReplyNotKept { revision: 2, .. })
        ));
    });
}

#[test]
fn the_identity_of_another_user_does_not_show_its_keys() {
    block_on(async {
        let mut bench = Bench::with_users().await;
        let mut apply = async |caller, key| {
            let read = Txn {
                success: vec![put(key, "1"), Op::Range(Query::of(single(key)))],
                ..Txn::default()
            };
            let mut request = command(Some((7, 1)), Txn::of(Op::Txn(read)));
            request.caller = caller;
            bench.apply(request.encode()).await
        };
        assert!(apply(Caller::Cluster, "secret").await.is_ok());
        let hidden = apply(user("u", 9), "b").await;
        assert!(matches!(hidden, Err(Refusal::ReplyNotKept { .. })));
    });
}

#[test]
fn an_alarm_that_is_raised_by_hand_stops_puts_until_it_is_ended() {
    block_on(async {
        let mut bench = Bench::with_users().await;
        let alarm = |is_active| Request::Alarm {
            member: NodeId(0),
            is_active,
        };
        let mut set = async |is_active| {
            let reply = bench.on_behalf(Caller::Cluster, alarm(is_active)).await;
            let put = Request::Txn(Txn::of(Op::put(bytes("a"), bytes("1"))));
            let put = bench.on_behalf(Caller::Cluster, put).await;
            (reply.expect("accepted").succeeded, put.is_ok())
        };
        assert_eq!(set(true).await, (true, false));
        assert_eq!(set(true).await, (false, false), "it is raised already");
        assert_eq!(set(false).await, (true, true));
    });
}
