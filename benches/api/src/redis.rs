//! Counters through the Redis protocol.

use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    sync::Mutex,
};

use crate::{
    Figure, Result, Size,
    load::{closed_loop, scatter},
    store::Store,
};

const CLIENTS: usize = 64;

/// Counts a request in a window of time.
const RATE_LIMITER: &str = "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 60) end return n";

/// 64 clients of one node increment random ones of 10,000 keys.
pub async fn increments(store: &Store, size: Size) -> Result<Vec<Figure>> {
    count(store, size, "INCR").await
}

/// They do so by a script.
pub async fn rate_limiter(store: &Store, size: Size) -> Result<Vec<Figure>> {
    count(store, size, &format!("EVAL \"{RATE_LIMITER}\" 1")).await
}

/// Repeats an inline command whose last word is a key, and whose reply is a number.
async fn count(store: &Store, size: Size, command: &str) -> Result<Vec<Figure>> {
    let mut connections = Vec::new();
    for _ in 0..CLIENTS {
        let stream = TcpStream::connect(&*store.redis_address).await?;
        connections.push(Mutex::new(BufReader::new(stream)));
    }
    let call = async |client: usize, number| {
        let key = scatter(number) as usize % (10_000 * size.scale);
        let mut connection = connections[client].try_lock()?;
        let request = format!("{command} counter:{key}\r\n");
        connection.write_all(request.as_bytes()).await?;
        let mut reply = String::new();
        connection.read_line(&mut reply).await?;
        match reply.starts_with(':') {
            true => Ok(()),
            false => Err(format!("the reply {reply:?} is no number").into()),
        }
    };
    Ok(closed_loop(store, CLIENTS, size.load, call).await?.into())
}
