//! Increments a counter in the cluster of `sisyphus dev`, once even if the leader fails meanwhile.

use std::{error::Error, time::Duration};

use sisyphus_client::{Bytes, Connections, session};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let nodes = ["127.0.0.1:2379", "127.0.0.1:22379", "127.0.0.1:32379"];
    let connections = Connections::new(&nodes.map(String::from))?;
    let mut client = session(&connections, Duration::from_secs(5));
    let key = Bytes::from("counter");
    loop {
        let old = client.get(key.clone(), false).await?.kv.map(|kv| kv.value);
        let count: u64 = str::from_utf8(old.as_deref().unwrap_or(b"0"))?.parse()?;
        let new = Bytes::from((count + 1).to_string());
        let swap = client.compare_and_set(key.clone(), old, new).await?;
        if swap.succeeded {
            println!("{}", count + 1);
            return Ok(());
        }
    }
}
