//! The numbered databases, a confined database 0, and INFO.

use super::{client::eventually, sicli, start};

#[test]
fn databases_are_apart_in_commands_listings_and_flushes() {
    let (cluster, mut redis) = start("resp-databases", 1, &["--resp-allow-flush"]);
    for splits in [false, true] {
        if splits {
            sicli(&cluster, "shard split 4 --confirm");
        }
        redis.succeed("MSET|A|0|a|0");
        for (command, reply) in [
            ("SELECT|16", "-ERR DB index is out of range"),
            ("SELECT|1", "+OK"),
            ("GET|a", "$-1"),
            ("SET|a|1|EX|1000", "+OK"),
            ("COPY|a|b|DB|10", ":1"),
            ("MOVE|a|0", ":0"),
            ("MOVE|a|1", "-ERR source and destination"),
            ("KEYS|*", "*\t$a\t;"),
            ("RANDOMKEY", "$a"),
            ("CLIENT|INFO", "$id="),
            (
                "EVAL|redis.call('select', 10) return redis.call('get', 'b')|0",
                "$1",
            ),
            ("DBSIZE", ":1"),
            // A transaction that has no effect selects nothing.
            ("MULTI", "+OK"),
            ("SELECT|2", "+QUEUED"),
            ("SETRANGE|a|400000000|x", "+QUEUED"),
            ("EXEC", "-EXECABORT"),
            ("GET|a", "$1"),
            ("RESET", "+RESET"),
            ("READONLY", "+OK"),
            ("SCAN|0", "*\t$0\t*\t$A\t$a\t;\t;"),
            ("KEYS|__*", "*\t\t;"),
            ("DBSIZE", ":2"),
        ] {
            redis.expect(command, reply);
        }
        assert_eq!(sicli(&cluster, "get __redis_db/10/b").trim(), "1");
        let counts = [
            "db0:keys=2,expires=0,",
            "db1:keys=1,expires=1,avg_ttl=9",
            "db10:keys=1,",
        ];
        eventually(|| {
            Some(redis.call("INFO")).filter(|it| counts.iter().all(|db| it.contains(db)))
        });
        for (command, reply) in [
            ("FLUSHDB", "+OK"),
            ("SELECT|1", "+OK"),
            ("GET|a", "$1"),
            ("FLUSHDB", "+OK"),
            ("SELECT|10", "+OK"),
            ("DBSIZE", ":1"),
            ("FLUSHALL", "+OK"),
            ("DBSIZE", ":0"),
            ("SELECT|0", "+OK"),
        ] {
            redis.expect(command, reply);
        }
    }
    let info = redis.call("INFO|all");
    for field in [
        "used_memory:",
        "total_commands_processed:",
        "keyspace_misses:2",
        "cmdstat_move:calls=4,",
    ] {
        assert!(info.contains(field), "{field}: {info}");
    }
}

#[test]
fn a_confined_port_reaches_no_key_of_kubernetes() {
    let (cluster, mut redis) = start("resp-confined", 1, &["--resp-prefix=/redis/"]);
    sicli(&cluster, "put /registry/pods/a 1");
    for (command, reply) in [
        ("SET|a|1", "+OK"),
        ("DEL|/registry/pods/a", ":0"),
        (
            "EVAL|redis.call('select', 0) return redis.call('del', ARGV[1])|0|/registry/pods/a",
            ":0",
        ),
        ("KEYS|*", "*\t$a\t;"),
        ("WATCH|a", "+OK"),
        ("SET|a|2", "+OK"),
        ("MULTI", "+OK"),
        ("EXEC", "*-1"),
    ] {
        redis.expect(command, reply);
    }
    assert_eq!(sicli(&cluster, "get /redis/a").trim(), "2");
    redis.expect("FLUSHALL", "+OK");
    redis.expect("DBSIZE", ":0");
    assert_eq!(sicli(&cluster, "get /registry/pods/a").trim(), "1");
}
