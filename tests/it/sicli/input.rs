//! Tests of input as people type and save it.

use crate::{
    sicli::{output, with_input},
    support::Cluster,
};

/// Returns a script as the editors and shells of several systems save it.
fn encodings(text: &str) -> [Vec<u8>; 4] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    [
        text.into(),
        text.replace('\n', "\r").into(),
        windows.into(),
        utf16,
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_mean_what_they_say_in_every_encoding() {
    let cluster = Cluster::start("sicli-scripts", 1);
    cluster.leader().await;
    let run = |command, script: &[u8]| output(with_input(cluster.sicli().arg(command), script));
    for script in encodings("put f(x) 1\nput empty\nput p \"C:\\data\"\nput q 'C:\\grüße'\nget q\n")
    {
        let (code, out, error) = run("repl", &script);
        assert_eq!(
            (code, out.lines().last()),
            (Some(2), Some("C:\\grüße")),
            "{error}"
        );
        let errors = [
            "line 2: error: the value is missing",
            "line 3: error: invalid escape \\d",
        ];
        assert!(errors.iter().all(|text| error.contains(text)), "{error}");
    }
    let txn = "value(\"f(x)\") = \"1\"\n\nput t \"a\\nb\\x41\" --lease=0\nget r u\nget \"\" --prefix --count-only\ndel none --prev-kv\n\n";
    for script in encodings(txn) {
        let (code, out, error) = run("txn", &script);
        assert_eq!(
            (code, &out[..]),
            (Some(0), "succeeded\nstored\nt\ta\nbA\n3\ndeleted 0\n"),
            "{error}"
        );
    }
    for command in ["repl", "txn"] {
        let (code, _, error) = run(command, b"\nput latin gr\xfc\xdfe\n");
        assert!(
            code == Some(2) && error.contains("line 2 is not UTF-8"),
            "{error}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_read_at_a_revision_and_by_prefix_and_deleted_by_prefix() {
    let cluster = Cluster::start("sicli-prefixes", 1);
    cluster.leader().await;
    let run = |line: &str| {
        let (code, out, _) = output(cluster.sicli().args(line.split(' ')).output().unwrap());
        (code.unwrap(), out)
    };
    for line in [
        "put a/1 old",
        "put a/1 new",
        "put a/2 two",
        "put b --timeout 1h30m other",
    ] {
        assert_eq!(run(line).0, 0, "{line}");
    }
    for (line, code, out) in [
        ("get a/1 --revision 2", 0, "old"),
        ("get a/2 --rev 2", 1, ""),
        ("get a/1 --revision 99", 2, ""),
        ("get a/ --prefix", 0, "a/1\tnew\na/2\ttwo\n"),
        ("del  --prefix", 2, ""),
        ("del a/ --prefix", 0, "deleted 2 at revision 6\n"),
        ("delete a/ --prefix", 1, ""),
        ("get a/ --prefix", 1, ""),
        ("get a/ --prefix --revision 3", 0, "a/1\tnew\n"),
        ("scan --revision 2", 0, "a/1\told\n"),
        ("scan", 0, "b\tother\n"),
    ] {
        assert_eq!(run(line), (code, out.to_owned()), "{line}");
    }
}
