//! Random commands get the replies of a real Redis or Valkey. The variable `SEED` selects other ones.
//!
//! Errors are compared by their code, because the texts differ between versions.

use std::process::{Child, Command, Stdio};

use sisyphus::rng::Rng;

use super::{client::Redis, sicli, start};
use crate::support::{Cluster, free_addresses, needs};

/// The number of pipelines for each protocol and number of shards.
const PIPELINES: usize = 600;

/// The commands. `K` is a key, `V` a value, `N` a small number, `T` a time in seconds, `MS` one in milliseconds, and `/` divides choices.
const COMMANDS: &[&str] = &[
    "SET K V",
    "SET K V",
    "SET K V NX/XX/GET/KEEPTTL/bad",
    "SET K V NX/XX/GET EX T",
    "SET K V PX MS/0/-1/V",
    "GETEX K PXAT 1",
    "SETEX K T/0/x V",
    "PSETEX K MS V",
    "SETNX/GETSET/APPEND K V",
    "GET/GETDEL/STRLEN/INCR/DECR/PERSIST/TYPE/TTL/PTTL/GETEX/BITCOUNT K",
    "GET/TTL K",
    "GETEX K EX T",
    "GETEX K PERSIST",
    "INCRBY/DECRBY K N/V",
    // Beyond 17 digits, the result of Redis depends on its processor.
    "INCRBYFLOAT float 0.5/-2.25/1e3/x",
    "GETRANGE K 0/1/2/40 N",
    "SETRANGE K N V",
    "SETBIT K N 0/1/2",
    "GETBIT K N",
    "MGET/DEL/UNLINK/EXISTS/TOUCH/RENAME/RENAMENX/COPY K K",
    "COPY K K REPLACE",
    "COPY K K DB 0/1/15/16",
    "MOVE K 0/1/15/x",
    "SELECT 0/0/1/15/-1",
    "MSET/MSETNX K V K V",
    "MSET K V K",
    "LCS K K LEN/IDX",
    "EXPIRE K T/-1/x",
    "EXPIRE K T NX/XX/GT/LT",
    "PEXPIRE K MS",
    "EXPIREAT K 1",
    "EVAL return{redis.call('incr',KEYS[1])%1e6,redis.pcall('get',ARGV[1])} 1 K K",
    "EVAL return(redis.call('get',KEYS[1])==ARGV[1])and(redis.call('del',KEYS[1])) 1 K V",
    "EVAL redis.call('set',KEYS[1],cjson.encode{ARGV[1]:gsub('%d','.')})error() 1 K V",
    "PING/UNWATCH/GET/NOSUCH",
];

const KEYS: [&str; 5] = ["a", "b", "c", "{a}d", "é\r\n"];
const VALUES: [&str; 9] = [
    "",
    "0",
    "7",
    "-3",
    "1.5",
    "07",
    " 1",
    "text",
    "9223372036854775807",
];

/// A server, killed when dropped.
pub(super) struct ServerProcess(Child);

impl Drop for ServerProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a real server in the directory of a cluster, and connects to it; `None` if none is installed.
pub(super) fn start_redis(cluster: &Cluster) -> Option<(ServerProcess, Redis)> {
    let mut server = Command::new(needs::tool(&needs::REDIS)?);
    let address = free_addresses(1).remove(0);
    let (host, port) = address.split_once(':').unwrap();
    server.args(["--bind", host, "--port", port, "--save", ""]);
    server.current_dir(cluster.dir()).stdout(Stdio::null());
    let server = ServerProcess(server.spawn().unwrap());
    Some((server, Redis::connect(&address)))
}

/// A source of commands.
struct RandomCommands {
    rng: Rng,
    /// The number of times so far. No two are close, so that their order does not depend on the clock.
    times: i64,
}

impl RandomCommands {
    fn command(&mut self) -> String {
        let words = self.rng.pick(COMMANDS).split(' ').map(|choices| {
            self.times += 1;
            let seconds = 1_000 * (1_000_000 + self.times * self.rng.pick(&[-1, 1]));
            match *self.rng.pick(&Vec::from_iter(choices.split('/'))) {
                "K" => (*self.rng.pick(&KEYS)).to_owned(),
                // As a time, a small value would expire during the test.
                "V" if choices.contains("MS") => "text".to_owned(),
                "V" => (*self.rng.pick(&VALUES)).to_owned(),
                "N" => (self.rng.below(20) as i64 - 1).to_string(),
                "T" => seconds.to_string(),
                "MS" => (1_000 * seconds).to_string(),
                word => word.to_owned(),
            }
        });
        Vec::from_iter(words).join("|")
    }

    fn pipeline(&mut self) -> Vec<String> {
        let mut commands = Vec::from_iter((0..=self.rng.below(6)).map(|_| self.command()));
        if self.rng.chance(0.3) {
            let place = self.rng.below(commands.len() as u64) as usize;
            commands.insert(place, "MULTI".to_owned());
            commands.push((*self.rng.pick(&["EXEC", "EXEC", "DISCARD"])).to_owned());
            if self.rng.chance(0.5) {
                commands.insert(0, format!("WATCH|{}", self.rng.pick(&KEYS)));
            }
        }
        commands
    }
}

/// Returns a reply with the codes of its errors, and with times rounded to 1,000 seconds.
fn comparable(reply: &str) -> String {
    let items = reply.split('\t').map(|item| match item.starts_with('-') {
        true => item.split(' ').next().unwrap().to_owned(),
        false => rounded(item),
    });
    Vec::from_iter(items).join(" ")
}

fn rounded(item: &str) -> String {
    match item.strip_prefix(':').map(str::parse::<i64>) {
        Some(Ok(seconds @ 100_000_000..2_000_000_000)) => format!("{} ks", (seconds + 500) / 1_000),
        Some(Ok(ms @ 100_000_000_000..2_000_000_000_000)) => {
            format!("{} ks", (ms + 500_000) / 1_000_000)
        }
        _ => item.to_owned(),
    }
}

#[test]
fn random_commands_are_answered_like_redis() {
    let (cluster, mut ours) = start("resp-differential", 1, &[]);
    let Some((_server, mut theirs)) = start_redis(&cluster) else {
        return;
    };
    let seed = std::env::var("SEED").map_or(1, |it| it.parse().unwrap());
    let mut source = RandomCommands {
        rng: Rng::new(seed),
        times: 0,
    };
    for (protocol, splits) in [(2, false), (3, false), (2, true), (3, false)] {
        if splits {
            sicli(&cluster, "shard split 4 --confirm");
        }
        for redis in [&mut ours, &mut theirs] {
            redis.succeed(&format!("HELLO|{protocol}"));
        }
        for _ in 0..PIPELINES {
            let mut commands = source.pipeline();
            commands.push(format!("MGET|{}", KEYS.join("|")));
            let [ours, theirs] = [&mut ours, &mut theirs].map(|redis| {
                redis.send(&commands);
                Vec::from_iter(commands.iter().map(|_| comparable(&redis.reply())))
            });
            assert_eq!(ours, theirs, "SEED={seed}: {commands:?}");
        }
    }
}
