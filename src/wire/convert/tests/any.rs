//! Strategies for valid messages.

use proptest::collection::vec;

use super::*;
use crate::{
    cluster::{AdminCommand, AdminError, AdminErrorKind, Reason},
    machine::{Refusal, Reply},
    raft::Aim,
    types::Endpoint,
};

fn position() -> impl Strategy<Value = LogPosition> {
    prop_oneof![
        Just(LogPosition::default()),
        (1..1_000_u64, 1..NUMBER_MAX).prop_map(|(term, index)| LogPosition { term, index }),
    ]
}

fn data() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..20).prop_map(Bytes::from)
}

fn filled() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 1..20).prop_map(Bytes::from)
}

fn payload() -> impl Strategy<Value = Payload> {
    let ids = || prop::collection::btree_set((1..9_u64).prop_map(NodeId), 1..4);
    let membership =
        (ids(), ids(), data()).prop_filter_map("unsound", |(voters, outgoing, data)| {
            let mut membership = Membership::of_voters(voters);
            membership.outgoing = outgoing;
            let aims = [Aim::Stay, Aim::Vote, Aim::Replace(NodeId(3))];
            membership.learners = (300..).map(NodeId).zip(aims).collect();
            let sound = membership.check().is_ok();
            sound.then(|| Payload::of_membership(membership, data))
        });
    prop_oneof![4 => (any::<u64>(), data()).prop_map(|(time, data)| Payload::of_command(time, data)), 1 => membership]
}

fn append() -> impl Strategy<Value = Body> {
    let steps = vec((0..3_u64, payload()), 0..5);
    (position(), steps, 0..NUMBER_MAX).prop_map(|(prev, steps, commit)| {
        let mut at = prev;
        let entries = steps.into_iter().map(|(step, payload)| {
            at.term = (at.term + step).max(1);
            at.index += 1;
            Entry { at, payload }
        });
        Body::Append {
            prev,
            entries: entries.collect(),
            commit,
        }
    })
}

fn raft_body() -> impl Strategy<Value = Body> {
    let index = || 0..=NUMBER_MAX;
    prop_oneof![
        position().prop_map(|last| Body::PreVote { last }),
        any::<bool>().prop_map(|granted| Body::PreVoteReply { granted }),
        (position(), any::<bool>()).prop_map(|(last, transfer)| Body::Vote { last, transfer }),
        any::<bool>().prop_map(|granted| Body::VoteReply { granted }),
        append(),
        position().prop_map(|at| Body::AppendAccepted {
            matched: at.index,
            entry_term: at.term,
        }),
        position().prop_map(|commit| Body::LogBehind { commit }),
        (index(), position()).prop_map(|(prev, hint)| Body::AppendRejected { prev, hint }),
        (position(), index(), any::<u64>()).prop_map(|(matched, commit, round)| Body::Heartbeat {
            matched,
            commit,
            round,
        }),
        (any::<u64>(), index(), 0..=PRIORITY_MAX, any::<u64>()).prop_map(
            |(round, last, priority, promise_us)| Body::HeartbeatReply {
                round,
                last,
                priority,
                promise_us,
            }
        ),
        Just(Body::TimeoutNow),
        (any::<u64>(), index()).prop_map(|(id, last)| Body::Recover { id, last }),
        (any::<u64>(), index()).prop_map(|(id, last)| Body::RecoverReply { id, last }),
        any::<u64>().prop_map(|id| Body::ReadIndex { id }),
        (any::<u64>(), 1..=NUMBER_MAX).prop_map(|(id, index)| Body::ReadIndexReply { id, index }),
    ]
}

/// Any valid message.
pub(super) fn peer_body() -> impl Strategy<Value = PeerBody> {
    let term = 2_000..NUMBER_MAX;
    let number = any::<u64>;
    prop_oneof![
        4 => (term.clone(), raft_body()).prop_map(|(term, body)| PeerBody::Raft(Message {
            from: NodeId(1),
            to: NodeId(2),
            term,
            body
        })),
        1 => (number(), number(), term.clone(), request()).prop_map(
            |(number, origin, term, request)| PeerBody::Forward(Forward {
                number,
                origin,
                term,
                request,
            })
        ),
        1 => (number(), number(), result()).prop_map(|(number, origin, result)| {
            PeerBody::ForwardReply(ForwardReply {
                number,
                origin,
                result,
            })
        }),
        1 => (number(), term.clone()).prop_map(|(transfer, term)| {
            let at = LogPosition { term, index: 7 };
            PeerBody::SnapshotOffer(SnapshotOffer { transfer, term, at })
        }),
        1 => (number(), term, any::<(u32, u64)>(), any::<[bool; 2]>(), filled()).prop_map(
            |(transfer, term, (sequence, since), [resumed, last], bytes)| {
                PeerBody::SnapshotChunk(SnapshotChunk {
                    transfer,
                    term,
                    at: LogPosition { term, index: 7 },
                    sequence,
                    resumed,
                    since,
                    last,
                    bytes,
                })
            }
        ),
        1 => (1..=NUMBER_MAX, any::<u64>()).prop_map(|(index, hash)| {
            PeerBody::StateHash(StateHash { index, hash }, None)
        }),
        1 => any::<bool>().prop_map(PeerBody::SpaceReport),
        1 => Just(PeerBody::SnapshotRequest),
        1 => (number(), word()).prop_map(|(transfer, word)| {
            PeerBody::SnapshotAck(SnapshotAck { transfer, word })
        }),
    ]
}

