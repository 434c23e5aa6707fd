//! A permission or a limit of the server aborts a whole transaction or script, and slow work delays no other client.

use super::{
    add_shop,
    client::{Redis, eventually},
    connect, log_in, sicli, start,
};

/// Sends commands as a transaction, and returns the reply to its EXEC.
fn transaction(redis: &mut Redis, commands: &[impl AsRef<str>]) -> String {
    redis.expect("MULTI", "+OK");
    redis.send(commands);
    commands.iter().for_each(|_| drop(redis.reply()));
    redis.call("EXEC")
}

#[test]
fn a_refused_transfer_keeps_no_debit() {
    let (cluster, _) = start("resp-refused", 1, &["--bcrypt-cost=4"]);
    add_shop(&cluster);
    let mut redis = log_in(&cluster, "shop|password");
    let debit = "DECRBY|shop:balance|30";
    let long_key = format!("SET|shop:{}|1", "k".repeat(1 << 16));
    redis.expect("SET|shop:balance|100", "+OK");
    redis.expect("SETRANGE|shop:text|5000|x", ":5001");
    for splits in [false, true] {
        if splits {
            sicli(&cluster, "--user root:secret shard split 4 --confirm");
            redis.succeed("EXISTS|shop:a|shop:b|shop:c|shop:d");
        }
        for refused in [
            "INCRBY|bank:balance|30",
            "COPY|shop:balance|bank:balance",
            "MOVE|shop:balance|1",
            "SETRANGE|shop:a|400000000|x",
            "LCS|shop:text|shop:text",
            &long_key,
        ] {
            let reply = transaction(&mut redis, &[debit, refused]);
            assert!(reply.starts_with("-EXECABORT"), "{refused:.40}: {reply}");
            let words = refused.replace('|', "','");
            let script = format!(
                "EVAL|redis.call('decrby', KEYS[1], 30) pcall(redis.pcall, '{words}') return 1|1|shop:balance"
            );
            redis.expect(&script, "-");
            assert!(transaction(&mut redis, &[debit, &script]).starts_with("-EXECABORT"));
            redis.expect("GET|shop:balance", "$100");
        }
    }
    redis.expect("MULTI", "+OK");
    for declared in [
        "GET|bank:a",
        "MSET|shop:a|1|bank:a|1",
        "EVAL|return 1|1|bank:a",
    ] {
        redis.expect(declared, "-NOPERM");
    }
    redis.expect("EXEC", "-EXECABORT");
    // The error of a command is no refusal.
    let reply = transaction(&mut redis, &[debit, "INCR|shop:text"]);
    assert!(reply.starts_with("*\t:70\t-ERR value is not"), "{reply}");
}

#[test]
fn a_large_value_is_changed_many_times_in_one_unit() {
    let (_cluster, mut redis) = start("resp-rewrites", 1, &["--resp-timeout-ms=1m"]);
    redis.expect("SETBIT|seen|8388607|1", ":0");
    let commands = Vec::from_iter((0..100).map(|bit| format!("SETBIT|seen|{bit}|1")));
    assert!(transaction(&mut redis, &commands).starts_with('*'));
    let script = "EVAL|for n = 100, 199 do redis.call('setbit', KEYS[1], n, 1) end|1|seen";
    redis.expect(script, "$-1");
    redis.expect("BITCOUNT|seen", ":201");
}

#[test]
fn slow_scripts_delay_no_other_client_until_they_are_killed() {
    let arguments = ["--bcrypt-cost=4", "--resp-timeout-ms=10m"];
    let (cluster, _) = start("resp-kill", 1, &arguments);
    add_shop(&cluster);
    let mut shop = log_in(&cluster, "shop|password");
    let mut root = log_in(&cluster, "root|secret");
    root.expect("SETBIT|bits|8000000|1", ":0");
    let endless = "EVAL|redis.call('set', KEYS[1], 0) while true do redis.call('bitcount', KEYS[2]) end|2|shop:n|bits";
    let mut slow = [(); 8].map(|()| log_in(&cluster, "root|secret"));
    slow.iter_mut().for_each(|redis| redis.send(&[endless]));
    // Each has been run, and has then left its batch.
    eventually(|| Some(root.call("INFO|clients")).filter(|it| it.contains("slow_scripts:8")));

    shop.expect("INCR|shop:n", ":1");
    root.expect("EVAL|return redis.call('incr', KEYS[1])|1|shop:n", ":2");
    shop.expect("EVAL|for _ = 1, 1e6 do end return 3|0", ":3");
    shop.expect("SCRIPT|KILL", "-NOTBUSY");
    shop.expect("SCRIPT|FLUSH", "-NOPERM");

    root.expect("SCRIPT|KILL", "+OK");
    for redis in &mut slow {
        assert!(redis.reply().starts_with("-ERR Script killed"));
    }
    root.expect("SCRIPT|KILL", "-NOTBUSY");
    root.expect("SCRIPT|FLUSH", "+OK");
    shop.expect("GET|shop:n", "$2");
}

#[test]
fn work_ends_at_the_deadline_of_its_command() {
    let (_cluster, mut redis) = start("resp-late", 1, &["--resp-timeout-ms=500"]);
    redis.succeed("SETBIT|bits|60000000|1");
    let mut commands = vec!["BITCOUNT|bits"; 2_000];
    commands[0] = "SET|a|1";
    let script =
        "EVAL|redis.call('set', 'a', 1) while true do redis.call('bitcount', 'bits') end|0";
    for reply in [transaction(&mut redis, &commands), redis.call(script)] {
        assert!(reply.starts_with("-TRYAGAIN"), "{reply:.200}");
    }
    assert_eq!(redis.number("EXISTS|a"), 0);
    let chain = format!("SCRIPT|LOAD|return a{}", " or a".repeat(200_000));
    redis.expect(&chain, "-");
}

#[test]
fn a_pipeline_does_not_wait_again_behind_a_command_that_was_late() {
    let (_cluster, mut redis) = start("resp-late-pipeline", 1, &["--resp-timeout-ms=500"]);
    redis.succeed("SETBIT|bits|60000000|1");
    let endless = "EVAL|while true do redis.call('bitcount', 'bits') end|0";
    redis.send(&[endless, "SET|a|1"]);
    for _ in 0..2 {
        assert!(redis.reply().starts_with("-TRYAGAIN"));
    }
    assert_eq!(redis.number("EXISTS|a"), 0);
}

#[test]
fn readers_that_stall_take_bounded_memory_and_starve_nobody() {
    let (cluster, mut redis) = start("resp-stalled", 1, &["--memory=256MiB"]);
    for page in 0..15 {
        redis.succeed(&format!("SETRANGE|page:{page}|1000000|x"));
    }
    redis.succeed("SETRANGE|session|100000|x");
    redis.succeed("SETRANGE|small|4000|x");
    let pages = String::from_iter((0..15).map(|page| format!("|page:{page}")));
    let commands = [
        format!("MGET{pages}"),
        format!("MGET{}", "|small".repeat(20_000)),
    ];
    let mut stalled = Vec::from_iter((0..40).map(|_| connect(&cluster, 0)));
    for (reader, command) in stalled.iter_mut().zip(commands.iter().cycle()) {
        reader.send(&[command]);
    }
    redis.expect("SET|other|1", "+OK");
    assert!(redis.succeed("GET|session").ends_with('x'));
    assert!(redis.succeed(&commands[0]).ends_with("x\t;"));
    cluster.assert_peak_below(0, 256);
}
