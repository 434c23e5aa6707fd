//! A client that has one operation at a time, through the Redis front end or the gateway of any node.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use serde_json::json;
use sisyphus::{
    gateway::{Consistency, Gateway, RequestContext},
    machine::{AuthenticatedUser, Caller, KeyRange, KeyValue, Query, ROOT},
    rng::Rng,
    types::{Certainty, Index, NodeId},
};
use tokio::time::{sleep, timeout};

use super::{
    errands::shown,
    session::{RedisReply, RedisSession},
};
use crate::{
    draw::{Stream, draw},
    oracle::{OracleResult, Violation, exchange::RedisValue},
    trace::EventSource,
    world::World,
};

/// The decisions of a client.
const CLIENT: Stream = Stream::new("Redis client");

/// The time after which a client gives up a connection, as a multiple of the time that a command has.
const PATIENCE: u32 = 4;

/// The pause within a pipeline. Some runs compact their history meanwhile.
const PAUSE: Duration = Duration::from_millis(700);

/// The keys that clients of etcd's API write too.
const SHARED_KEYS: [&str; 2] = ["~a", "~b"];

/// The task of a client.
pub(crate) struct StringClient {
    pub(super) world: Arc<World>,
    number: u64,
    /// The number of the present operation, and its decisions.
    operation: u64,
    pub(super) rng: Rng,
}

/// Returns true if a reply says that its command has exceeded a bound. Some runs draw those small.
pub(super) fn exceeds_bound(reply: &RedisReply) -> bool {
    let beginnings = [
        "ERR more than",
        "ERR a pattern has at most",
        "ERR a script has at most",
        "ERR the script exceeds",
        "ERR the script needs more",
        "ERR the reply would be too large",
    ];
    beginnings.iter().any(|it| reply.is_error(it))
}

/// Returns true if a reply says that its command had no effect. Other clients kill scripts.
pub(super) fn is_refusal(reply: &RedisReply) -> bool {
    let beginnings = ["TRYAGAIN", "OOM", "ERR Script killed"];
    beginnings.iter().any(|it| reply.is_error(it)) || exceeds_bound(reply)
}

/// Returns true if a reply says that the cluster has not executed its command in time.
fn is_late(reply: &RedisReply) -> bool {
    reply.is_error("TRYAGAIN") || reply.is_error("UNKNOWN")
}

/// Returns true if a reply is a refusal, or leaves the effect of its command open.
pub(super) fn is_unserved(reply: &RedisReply) -> bool {
    is_refusal(reply) || is_late(reply)
}

/// Checks that a reply is an error which faults may cause.
pub(super) fn check_unserved(reply: &RedisReply) -> OracleResult {
    match is_unserved(reply) {
        true => Ok(()),
        false => Err(Violation::new(
            "CMD",
            format!("the reply {reply} is impossible"),
        )),
    }
}

impl StringClient {
    /// Creates the client with this number.
    pub fn new(world: Arc<World>, number: u64) -> StringClient {
        StringClient {
            rng: draw(world.seed.get(), CLIENT.at(number), 0),
            operation: world.plan.operations_before(),
            world,
            number,
        }
    }

    /// Returns the same client with decisions of its own.
    pub(super) fn sibling(&mut self) -> StringClient {
        StringClient {
            world: self.world.clone(),
            rng: Rng::new(self.rng.next_u64()),
            ..*self
        }
    }

    /// Runs the operations of the plan until the fault phase is over.
    pub async fn run(mut self) {
        let world = self.world.clone();
        for (operation, at_ms) in world.plan.agenda(self.number) {
            self.operation = operation;
            self.rng = draw(world.seed.get(), CLIENT.at(self.number), operation);
            let pause_ms = self.rng.between(0, world.plan.api.think_ms_max);
            world.await_operation(at_ms, pause_ms).await;
            if self.is_out_of_time() {
                return;
            }
            world.begin(self.number, operation);
            if let Err(violation) = Box::pin(self.operate()).await {
                world.report(self.explain(violation));
            }
        }
    }