fn word() -> impl Strategy<Value = SnapshotWord> {
    let resume_point = any::<bool>().prop_map(|is_there| is_there.then(resume_point));
    prop_oneof![
        (resume_point, any::<u64>()).prop_map(|(resume_point, known)| SnapshotWord::Welcome {
            resume_point,
            known
        }),
        any::<(u32, bool)>()
            .prop_map(|(sequence, missing)| SnapshotWord::Next { sequence, missing }),
        Just(SnapshotWord::Refused),
        Just(SnapshotWord::Installed),
    ]
}

fn endpoint() -> impl Strategy<Value = Endpoint> {
    any::<[u16; 2]>().prop_map(|[host, port]| format!("https://h{host}:{port}").parse().unwrap())
}

fn request() -> impl Strategy<Value = LeaderRequest> {
    prop_oneof![
        filled().prop_map(LeaderRequest::Write),
        admin_command().prop_map(LeaderRequest::Admin),
    ]
}

fn admin_command() -> impl Strategy<Value = AdminCommand> {
    let id = || any::<u64>().prop_map(NodeId);
    let name = any::<String>;
    prop_oneof![
        (name(), endpoint(), any::<bool>()).prop_map(|(name, peer, learner)| AdminCommand::Add {
            name,
            peer,
            learner
        }),
        id().prop_map(AdminCommand::Remove),
        id().prop_map(AdminCommand::Promote),
        (id(), endpoint()).prop_map(|(id, peer)| AdminCommand::Move { id, peer }),
        (
            id(),
            name(),
            [endpoint(), endpoint()],
            any::<(bool, u64, u32)>()
        )
            .prop_map(
                |(id, name, [peer, client], (first, data_dir_id, supported_version))| {
                    AdminCommand::Introduce {
                        id,
                        name,
                        peer,
                        client,
                        first,
                        data_dir_id,
                        supported_version,
                    }
                }
            ),
        (id(), name(), endpoint()).prop_map(|(old, name, peer)| AdminCommand::Replace {
            old,
            name,
            peer
        }),
        (1..9_u64).prop_map(|id| AdminCommand::Lead(Some(NodeId(id)))),
        Just(AdminCommand::Lead(None)),
    ]
}

fn reason() -> impl Strategy<Value = Reason> {
    let shard = || any::<u32>().prop_map(ShardId);
    prop_oneof![
        any::<String>().prop_map(Reason::Other),
        // With a code, no text is read.
        Just("shard 1 is unavailable".into()),
        Just(Reason::UnansweredPoll),
        shard().prop_map(Reason::ShardUnavailable),
        shard().prop_map(Reason::ShardUnconfirmed),
    ]
}

fn result() -> impl Strategy<Value = LeaderResult> {
    let kind = prop::sample::select(vec![
        AdminErrorKind::NotFound,
        AdminErrorKind::Exists,
        AdminErrorKind::NotLearner,
        AdminErrorKind::NotReady,
        AdminErrorKind::Unhealthy,
        AdminErrorKind::Impossible,
        AdminErrorKind::BadTransferee,
    ]);
    let outcomes = vec![
        Ok(Reply {
            revision: 9,
            succeeded: true,
            results: Vec::new(),
        }),
        Err(Refusal::DuplicateKey(Bytes::from_static(b"k"))),
    ];
    prop_oneof![
        (position(), prop::sample::select(outcomes))
            .prop_map(|(at, outcome)| LeaderResult::Applied { at, outcome }),
        any::<u64>().prop_map(|to| LeaderResult::Transferring(NodeId(to))),
        (kind, any::<String>())
            .prop_map(|(kind, text)| LeaderResult::Rejected(AdminError { kind, text })),
        reason().prop_map(LeaderResult::NotDone),
        reason().prop_map(LeaderResult::Unknown),
        Just(LeaderResult::NoSpace),
    ]
}
