//! Scans that change their node, and keys that expire in great numbers.

use std::collections::BTreeSet;

use super::{
    client::{Redis, eventually},
    connect, sicli, start,
};

/// Returns the cursor and the keys of a page. The keys are alphanumeric.
pub fn scan_page(redis: &mut Redis, cursor: &str, options: &str) -> (String, Vec<String>) {
    let reply = redis.succeed(&format!("SCAN|{cursor}|{options}"));
    let words = reply.split(|it: char| !it.is_alphanumeric());
    let mut words = words.filter(|it| !it.is_empty()).map(str::to_owned);
    (words.next().unwrap(), words.collect())
}

/// Sets so many keys, and returns their names.
pub fn fill(redis: &mut Redis, count: usize) -> Vec<String> {
    let keys = Vec::from_iter((0..count).map(|number| format!("k{number:04}")));
    let set = |key| format!("SET|{key}|1");
    redis.send(&Vec::from_iter(keys.iter().map(set)));
    keys.iter().for_each(|_| assert_eq!(redis.reply(), "+OK"));
    keys
}

#[test]
fn a_scan_continues_on_any_node_while_its_keys_are_deleted() {
    let (mut cluster, mut redis) = start("resp-scan-nodes", 3, &["--resp-timeout-ms=30s"]);
    for compacts in [false, true] {
        let keys = fill(&mut redis, 200);
        let mut cursor = "0".to_owned();
        let mut found = Vec::new();
        for turn in 0.. {
            if turn == 4 && compacts {
                let status = sicli(&cluster, "--output=json put revision 1");
                let status: serde_json::Value = serde_json::from_str(&status).unwrap();
                sicli(&cluster, &format!("compact {}", status["revision"]));
            } else if turn == 4 {
                cluster.kill(1);
                cluster.restart(1);
            }
            let mut redis = connect(&cluster, turn % 3);
            let page;
            (cursor, page) = scan_page(&mut redis, &cursor, "MATCH|k*|COUNT|20");
            assert!(cursor.parse::<u64>().unwrap() < 1 << 53);
            if let Some(first) = page.first() {
                redis.succeed(&format!("DEL|{first}"));
            }
            found.extend(page);
            if cursor == "0" {
                break;
            }
        }
        if compacts {
            found = Vec::from_iter(BTreeSet::from_iter(found));
        }
        assert_eq!(found, keys);
    }
}

#[test]
fn no_command_sees_a_key_when_thousands_expire_at_once() {
    let (cluster, mut redis) = start("resp-overdue", 1, &["--resp-timeout-ms=1m"]);
    let last = String::from_iter((2_700..3_000).map(|number| format!("|k{number}")));
    for (round, (probe, expected)) in [
        (format!("EXISTS{last}"), ":0"),
        ("KEYS|k29*".to_owned(), "*\t\t;"),
        ("DBSIZE".to_owned(), ":0"),
        ("RANDOMKEY".to_owned(), "$-1"),
        (format!("EVAL|for _, key in ipairs(KEYS) do if redis.call('persist', key) == 1 then return 1 end end|300{last}"), "$-1"),
    ]
    .iter()
    .enumerate()
    {
        if round == 3 {
            sicli(&cluster, "shard split 4 --confirm");
            redis.succeed("DBSIZE");
        }
        // One revision gives them all the same deadline.
        let script = "for n = 0, 2999 do redis.call('set', ('k%04d'):format(n), 1, 'px', 50) end";
        redis.succeed(&format!("EVAL|{script}|0"));
        eventually(|| Some(redis.call("EXISTS|k0000")).filter(|it| it == ":0"));
        redis.expect(probe, expected);
    }
}

#[test]
fn long_listings_that_arrive_together_take_turns_and_are_complete() {
    let (cluster, mut redis) = start("resp-keys-together", 1, &["--resp-timeout-ms=1m"]);
    let keys = fill(&mut redis, 3_000);
    let mut clients = Vec::from_iter((0..20).map(|_| connect(&cluster, 0)));
    for client in &mut clients {
        client.send(&["KEYS|*".to_owned()]);
    }
    for client in &mut clients {
        assert_eq!(client.reply().matches('k').count(), keys.len());
    }
}