    /// Names the present operation in a violation, so that a report can mark its last command.
    pub(super) fn explain(&self, violation: Violation) -> Violation {
        let what = format!(
            "c{}, operation {}: {}",
            self.number, self.operation, violation.what
        );
        Violation { what, ..violation }
    }

    async fn operate(&mut self) -> OracleResult {
        match self.rng.below(24) {
            0..5 => self.pipeline().await,
            5 | 6 => self.increment_watching().await,
            7 => self.increment_as_etcd().await,
            8 | 9 => self.transfer().await,
            10 | 11 => self.set_expiring().await,
            12 => self.run_errand().await,
            13 | 14 | 22 | 23 => self.run_drawn().await,
            15 => self.look_at_overdue().await,
            16 => self.kill_scripts().await,
            17 | 18 => self.use_shared_key().await,
            19 => self.renew_deadlines().await,
            _ => self.look_at_expiring().await,
        }
    }

    /// Returns true if the fault phase waits for this client.
    fn is_out_of_time(&self) -> bool {
        let world = &self.world;
        world.has_failed() || !world.nemesis.is_healed() && self.now_ms() >= world.plan.safety_ms
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.world.now_us() / 1_000
    }

    /// Returns the beginning of keys that no other operation uses.
    pub(super) fn own_prefix(&self) -> String {
        format!("%{}.{}-", self.number, self.operation)
    }

    /// Waits a moment, and returns any member.
    pub(super) async fn node(&mut self) -> NodeId {
        sleep(Duration::from_micros(self.rng.below(3_000))).await;
        *self.rng.pick(&self.world.node_ids())
    }

    /// Uses a new connection to any node. Errors: a reply that stands for the failure of the connection.
    pub(super) async fn connect<A: Send + 'static, F: Future<Output = A> + Send + 'static>(
        &mut self,
        talk: impl FnOnce(RedisSession, Gateway) -> F,
    ) -> Result<A, RedisReply> {
        let node = self.node().await;
        self.connect_to(node, talk).await
    }

    /// Uses a new connection to `node`. Errors: a reply that stands for the failure of the connection.
    async fn connect_to<A: Send + 'static, F: Future<Output = A> + Send + 'static>(
        &mut self,
        node: NodeId,
        talk: impl FnOnce(RedisSession, Gateway) -> F,
    ) -> Result<A, RedisReply> {
        let rng = Rng::new(self.rng.next_u64());
        let caller = match self.world.plan.users {
            true => Caller::User(
                AuthenticatedUser {
                    name: ROOT.to_owned(),
                    as_of: AuthenticatedUser::BY_CERTIFICATE,
                }
                .into(),
            ),
            false => Caller::Anonymous,
        };
        let refused = RedisReply::Error("TRYAGAIN no connection".to_owned());
        if self.is_out_of_time() {
            return Err(refused);
        }
        let result = self.world.serve(node, true, |_, services| {
            let redis = services.redis.clone().expect("the plan has Redis clients");
            talk(
                RedisSession::new(redis.server, caller, rng),
                services.gateway.clone(),
            )
        });
        let patience = PATIENCE * self.world.plan.redis_timeout();
        match timeout(patience, result.ok_or(refused)?).await {
            Ok(Ok(result)) => Ok(result),
            _ => Err(RedisReply::Error("UNKNOWN no reply".to_owned())),
        }
    }

