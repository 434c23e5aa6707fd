//! `sicli workload --fill`: writes every key once, in transactions of many puts.

use std::time::Duration;

use super::client::{key, pad};
use crate::{
    CommandError,
    args::{Api, WorkloadArgs},
    cli::progress::ForegroundBar,
    client::Connections,
    client_of,
    env::machine_rng,
};

/// The most puts of a transaction: the default limit of etcd.
const PUTS_MAX: u64 = 128;

/// The size of the values of a transaction, in bytes, unless a single one is larger.
const VALUES_BYTES_MAX: u64 = 512 << 10;

/// Writes all keys of a load test with a given prefix.
pub(super) async fn run(
    connections: Connections,
    call_timeout: Duration,
    args: &WorkloadArgs,
) -> Result<(), CommandError> {
    if args.api == Api::Redis {
        return Err(CommandError::usage(
            "--fill needs etcd's protocol: use it without --api redis",
        ));
    }
    let mut rng = machine_rng();
    let mut client = client_of(connections, call_timeout);
    let prefix = args.prefix.as_deref().unwrap_or_default();
    let puts = (VALUES_BYTES_MAX / args.value_bytes).clamp(1, PUTS_MAX);
    let bar = ForegroundBar::new(args.keys, "{wide_bar} {pos} keys");
    for first in (0..args.keys).step_by(puts as usize) {
        let numbers = first..args.keys.min(first + puts);
        let entry = |number| {
            (
                key(prefix, number),
                pad(Vec::new(), args.value_bytes, &mut rng),
            )
        };
        client.put_all(numbers.map(entry).collect()).await?;
        bar.set_position(first);
    }
    bar.finish();
    Ok(())
}
