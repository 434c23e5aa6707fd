//! Certificates that OpenSSL makes, and clients that present them.

use std::{
    io::{Read, Write},
    net::TcpStream,
    process::{Command, Stdio},
};

use super::{start, wait_until};
use crate::support::{Cluster, needs};

/// Functions for the scripts of the tests, and the files that most of them need: the authority `ca`, and `node` and
/// `user` of it. Each has the files `NAME.crt` and `NAME.key`.
const PRELUDE: &str = r#"set -e
openssl version | grep -q '^OpenSSL 3' || exit 99
# key NAME KIND
key() { case $2 in
  P-*) openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:$2 -out $1.key;;
  RSA-*) openssl genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:${2#RSA-} -out $1.key;;
  *) openssl genpkey -algorithm $2 -out $1.key;;
esac; }
# issue NAME ISSUER EXTENSIONS [OPTION...]. Without extensions, OpenSSL before 3.2 writes version 1.
issue() { name=$1 issuer=$2; printf "$3" >$1.ext; shift 3
  [ -e $name.key ] || key $name P-256
  [ ! -s $name.ext ] || set -- -extfile $name.ext "$@"
  if [ $issuer = $name ]; then set -- -key $name.key "$@"; else set -- -CA $issuer.crt -CAkey $issuer.key "$@"; fi
  openssl req -new -key $name.key -subj /CN=${CN:-$name} | openssl x509 -req "$@" -out $name.crt; }
AUTHORITY='basicConstraints=critical,CA:TRUE\n'
HOST='subjectAltName=IP:127.0.0.1\n'
issue ca ca $AUTHORITY; issue node ca $HOST; issue user ca extendedKeyUsage=clientAuth
"#;

/// The arguments of a node that serves clients with `node`, and requires certificates of `ca`.
pub const FOR_CLIENTS: &str = "--cert-file node.crt --key-file node.key --trusted-ca-file ca.crt";

/// Reserves a cluster, and runs a script in its directory. `None` without OpenSSL 3.
pub fn prepared(name: &str, size: usize, script: &str) -> Option<Cluster> {
    let cluster = Cluster::reserve(name, size);
    let output = shell(&cluster, &format!("{PRELUDE}{script}"))
        .output()
        .unwrap();
    if output.status.code() == Some(99) {
        needs::missing("openssl cannot create certificates", "install OpenSSL 3");
        return None;
    }
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Some(cluster)
}

fn shell(cluster: &Cluster, script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(cluster.dir());
    shell
}

/// Starts or restarts the first node, and waits until it accepts connections.
pub async fn serve(cluster: &mut Cluster, arguments: &str) {
    start(cluster, 0, arguments);
    wait_until("the port is open", || {
        assert!(cluster.is_alive(0), "{arguments}: {}", cluster.log(0));
        TcpStream::connect(cluster.address(0)).is_ok()
    })
    .await;
}

/// Returns the options of `s_client` that present a certificate, with the intermediate ones in its file.
pub fn presenting(name: &str) -> String {
    format!("-cert {name}.crt -cert_chain {name}.crt -key {name}.key -cipher ALL:@SECLEVEL=0")
}

/// Returns true if OpenSSL's client with these options gets any response to a request.
pub fn is_served(cluster: &Cluster, address: &str, options: &str) -> bool {
    response(cluster, address, options, b"GET /version HTTP/1.0\r\n\r\n").starts_with(b"HTTP/")
}

/// Returns all that OpenSSL's client with these options receives after a request.
pub fn response(cluster: &Cluster, address: &str, options: &str, request: &[u8]) -> Vec<u8> {
    let mut client = shell(
        cluster,
        &format!("exec openssl s_client -quiet -connect {address} {options}"),
    );
    let client = client
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let mut client = client.spawn().unwrap();
    // A refused client may have ended already.
    let _ = client.stdin.take().unwrap().write_all(request);
    let mut response = Vec::new();
    client
        .stdout
        .take()
        .unwrap()
        .read_to_end(&mut response)
        .unwrap();
    client.wait().unwrap();
    response
}

/// Asserts that the first node refuses a client at one of its addresses, and logs this reason.
pub async fn assert_refused(cluster: &Cluster, address: &str, options: &str, reason: &str) {
    let before = cluster.log(0).len();
    assert!(!is_served(cluster, address, options), "{options}");
    wait_until(&format!("{options}: {reason}"), || {
        cluster.log(0)[before..].contains(reason)
    })
    .await;
}

/// Runs `sicli` in the directory of the test. Returns its exit code and all its output.
pub fn sicli(cluster: &Cluster, arguments: &str) -> (i32, String) {
    let mut command = cluster.sicli();
    let output = command
        .args(arguments.split(' '))
        .current_dir(cluster.dir())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().unwrap(), text)
}