    /// Sends a pipeline, with a pause in place of each empty command.
    pub(super) async fn send(&mut self, commands: Vec<String>) -> Vec<RedisReply> {
        let world = self.world.clone();
        let source = EventSource::Client(self.number);
        let count = commands.len();
        let request = commands.join("; ").replace('|', " ");
        world.note(source, "invoked", &[count as u64], || {
            json!({ "op": null, "operation": self.operation, "writes": false, "may_be_old": false, "text": request })
        });
        let node = self.node().await;
        let owed = world.owe_service(world.plan.redis_timeout().as_millis() as u64);
        let replies = self.connect_to(node, |mut session, _| async move {
            let mut replies = Vec::new();
            for part in commands.split(String::is_empty) {
                if !replies.is_empty() {
                    sleep(PAUSE).await;
                }
                replies.extend(session.send(part).await);
            }
            replies
        });
        let replies = replies.await.unwrap_or_else(|reply| vec![reply; count]);
        if let Some(owed) = owed
            && let Some(reply) = replies.iter().find(|it| is_late(it))
            && !self.is_out_of_time()
        {
            world.service_refused(owed, format!("`{request}` is answered with {reply}"));
        }
        let (kind, end) = match replies.last() {
            Some(last) if is_refusal(last) => ("not-done", Certainty::NotDone),
            Some(last) if last.is_error("UNKNOWN") => ("unknown", Certainty::Unknown),
            _ => ("done", Certainty::Done),
        };
        world.count(end);
        world.note(source, kind, &[], || {
            let text = Vec::from_iter(replies.iter().map(shown)).join("; ");
            json!({ "op": null, "text": format!("{text:.200}") })
        });
        replies
    }

    /// Sends one command.
    pub(super) async fn call(&mut self, command: String) -> RedisReply {
        self.send(vec![command]).await.remove(0)
    }

    /// Executes a request of etcd's API at any node. `None` if that does not respond.
    pub(super) async fn ask<A: Send + 'static, F: Future<Output = A> + Send + 'static>(
        &mut self,
        request: impl FnOnce(Gateway, RequestContext) -> F,
    ) -> Option<A> {
        let node = self.node().await;
        let timeout = self.world.plan.redis_timeout();
        self.world.ask_gateway(node, timeout, request).await
    }

    /// Reads a key as an etcd client; `None` after an error.
    pub(super) async fn read(&mut self, key: &str) -> Option<Option<KeyValue>> {
        let query = Query::of(KeyRange::single(Bytes::copy_from_slice(key.as_bytes())));
        let read = self.ask(|gateway, context| async move {
            gateway
                .query(query, Consistency::Linearizable, &context)
                .await
        });
        Some(read.await?.ok()?.page.kvs.pop())
    }

    /// Has the reference store judge the value that a command, sent after the entry `fresh`, has read or written.
    pub(super) fn show(&self, command: &str, key: &str, value: Option<&str>, fresh: Index) {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        let value = RedisValue {
            command: command.replace('|', " "),
            key: bytes(key),
            value: value.map(bytes),
            is_written: super::counters::is_write(command),
            fresh,
        };
        self.world.check(|oracles| oracles.redis_value(value));
    }

    /// Reads or writes a key of the clients of etcd's API.
    async fn use_shared_key(&mut self) -> OracleResult {
        let key = *self.rng.pick(&SHARED_KEYS);
        let own = self.own_prefix();
        let fresh = self.world.executed();
        let writes = self.rng.chance(0.4);
        let command = match writes {
            true => format!("SET|{key}|{own}"),
            false => format!("GET|{key}"),
        };
        match self.call(command.clone()).await {
            RedisReply::Text(_) if writes => self.show(&command, key, Some(&own), fresh),
            RedisReply::Text(value) => self.show(&command, key, Some(&value), fresh),
            RedisReply::Null if !writes => self.show(&command, key, None, fresh),
            reply => check_unserved(&reply)?,
        }
        Ok(())
    }

    /// Kills the slow scripts on a node, if it has any. The counters show that they have had no effect.
    async fn kill_scripts(&mut self) -> OracleResult {
        match self.call("SCRIPT|KILL".to_owned()).await {
            RedisReply::Text(_) => Ok(()),
            reply if reply.is_error("NOTBUSY") => Ok(()),
            reply => check_unserved(&reply),
        }
    }
}
