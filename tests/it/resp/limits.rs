//! Input and scripts beyond the limits.

use super::{client::Redis, connect, start};

#[test]
fn malformed_or_oversized_input_closes_only_its_connection() {
    let (cluster, mut other) = start("resp-malformed", 1, &[]);
    let long_line = "a".repeat(1 << 17);
    for (input, error) in [
        ("*1\r\n$99999999999\r\n", "Protocol error"),
        ("*2000000000\r\n", "Protocol error"),
        ("*1\r\n*1\r\n", "Protocol error"),
        ("*1\r\n$-1\r\n", "Protocol error"),
        ("*1\r\n$1\r\nabc\r\n", "Protocol error"),
        ("SET \"a\r\n", "Protocol error"),
        (&long_line, "Protocol error"),
        ("POST / HTTP/1.1\r\n\r\nSET before 2\r\n", "HTTP"),
    ] {
        let mut redis = connect(&cluster, 0);
        redis.send_bytes(format!("SET before 1\r\n{input}").as_bytes());
        assert_eq!(redis.reply(), "+OK");
        let reply = redis.reply();
        assert!(reply.contains(error), "{input:.40}: {reply}");
        assert_eq!(redis.reply(), "");
    }
    other.expect("GET|before", "$1");
    other.expect("SETRANGE|before|400000000|x", "-ERR string exceeds");
    other.expect("LPUSH|list|1", "-ERR unknown command 'LPUSH'");
}

#[test]
fn announced_commands_take_bounded_memory() {
    let (cluster, mut other) = start("resp-memory", 1, &["--memory=256MiB"]);
    let announce = |_| {
        let mut redis = Redis::connect(cluster.redis_address(0));
        redis.send_bytes(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1000000\r\n");
        redis.send_bytes(&[b'v'; 60_000]);
        redis
    };
    let stalled = Vec::from_iter((0..400).map(announce));
    other.expect("SET|a|small", "+OK");
    drop(stalled);
    other.expect(&format!("SET|a|{}", "v".repeat(1_000_000)), "+OK");
    cluster.assert_peak_below(0, 256);
}

#[test]
fn a_script_beyond_a_limit_ends_and_has_no_effect() {
    let (_cluster, mut redis) = start("resp-scripts", 1, &[]);
    let long = "local s = ('a'):rep(2 ^ 22)";
    for body in [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "local t = {} for i = 1, 1e9 do t[i] = ('x'):rep(1000) .. i end",
        "return ('a'):rep(5000):find(('.-'):rep(20) .. 'b')",
        "for _ in ('a'):rep(5000):gmatch(('a*'):rep(20) .. 'b') do end",
        &format!("{long} return s:find(s:sub(2 ^ 21) .. 'b', 1, true)"),
        &format!("{long} return s:gsub('()', ('%1'):rep(2 ^ 20))"),
        &format!("{long} local t = {{}} for i = 1, 1e5 do t[i] = s end table.sort(t)"),
        &format!("{long} while true do local _ = s:upper() end"),
    ] {
        let reply = redis.call(&format!("EVAL|redis.call('set', 'a', 1) {body}|0"));
        assert!(reply.contains("had no effect"), "{body}: {reply}");
        redis.expect("EXISTS|a", ":0");
    }
    // No thread is left behind.
    redis.expect("EVAL|return ('a=1'):match('(%a)=(%d)')|0", "$a");
    for name in [
        "io",
        "require",
        "loadstring",
        "dofile",
        "debug",
        "os.execute",
    ] {
        redis.expect(&format!("EVAL|return {name}('a')|0"), "-ERR");
    }
}

#[test]
fn commands_that_return_no_values_work_on_large_ones() {
    let (_cluster, mut redis) = start("resp-large", 1, &[]);
    for key in ["a", "b", "c"] {
        redis.expect(&format!("SETRANGE|{key}|6000000|x"), ":6000001");
    }
    redis.expect("MGET|a|b|c", "-ERR");
    redis.expect("WATCH|a|b|c", "+OK");
    redis.expect("EXISTS|a|b|c", ":3");
    redis.expect(
        "EVAL|return redis.call('exists', 'a') + #redis.call('get', 'a')|0",
        ":6000002",
    );
    redis.expect("DEL|a|b|c", ":3");
}

#[test]
fn a_script_with_many_undeclared_keys_is_told_to_declare_them() {
    let (_cluster, mut redis) = start("resp-undeclared", 1, &["--limit=request_timeout_ms=1m"]);
    redis.expect(
        "EVAL|for i = 1, 500 do redis.call('set', i, 1) end|0",
        "$-1",
    );
    let sum = "EVAL|local n = 0 for i = 1, ARGV[1] do n = n + redis.call('get', i) end return n|0";
    redis.expect(&format!("{sum}|50"), ":50");
    assert!(
        redis
            .call(&format!("{sum}|500"))
            .contains("pass them in KEYS")
    );
    redis.expect("EVAL|return {map = {a = 1}}|0", "*\t$a\t:1\t;");
}
