//! Tests of keys that expire, of keys in files, and of keys on a terminal.

#![expect(clippy::disallowed_methods, reason = "a test waits for a lease")]

use std::time::Duration;

use serde_json::Value;

use crate::{
    sicli::{
        output,
        shell::{has_terminal, on_terminal},
        with_input,
    },
    support::Cluster,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_is_exported_and_imported_with_its_leases() {
    let cluster = Cluster::start("sicli-lines", 1);
    cluster.leader().await;
    let run =
        |line: &str, input: &[u8]| output(with_input(cluster.sicli().args(line.split(' ')), input));
    let lines =
        (0..300).map(|number| format!("{{\"key\":\"a/{number:03}\",\"value\":\"1.10\"}}\r\n"));
    assert_eq!(
        run("import", lines.collect::<String>().as_bytes()).1,
        "imported 300 keys\n"
    );
    let (code, _, warning) = run("import", b"\n");
    assert!(
        code == Some(0) && warning.contains("has no keys"),
        "{warning}"
    );
    run("put a/bytes", b"\xff\n");
    let (_, stored, _) = run("put a/leased v --ttl 10m", b"");
    assert!(stored.contains("for 600 seconds"), "{stored}");
    run("put other v", b"");
    let (_, file, _) = run("export a/", b"");
    let last: Value = serde_json::from_str(file.lines().last().unwrap()).unwrap();
    assert!(
        file.lines().count() == 302 && last["ttl"].as_u64() > Some(500),
        "{last}"
    );

    run("delete a/ --prefix", b"");
    run("put a/299 newer", b"");
    let broken = file.clone() + "{\"key\":\"a/z\"}\n";
    for (line, input, code, error) in [
        ("import", &file, 1, "a/299 exists"),
        ("import --overwrite", &broken, 2, "line 303"),
    ] {
        let refused = run(line, input.as_bytes());
        assert!(
            refused.0 == Some(code) && refused.2.contains(error),
            "{refused:?}"
        );
        assert_eq!(run("scan a/", b"").1, "a/299\tnewer\n");
    }
    assert_eq!(run("import --overwrite", file.as_bytes()).0, Some(0));
    let (_, again, _) = run("export a/", b"");
    assert!(
        again.lines().take(301).eq(file.lines().take(301)),
        "{again}"
    );
    assert!(again.contains("\"ttl\":"));

    run("put short v --ttl 1", b"");
    let began = std::time::Instant::now();
    while run("get short", b"").0 != Some(1) {
        assert!(began.elapsed() < crate::support::PATIENCE);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminal_gets_no_control_characters_and_help_of_its_width() {
    if !has_terminal() {
        return;
    }
    let cluster = Cluster::start("sicli-controls", 1);
    cluster.leader().await;
    let name = "a\x1b[2J\nb";
    for words in [&["put", name, name][..], &["role", "add", name]] {
        crate::robustness::run(cluster.sicli().args(words));
    }
    let shown = |words: &str| {
        let sicli = format!(
            "{} --endpoints {}",
            env!("CARGO_BIN_EXE_sicli"),
            cluster.address(0)
        );
        let script = format!("stty cols 60 rows 40; NO_COLOR=1 {sicli} {words}");
        output(on_terminal(&script, cluster.dir()).output().unwrap()).1
    };
    assert_eq!(shown("scan").trim(), "a\\x1b[2J\\nb\ta\\x1b[2J\\nb");
    assert_eq!(shown("role list").trim(), "a\\x1b[2J\\nb");
    let piped = output(
        cluster
            .sicli()
            .args(["scan", "--keys-only"])
            .output()
            .unwrap(),
    );
    assert_eq!(piped.1.trim(), name);

    let help = shown("put --help");
    assert!(help.contains("sicli put greeting hello"), "{help}");
    assert!(
        help.lines().all(|line| line.chars().count() <= 60),
        "{help}"
    );
}
