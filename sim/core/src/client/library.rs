//! A client that uses the product's client library over gRPC, as applications do.
//!
//! The library chooses endpoints, retries and numbers its writes itself. The linearizability checker judges the results.
//! Some requests are refused on purpose: the next one must not suffer from it.

use std::{future::pending, sync::Arc, time::Duration};

use madsim::net::NetSim;
use sisyphus::{
    client::{Client, ClientError, Connections},
    env::Clock,
    machine::{AuthError, Refusal},
    rng::Rng,
    rpc::proto::etcdserverpb::{
        PutRequest, RequestOp, TxnRequest, request_op::Request::RequestPut,
    },
};
use sisyphus_checker::history::{Call, Outcome, Seen};

use super::generators::{Generator, OpContext, Registers};
use crate::{
    draw::{Stream, draw},
    oracle::{Violation, exchange::Freshness},
    plan::{CLIENTS_MAX, Fault, FaultKind},
    world::{
        World,
        client_link::{CallDirection, RETRANSMISSION},
    },
};

/// The number of the client in the history.
pub(crate) const NUMBER: u64 = CLIENTS_MAX + 2;

/// The decisions of the client.
const LIBRARY: Stream = Stream::new("client library");

/// The losses of its links.
const LINKS: Stream = Stream::new("links of the client library");

/// The longest pause between two operations, in milliseconds.
const PAUSE_MS_MAX: u64 = 150;

/// The share of requests that are refused.
const REFUSED: f64 = 0.1;

/// A lease that never exists.
const NO_LEASE: i64 = 1;

/// Runs operations on registers until the fault phase is over.
pub(crate) async fn run_library_client(world: Arc<World>) {
    tokio::select! {
        biased;
        () = follow_links(&world) => {}
        () = run_operations(&world) => {}
    }
}

/// Holds up the connections of this machine while its links lose messages. Runs forever.
async fn follow_links(world: &World) {
    let is_lossy = |fault: &Fault| matches!(fault.what, FaultKind::Links { .. });
    if !world.plan.faults.iter().any(is_lossy) {
        return pending().await;
    }
    let (net, own) = (NetSim::current(), madsim::plugin::node());
    for step in 0..=u64::MAX {
        tokio::time::sleep(RETRANSMISSION).await;
        for node in world.node_ids() {
            let Some(server) = world.sim_node(node) else {
                continue;
            };
            let rng = draw(world.plan.seed, LINKS.of(node), step);
            let mut link = world.client_link(None, node, rng);
            for (direction, from, to) in [
                (CallDirection::ToServer, own, server),
                (CallDirection::ToClient, server, own),
            ] {
                match link.delay(direction) {
                    None => net.clog_link(from, to),
                    Some(_) => net.unclog_link(from, to),
                }
            }
        }
    }
}

async fn run_operations(world: &World) {
    let nodes = world.node_ids().into_iter();
    let addresses: Vec<String> = nodes.map(|node| world.address(node).to_string()).collect();
    let connections =
        Connections::secured(&addresses, world.security()).expect("the addresses are valid");
    let timeout = Duration::from_millis(world.plan.workload.timeout_ms * 2);
    let mut rng = draw(world.plan.seed, LIBRARY, 0);
    let mut client =
        Client::new(connections, timeout, Clock::system(), rng.fork("session")).preferring(0);
    let mut registers = Registers::new(&world.plan.workload, false);
    for operation in world.plan.operations_before().. {
        tokio::time::sleep(Duration::from_millis(rng.below(PAUSE_MS_MAX))).await;
        if world.now_us() / 1_000 >= world.plan.safety_ms || world.has_failed() {
            return;
        }
        if rng.chance(REFUSED) {
            // The lease does not exist, or the cluster cannot answer.
            let _ = client.txn(put_with_missing_lease()).await;
            continue;
        }
        let generated = registers.next(&mut context(rng.fork("operation"), operation));
        let Some(call) = generated.call else {
            continue;
        };
        let op = (world.recorder).invoke(NUMBER, world.now_us(), call.clone());
        let result = execute(&mut client, call.clone()).await;
        let now = world.now_us();
        match result {
            Ok(outcome) => {
                registers.note(&call, &outcome);
                world.recorder.ok(NUMBER, op, now, outcome);
            }
            Err(error @ ClientError::Unknown { .. }) => {
                world.recorder.unknown(NUMBER, op, now, error.to_string());
            }
            Err(error) => {
                if is_wrong(&error) {
                    let what = format!("the client library executes {call}: {error}");
                    world.report(Violation::new("XO", what));
                }
                world.recorder.fail(NUMBER, op, now, error.to_string());
            }
        }
    }
}

/// Returns true if a valid request was refused, and neither for lack of space nor for its caller. The library gives only the
/// server's message.
fn is_wrong(error: &ClientError) -> bool {
    let ClientError::Refused { reason, .. } = error else {
        return false;
    };
    let refusals = [
        Refusal::NoSpace,
        Refusal::Auth(AuthError::UserEmpty),
        Refusal::Auth(AuthError::InvalidToken),
    ];
    !refusals.iter().any(|it| reason.contains(&it.to_string()))
}

fn context(rng: Rng, operation: u64) -> OpContext {
    OpContext {
        rng,
        tag: format!("{NUMBER}.{operation}"),
        freshness: Freshness::Linearizable,
        seen: 0,
        lease: 0,
    }
}

fn put_with_missing_lease() -> TxnRequest {
    let put = PutRequest {
        key: "!refused".into(),
        lease: NO_LEASE,
        ..PutRequest::default()
    };
    TxnRequest {
        success: vec![RequestOp {
            request: Some(RequestPut(put)),
        }],
        ..TxnRequest::default()
    }
}

async fn execute(client: &mut Client, call: Call) -> Result<Outcome, ClientError> {
    Ok(match call {
        Call::Get { key } => {
            let got = client.get(key, false).await?;
            Outcome::Get {
                seen: got.kv.map(|kv| Seen {
                    mod_revision: u64::try_from(kv.mod_revision).ok(),
                    value: kv.value,
                }),
                revision: Some(got.revision),
            }
        }
        Call::Put { key, value } => Outcome::Put {
            revision: Some(client.put(key, value).await?.revision),
        },
        Call::Delete { key } => {
            let deleted = client.delete(key).await?;
            Outcome::Delete {
                deleted: deleted.deleted > 0,
                revision: Some(deleted.revision),
            }
        }
        Call::CompareAndSet { key, expected, new } => {
            let compared = client.compare_and_set(key, expected, new).await?;
            Outcome::CompareAndSet {
                succeeded: compared.succeeded,
                revision: Some(compared.revision),
            }
        }
    })
}
