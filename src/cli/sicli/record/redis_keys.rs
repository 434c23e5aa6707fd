//! The keys that a command of Redis may change, and their names in a history.

use bytes::Bytes;

/// Commands that change no key.
const HARMLESS: &str = "ACL ASKING AUTH BITCOUNT BITPOS CLIENT CLUSTER COMMAND CONFIG DBSIZE DISCARD DUMP ECHO EVAL_RO \
    EVALSHA_RO EXEC EXISTS EXPIRETIME FCALL_RO FUNCTION GET GETBIT GETRANGE HELLO HEXISTS HGET HGETALL HKEYS HLEN HMGET HSCAN \
    HVALS INFO KEYS LASTSAVE LATENCY LCS LINDEX LLEN LPOS LRANGE MEMORY MGET MONITOR MULTI OBJECT PEXPIRETIME PFCOUNT PING \
    PSUBSCRIBE PTTL PUBLISH PUBSUB PUNSUBSCRIBE QUIT RANDOMKEY READONLY READWRITE RESET ROLE SCAN SCARD SCRIPT SELECT \
    SISMEMBER SLOWLOG SMEMBERS SPUBLISH SSCAN SSUBSCRIBE STRLEN SUBSCRIBE SUBSTR SUNSUBSCRIBE TIME TOUCH TTL TYPE UNSUBSCRIBE \
    UNWATCH WAIT WAITAOF WATCH XLEN XRANGE XREAD XREVRANGE ZCARD ZCOUNT ZRANGE ZRANGEBYSCORE ZRANK ZREVRANGE ZSCAN ZSCORE";

/// Commands that change only the key in their first argument.
const OF_FIRST_KEY: &str = "APPEND BITFIELD DECR DECRBY EXPIRE EXPIREAT GETDEL GETEX GETSET HDEL HINCRBY HINCRBYFLOAT HMSET HSET \
    HSETNX INCR INCRBY INCRBYFLOAT LINSERT LPOP LPUSH LREM LSET LTRIM PERSIST PEXPIRE PEXPIREAT PFADD PSETEX RESTORE RPOP RPUSH \
    SADD SET SETBIT SETEX SETNX SETRANGE SPOP SREM XACK XADD XDEL XTRIM ZADD ZINCRBY ZPOPMAX ZPOPMIN ZREM ZREMRANGEBYRANK \
    ZREMRANGEBYSCORE";

/// Returns the keys of its database that a command may change; `None` if that may be any key of any database. A script is trusted to
/// declare its keys, if it declares any.
pub(super) fn changed_keys(name: &str, arguments: &[Bytes]) -> Option<Vec<Bytes>> {
    let is_among = |names: &str| names.split(' ').any(|known| known == name);
    let arguments_from = |first, count| arguments.iter().skip(first).take(count).cloned();
    Some(match name {
        "EVAL" | "SCRIPT" | "FUNCTION" if arguments.iter().any(selects_database) => return None,
        _ if is_among(HARMLESS) => Vec::new(),
        _ if is_among(OF_FIRST_KEY) => arguments_from(0, 1).collect(),
        "DEL" | "UNLINK" | "BLPOP" | "BRPOP" => arguments.to_vec(),
        "MSET" | "MSETNX" => arguments.iter().step_by(2).cloned().collect(),
        "RENAME" | "RENAMENX" | "RPOPLPUSH" | "BRPOPLPUSH" | "LMOVE" | "BLMOVE" | "SMOVE" => {
            arguments_from(0, 2).collect()
        }
        "EVAL" | "EVALSHA" | "FCALL" => {
            let count: usize = str::from_utf8(arguments.get(1)?).ok()?.parse().ok()?;
            (count > 0).then(|| arguments_from(2, count).collect())?
        }
        _ => return None,
    })
}

/// Returns true if a script has the name of the command SELECT in quotes.
fn selects_database(script: &Bytes) -> bool {
    let names = [b"'select'", b"\"select\""];
    (script.windows(8)).any(|part| names.iter().any(|name| part.eq_ignore_ascii_case(*name)))
}

/// Returns the name of a key of a database in the history: `[2] key`. Those of database 0 keep theirs, unless it could be mistaken.
pub(super) fn recorded_key(database: u64, key: &Bytes) -> Bytes {
    if database == 0 && !key.starts_with(b"[") {
        return key.clone();
    }
    [format!("[{database}] ").as_bytes(), key].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_changes_its_keys_or_may_change_any() {
        let changed = |line: &'static str| {
            let words = Vec::from_iter(line.split(' ').map(Bytes::from));
            let keys = changed_keys(line.split(' ').next().unwrap(), &words[1..]);
            keys.map(|keys| String::from_utf8(keys.join(&b' ')).unwrap())
        };
        for (line, keys) in [
            ("MGET a b", Some("")),
            ("SET a 1 EX 5", Some("a")),
            ("MSET a 1 b 2", Some("a b")),
            ("EVAL script 2 a b c", Some("a b")),
            ("EVAL script 0", None),
            ("EVAL redis.call('SELECT',1) 1 a", None),
            ("SCRIPT LOAD redis.call(\"select\",1)", None),
            ("SWAPDB 0 1", None),
            ("OF-A-MODULE a", None),
        ] {
            assert_eq!(changed(line).as_deref(), keys, "{line}");
        }
    }

    #[test]
    fn keys_of_different_databases_have_different_names() {
        let name = |database, key| recorded_key(database, &Bytes::from(key));
        assert_eq!([name(0, "k"), name(1, "k")], ["k", "[1] k"]);
        assert_eq!(name(0, "[1] k"), "[0] [1] k");
    }
}
