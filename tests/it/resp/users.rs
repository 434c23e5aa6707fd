//! Logins and permissions.

use super::{add_shop, client::Redis, sicli, start};

#[test]
fn a_user_reaches_only_the_keys_of_its_roles() {
    let (cluster, mut before) = start("resp-users", 1, &["--resp-allow-flush"]);
    before.expect("SET|secret|1", "+OK");
    add_shop(&cluster);
    let mut redis = Redis::connect(cluster.redis_address(0));
    for command in [
        "GET|secret",
        "SET|a|1",
        "PING",
        "INFO",
        "HELLO|3",
        "MULTI",
        "KEYS|*",
        "EVAL|return 1|0",
    ] {
        redis.expect(command, "-NOAUTH");
        before.expect(command, "-NOAUTH");
    }
    redis.expect("AUTH|shop|wrong", "-WRONGPASS");
    redis.expect("HELLO|3|AUTH|shop|password", "%\t$server");
    redis.expect("SET|shop:cart|1|EX|100", "+OK");
    for command in [
        "GET|secret",
        "EXISTS|absent",
        "SET|secret|2",
        "COPY|secret|shop:copy",
        "RENAME|shop:cart|secret",
        "WATCH|secret",
        "KEYS|*",
        "FLUSHDB",
        "EVAL|return redis.call('get', 'secret')|0",
    ] {
        redis.expect(command, "-NOPERM");
    }
    redis.expect("KEYS|shop:*", "*\t$shop:cart\t;");
    sicli(&cluster, "--user root:secret user delete shop");
    redis.expect("GET|shop:cart", "-NO");
    before.expect("AUTH|root|secret", "+OK");
    before.expect("MGET|secret|shop:cart", "*\t$1\t$1\t;");
}
