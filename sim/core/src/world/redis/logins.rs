//! Logins, directly after they became required, and while one node may not know that yet.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use sisyphus::{
    gateway::{GatewayError, SHARD},
    machine::{Access, AuthChange, AuthError, Permission, ROOT, Refusal},
    types::{RequestId, WriteIdentity},
};
use tokio::{sync::Mutex, time::sleep};

use super::{
    client::{StringClient, is_unserved},
    errands::{RedisErrand, shown},
    session::{RedisReply, RedisSession},
};
use crate::{
    oracle::{OracleResult, Violation},
    world::NO_FAULT,
};

/// The user, and its role.
const GUEST: &str = "guest";

/// The password of both users.
const PASSWORD: &str = "sesame";

/// Its hash, as the simulation writes it.
const HASH: Bytes = Bytes::from_static(b"4$sesame");

/// The time for which one node misses the entries of the system group.
const LAG: Duration = Duration::from_millis(150);

/// `@` stands for the user, who may use the keys `%a` and `%b`.
const LOGINS: RedisErrand = &[
    ("GET|%a", "NOAUTH"),
    ("HELLO|2|AUTH|@|sesame;SET|%a|1", "OK"),
    ("SET|%a|2", "NOAUTH"),
    ("AUTH|@|barley", "WRONGPASS"),
    ("AUTH|@|barley;SET|%a|3", "NOAUTH"),
    ("AUTH|@|sesame;RESET;SET|%a|4", "NOAUTH"),
    ("AUTH|@|sesame;MSET|%a|5|%f|5", "NOPERM"),
    ("AUTH|@|sesame;MULTI;SET|%a|6;SET|%f|6;EXEC", "EXECABORT"),
    (
        "AUTH|@|sesame;EVAL|redis.call('set', '%a', 7) redis.pcall('set', '%f', 7)|0",
        "NOPERM",
    ),
    ("AUTH|@|sesame;SCRIPT|FLUSH", "NOPERM"),
    ("AUTH|@|sesame;GET|%hits", "NOPERM"),
    ("AUTH|@|sesame;AUTH|@|barley;GET|%a", "1"),
];

/// The users who write at the same time, each a key that it may use.
const NEIGHBOURS: [(&str, &str); 6] = [
    (ROOT, "%r"),
    (GUEST, "%a"),
    (ROOT, "%s"),
    (GUEST, "%b"),
    (ROOT, "%t"),
    (GUEST, "%aa"),
];

/// Returns the changes after which the user may use its keys, and clients must log in.
fn guest_setup() -> Vec<AuthChange> {
    let account = |name: &str| {
        let name = name.to_owned();
        [
            AuthChange::AddUser {
                name: name.clone(),
                password: Some(HASH),
            },
            AuthChange::AddRole(name.clone()),
            AuthChange::GrantRole {
                user: name.clone(),
                role: name,
            },
        ]
    };
    let grant = AuthChange::GrantPermission {
        role: GUEST.to_owned(),
        permission: Permission {
            key: "%a".into(),
            range_end: "%c".into(),
            access: Access::ReadWrite,
        },
    };
    let secret = Bytes::from_static(&[1; 32]);
    let last = [grant, AuthChange::Enable { secret }];
    [&account(ROOT)[..], &account(GUEST), &last].concat()
}

impl StringClient {
    /// Requires logins from now on, and checks the replies with and without one.
    pub(super) async fn check_logins(&mut self) -> OracleResult {
        for change in guest_setup() {
            if matches!(change, AuthChange::Enable { .. }) {
                self.world.redis.root_password.get_or_init(|| PASSWORD);
                self.let_node_lag().await;
            }
            // Some runs have tiny bounds.
            if self.change_users(change).await? == Err(Refusal::Auth(AuthError::TooMany)) {
                return Ok(());
            }
        }
        let verdict = self.run_steps(LOGINS, GUEST).await;
        verdict.map_err(|it| self.explain(it))?;
        self.check_neighbours().await
    }

    /// Checks that users who write at one node at the same time keep their own permissions, and that each is served in the end.
    async fn check_neighbours(&mut self) -> OracleResult {
        let world = self.world.clone();
        let client = Mutex::new(self);
        let unserved = Mutex::new(BTreeSet::from(NEIGHBOURS));
        let attempt = || async {
            let written = client.lock().await.write_as_all().await;
            let mut unserved = unserved.lock().await;
            for ((user, key), replies) in NEIGHBOURS.into_iter().zip(written) {
                if replies.is_empty() || replies.iter().any(is_unserved) {
                    continue;
                }
                if replies.iter().any(|it| shown(it) != "OK") {
                    let replies = RedisReply::Array(replies);
                    let what =
                        format!("beside other users, {user} logs in and sets {key} with {replies}");
                    return Ok(Err(Violation::new("PERM", what)));
                }
                unserved.remove(&(user, key));
            }
            match unserved.first() {
                Some((user, key)) => Err(format!(
                    "beside other users, {user} cannot log in and set {key}"
                )),
                None => Ok(Ok(())),
            }
        };
        world.retry(world.deadline(), attempt).await?
    }

    /// Lets all [`NEIGHBOURS`] log in and write at one node, and returns the replies to each.
    async fn write_as_all(&mut self) -> Vec<Vec<RedisReply>> {
        let write = |mut session: RedisSession, user: &str, key: &str| {
            let commands = [format!("AUTH|{user}|{PASSWORD}"), format!("SET|{key}|1")];
            tokio::spawn(async move { session.send(&commands).await })
        };
        let written = self.connect(move |mut session, _| async move {
            let mut replies = Vec::new();
            for write in NEIGHBOURS.map(|(user, key)| write(session.beside(), user, key)) {
                replies.push(write.await.unwrap_or_default());
            }
            replies
        });
        written.await.unwrap_or_default()
    }

    /// Cuts any node off from the system group for a moment.
    async fn let_node_lag(&mut self) {
        let world = self.world.clone();
        let node = self.node().await;
        world.nemesis.cut_shard(NO_FAULT, SHARD, &[node]);
        madsim::task::spawn(async move {
            sleep(LAG).await;
            world.nemesis.mend_shard(NO_FAULT);
        });
    }

    /// Sends a change until it has an outcome.
    async fn change_users(&mut self, change: AuthChange) -> Result<Result<(), Refusal>, Violation> {
        let identity = WriteIdentity {
            id: RequestId {
                client: self.rng.next_u64(),
                sequence: 1,
            },
            session_start: self.world.executed(),
        };
        let world = self.world.clone();
        let client = Mutex::new(self);
        let attempt = || async {
            let mut client = client.lock().await;
            let sent = change.clone();
            let changed = client.ask(|gateway, context| async move {
                let context = context.identified_by(Some(identity));
                gateway.change_auth(sent, &context).await
            });
            match changed.await {
                Some(Ok(_)) => Ok(Ok(())),
                Some(Err(GatewayError::Refused(refusal))) => Ok(Err(refusal)),
                _ => Err(format!("the change of users `{change}` has no outcome")),
            }
        };
        world.retry(world.deadline(), attempt).await
    }
}
