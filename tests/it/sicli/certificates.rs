//! Tests of the files for TLS: their encodings, and the flags that their errors name.

#![expect(clippy::disallowed_methods, reason = "tests write files")]

use std::{fs, process::Command};

use crate::{
    sicli::output,
    support::{Cluster, TempDir},
};

fn sicli_in(dir: &TempDir, line: &str) -> (Option<i32>, String) {
    let mut sicli = Command::new(env!("CARGO_BIN_EXE_sicli"));
    let ended = sicli.args(line.split(' ')).current_dir(dir.path()).output();
    let (code, _, error) = output(ended.unwrap());
    (code, error)
}

#[test]
fn the_key_of_a_trial_ca_may_have_a_byte_order_mark() {
    let dir = TempDir::new();
    assert_eq!(sicli_in(&dir, "cert ."), (Some(0), String::new()));
    let file = dir.path().join("ca-key.pem");
    let text = format!("\u{feff}{}", fs::read_to_string(&file).unwrap());
    let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.into_bytes(), utf16] {
        fs::write(&file, bytes).unwrap();
        assert_eq!(sicli_in(&dir, "cert ."), (Some(0), String::new()));
    }
}

#[test]
fn an_unusable_file_is_named_with_its_flag() {
    let (dir, cluster) = (TempDir::new(), Cluster::reserve("sicli-files", 1));
    let address = cluster.address(0);
    sicli_in(&dir, "cert .");
    let export = format!("export --to {address} --to-cacert none.pem");
    for (line, expected) in [
        ("--cacert none.pem scan", "--cacert none.pem cannot be used"),
        ("--cert client.pem --key ca.pem scan", "--key ca.pem cannot"),
        (
            "--cert client.pem --key server-key.pem scan",
            "--cert client.pem cannot be used: it does not match the private key",
        ),
        (&export, "--to-cacert none.pem cannot be used"),
    ] {
        let (code, error) = sicli_in(&dir, &format!("--endpoints {address} {line}"));
        assert_eq!(code, Some(2), "{error}");
        assert!(error.contains(expected), "{error}");
    }
}
