//! The keys and users that a mix needs before its load begins.

use std::ops::Range;

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::json;
use sisyphus_bench_api::{
    Result,
    store::{Store, value},
};
use sisyphus_proto::generated::etcdserverpb::{
    LeaseGrantRequest, PutRequest, lease_client::LeaseClient,
};

use crate::{
    mix::{Cause, Deletion, Mix, Operation},
    wire::{Login, Protocol, Request, fetch_json},
};

/// The keys that greedy clients may access: Redis' databases, and the folder `greedy`.
pub const GREEDY_KEYS: Range<&str> = "__redis_db/".."greedy0";

/// The keys that the calm client may access.
pub const CALM_KEYS: Range<&str> = "/calm/".."/calm0";

/// The number of different keys that a group gets.
pub const GET_KEYS: usize = 4;

/// The lease of the keys of a large deletion.
const DELETED_LEASE: i64 = 1;

/// The size of a transaction that fills a store, unless one value is larger. etcd accepts 1.5 MiB.
const BATCH_BYTES: usize = 500_000;

/// The most puts of such a transaction, which is the default limit of both servers.
const BATCH_PUTS_MAX: usize = 128;

/// The users of the clients; `None` in a cluster without users.
#[derive(Default)]
pub struct Logins {
    /// The user of the calm client.
    pub calm: Option<Login>,
    /// The user of all greedy clients.
    pub greedy: Option<Login>,
}

/// Returns the folder of the group at this position in its mix.
pub fn folder_of(group: usize) -> String {
    format!("greedy/{group}")
}

/// Returns a key of a folder. It is as long as those of Kubernetes, because the cost of a deletion depends on that.
pub fn key_in(folder: &str, number: usize) -> String {
    format!("{folder}/production.checkout-service-7d9c6b5f4d-x2x8q.container-started.{number:08}")
}

/// Writes the keys that the mix reads and deletes.
pub async fn fill(store: &Store, mix: &Mix) -> Result<()> {
    for (index, group) in mix.groups.iter().enumerate() {
        let folder = folder_of(index);
        match group.operation {
            Operation::Get { bytes } => {
                store
                    .fill(GET_KEYS, bytes, |key| key_in(&folder, key))
                    .await?
            }
            Operation::List { keys, bytes, .. } => {
                fill_folder(store, &folder, keys, bytes, 0).await?
            }
            _ => {}
        }
    }
    let Some(deletion) = mix.deletion else {
        return Ok(());
    };
    let mut lease = 0;
    if deletion.cause == Cause::LeaseRevoke {
        lease = DELETED_LEASE;
        let grant = LeaseGrantRequest {
            ttl: 86_400,
            id: lease,
        };
        LeaseClient::new(store.channel(0))
            .lease_grant(grant)
            .await?;
    }
    fill_folder(
        store,
        deletion.folder(),
        deletion.keys,
        deletion.bytes,
        lease,
    )
    .await
}

/// Writes many keys. Those of a transaction have a common `{tag}`, because one over several shards is much slower.
async fn fill_folder(
    store: &Store,
    folder: &str,
    keys: usize,
    bytes: usize,
    lease: i64,
) -> Result<()> {
    let batch = (BATCH_BYTES / bytes).clamp(1, BATCH_PUTS_MAX);
    let put = |number| PutRequest {
        key: key_in(&format!("{folder}/{{{}}}", number / batch), number).into(),
        value: value(number, bytes),
        lease,
        ..PutRequest::default()
    };
    store.put_in_batches(keys, batch, put).await
}

impl Deletion {
    fn folder(&self) -> &'static str {
        match self.cause {
            Cause::FlushDb => "__redis_db/1",
            _ => "greedy/deleted",
        }
    }

    /// Returns the requests that delete the keys which [`fill`] has written, and their protocol.
    pub fn requests(&self) -> (Protocol, Vec<Request>) {
        let folder = self.folder().to_owned();
        match self.cause {
            Cause::DeleteRange => (Protocol::Grpc, vec![Request::DeleteRange { folder }]),
            Cause::LeaseRevoke => (
                Protocol::Grpc,
                vec![Request::Revoke {
                    lease: DELETED_LEASE,
                }],
            ),
            Cause::FlushDb => (Protocol::Redis, vec![Request::Select, Request::Flush]),
        }
    }
}

/// Creates the users, makes the cluster require a login, and logs in.
pub async fn enable_users(address: &str) -> Result<Logins> {
    let ask =
        async |path: &str, body| fetch_json(address, &format!("/v3/auth/{path}"), Some(body)).await;
    for (name, keys) in [
        ("root", None),
        ("calm", Some(CALM_KEYS)),
        ("greedy", Some(GREEDY_KEYS)),
    ] {
        ask("user/add", json!({"name": name, "password": name})).await?;
        ask("role/add", json!({"name": name})).await?;
        ask("user/grant", json!({"user": name, "role": name})).await?;
        if let Some(keys) = keys {
            let [key, end] = [keys.start, keys.end].map(|it| BASE64_STANDARD.encode(it));
            let permission = json!({"permType": "READWRITE", "key": key, "range_end": end});
            ask("role/grant", json!({"name": name, "perm": permission})).await?;
        }
    }
    ask("enable", json!({})).await?;
    let log_in = async |user: &'static str| -> Result<Option<Login>> {
        let response = ask("authenticate", json!({"name": user, "password": user})).await?;
        let token = response["token"]
            .as_str()
            .ok_or("a login has no token")?
            .to_owned();
        Ok(Some(Login { user, token }))
    };
    Ok(Logins {
        calm: log_in("calm").await?,
        greedy: log_in("greedy").await?,
    })
}
