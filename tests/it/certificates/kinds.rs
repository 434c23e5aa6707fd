//! The kinds of certificates and keys that are accepted, and those that are not.

use super::{
    assert_invalid,
    openssl::{
        FOR_CLIENTS, assert_refused, is_served, prepared, presenting, response, serve, sicli,
    },
    start, write_through_all,
};
use crate::support::Cluster;

/// Creates certificates for servers and clients that etcd accepts. `all.crt` has their authorities.
const ACCEPTED: &str = r#"
for kind in P-384 P-521 RSA-2048 RSA-3072 ED25519; do key $kind $kind; issue $kind ca $HOST; done
issue sha512 ca $HOST -sha512
for kind in P-384 P-521; do
  cp $kind.key ca-$kind.key; issue ca-$kind ca-$kind $AUTHORITY
  for digest in sha256 sha384 sha512; do issue $kind-$digest ca-$kind $HOST -$digest; done
done
cp RSA-2048.key ca-v1.key; issue ca-v1 ca-v1 ''; issue of-v1 ca-v1 $HOST
issue pss ca-v1 $HOST -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest
issue self self $HOST -sha1; issue self-ca self-ca $HOST$AUTHORITY; issue leaf-ca ca $HOST$AUTHORITY
issue stranger stranger $AUTHORITY; issue pinned stranger $HOST
issue any ca ${HOST}extendedKeyUsage=anyExtendedKeyUsage
issue policy ca ${HOST}certificatePolicies=critical,1.2.3.4
issue middle ca $AUTHORITY; issue chained middle $HOST; cat ca.crt middle.crt >>chained.crt
openssl ecparam -name secp521r1 -genkey -out sec1.key; issue sec1 ca $HOST
openssl ec -in P-384.key -no_public -out bare.key; issue bare ca $HOST
openssl rsa -in RSA-2048.key -traditional -out pkcs1.key; issue pkcs1 ca $HOST
cp pkcs1.crt label.crt; sed 's/RSA PRIVATE/PRIVATE/' pkcs1.key >label.key
cp ca.key expired-ca.key; CN=ca issue expired-ca expired-ca $AUTHORITY -days -1
cat expired-ca.crt ca.crt ca-*.crt self.crt self-ca.crt pinned.crt >all.crt
issue v1 ca ''; key v1-large P-521; issue v1-large middle ''; cat middle.crt >>v1-large.crt"#;

const KINDS: &str = "P-384 P-521 RSA-2048 RSA-3072 ED25519 sha512 P-384-sha512 P-521-sha256 P-521-sha384 \
    P-521-sha512 of-v1 pss self self-ca leaf-ca pinned any policy chained sec1 bare pkcs1 label";

/// Creates certificates that etcd refuses. `all.crt` has the trusted ones.
const REFUSED: &str = r#"
issue expired ca $HOST -days -1; issue expired-v1 ca '' -days -1
issue expired-self expired-self $HOST$AUTHORITY -days -1
issue stranger stranger $AUTHORITY; issue foreign stranger $HOST; issue foreign-v1 stranger ''
CN=ca issue namesake namesake $AUTHORITY; issue of-namesake namesake ''
issue self self $HOST$AUTHORITY; CN=self issue other-self other-self $HOST$AUTHORITY
issue mail ca ${HOST}extendedKeyUsage=emailProtection
issue mail-self mail-self ${HOST}extendedKeyUsage=emailProtection
below() { issue of-$1 $1 $HOST; cat $1.crt >>of-$1.crt; }
below node; issue v1 ca ''; below v1
issue no-signer ca ${AUTHORITY}keyUsage=digitalSignature; below no-signer
issue old-middle ca $AUTHORITY -days -1; below old-middle
issue pinned pinned $HOST; below pinned
issue old-root old-root $AUTHORITY -days -1; below old-root
issue mail-root mail-root ${AUTHORITY}extendedKeyUsage=emailProtection; below mail-root
issue short short basicConstraints=CA:TRUE,pathlen:0; issue deep short $AUTHORITY; below deep
issue fenced fenced ${AUTHORITY}'nameConstraints=permitted;IP:10.0.0.0/255.0.0.0'; below fenced
issue sha1 ca $HOST -sha1
CRITICAL=1.2.3.4=critical,DER:05:00; issue critical ca $HOST$CRITICAL; issue critical-self critical-self $HOST$CRITICAL
issue critical-root critical-root $AUTHORITY$CRITICAL; below critical-root
cat critical-self.crt critical-root.crt ca.crt expired-self.crt self.crt mail-self.crt pinned.crt old-root.crt mail-root.crt short.crt fenced.crt >all.crt"#;

const REASONS: [(&str, &str); 19] = [
    ("expired", "has expired"),
    ("expired-v1", "has expired"),
    ("expired-self", "has expired"),
    ("foreign", "not in trusted_ca_file"),
    ("foreign-v1", "not in trusted_ca_file"),
    ("of-namesake", "not in trusted_ca_file"),
    ("other-self", "not in trusted_ca_file"),
    ("mail", "not for this use"),
    ("mail-self", "not for this use"),
    ("of-node", "not a CA"),
    ("of-v1", "not a CA"),
    ("of-no-signer", "not a CA"),
    ("of-pinned", "not a CA"),
    ("of-old-middle", "intermediate CA that has expired"),
    ("of-old-root", "a CA that has expired"),
    ("of-mail-root", "excludes this use"),
    ("of-deep", "more intermediate CAs"),
    ("of-fenced", "NameConstraintViolation"),
    ("sha1", "sign it with SHA-256"),
];

fn with(name: &str) -> String {
    format!("--cert-file {name}.crt --key-file {name}.key --trusted-ca-file all.crt")
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_and_clients_use_the_certificates_that_etcd_accepts() {
    let Some(mut cluster) = prepared("kinds-accepted", 1, ACCEPTED) else {
        return;
    };
    for name in KINDS.split(' ').chain(["v1", "v1-large"]) {
        // A certificate of version 1 names no host.
        let server = if name.starts_with("v1") { "node" } else { name };
        serve(&mut cluster, &with(server)).await;
        for version in ["-tls1_2", "-tls1_3"] {
            let options = format!("{} {version}", presenting(name));
            assert!(
                is_served(&cluster, cluster.address(0), &options),
                "{options}"
            );
        }
        let put = format!("--cacert all.crt --cert {name}.crt --key {name}.key put a 1");
        let (code, text) = sicli(&cluster, &put);
        assert_eq!(code, 0, "{name}: {text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_use_the_certificates_that_etcd_accepts() {
    let Some(mut cluster) = prepared("kinds-members", 3, ACCEPTED) else {
        return;
    };
    for (at, name) in ["self-ca", "P-521", "chained"].into_iter().enumerate() {
        start(&mut cluster, at, &with(name).replace("--", "--peer-"));
    }
    write_through_all(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_certificates_that_etcd_refuses_are_refused_with_the_reason() {
    let Some(mut cluster) = prepared("kinds-refused", 1, REFUSED) else {
        return;
    };
    for (name, reason) in REASONS {
        serve(&mut cluster, &with(name)).await;
        assert!(is_served(&cluster, cluster.address(0), &presenting("user")));
        assert_refused(&cluster, cluster.address(0), &presenting(name), reason).await;
        let (_, text) = sicli(
            &cluster,
            "--cacert all.crt --cert user.crt --key user.key doctor",
        );
        let reason = reason.replace("trusted_ca_file", "the file of --cacert");
        assert!(text.contains(&reason), "{name}: {text}");
    }
    for (name, reason) in [
        ("critical", "unknown critical extension"),
        ("critical-self", "unknown critical extension"),
        ("of-critical-root", "unknown critical extension"),
    ] {
        assert_refused(&cluster, cluster.address(0), &presenting(name), reason).await;
    }
    let other_key = "--cert-file v1.crt --key-file node.key";
    assert_invalid(&mut cluster, other_key, "KeyMismatch").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_signature_covers_the_parts_that_webpki_does_not_get() {
    let script = r#"issue policy ca certificatePolicies=1.2.3.4
openssl x509 -in policy.crt -outform der -out policy.der"#;
    let Some(mut cluster) = prepared("kinds-changed", 1, script) else {
        return;
    };
    let mut der = std::fs::read(cluster.dir().join("policy.der")).unwrap();
    let policy = der.windows(5).position(|bytes| bytes == [6, 3, 42, 3, 4]);
    der[policy.unwrap() + 4] = 5;
    std::fs::write(cluster.dir().join("changed.der"), der).unwrap();
    serve(&mut cluster, FOR_CLIENTS).await;
    let address = cluster.address(0);
    assert!(is_served(
        &cluster,
        address,
        "-cert policy.der -key policy.key"
    ));
    assert_refused(
        &cluster,
        address,
        "-cert changed.der -key policy.key",
        "not in trusted_ca_file",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_that_expires_soon_is_a_finding_until_it_is_renewed() {
    let script = "cp node.crt renewed.crt; issue node ca $HOST -days 1";
    let Some(mut cluster) = prepared("expiring", 1, script).map(Cluster::never_slow) else {
        return;
    };
    let (code, text) = sicli(&cluster, "doctor --certificates node.crt");
    assert!(code == 1 && text.contains("expires within 24 h"), "{text}");
    serve(&mut cluster, FOR_CLIENTS).await;
    let health = "--cacert ca.crt --cert user.crt --key user.key cluster health";
    let (code, text) = sicli(&cluster, health);
    assert!(code == 1 && text.contains("node.crt expires"), "{text}");
    let dir = cluster.dir();
    std::fs::rename(dir.join("renewed.crt"), dir.join("node.crt")).unwrap();
    let began = std::time::Instant::now();
    while sicli(&cluster, health).0 != 0 {
        assert!(began.elapsed() < crate::support::PATIENCE);
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_doctor_names_unsupported_kinds() {
    let script = r#"for kind in RSA-1024 RSA-2560 P-224 P-521; do key $kind $kind; issue $kind ca $HOST; done
issue sha1 ca $HOST -sha1; openssl pkey -in node.key -aes128 -passout pass:word -out encrypted.key"#;
    let Some(mut cluster) = prepared("kinds-doctor", 1, script) else {
        return;
    };
    let (code, text) = sicli(&cluster, "doctor --certificates ca.crt P-521.crt P-521.key");
    assert!(code == 0 && text.contains("CN=P-521"), "{text}");
    for (file, kind) in [
        ("RSA-1024.crt", "RSA with 1024 bits"),
        ("RSA-2560.key", "use RSA with 2048, 3072 or 4096 bits"),
        ("P-224.crt", "ECDSA on P-224"),
        ("sha1.crt", "ECDSA and SHA-1"),
        ("encrypted.key", "is encrypted"),
        ("ca.ext", "no certificate and no private key"),
    ] {
        let (code, text) = sicli(&cluster, &format!("doctor --certificates {file}"));
        assert!(code == 1 && text.contains(kind), "{file}: {text}");
    }
    let odd = "--cert-file RSA-2560.crt --key-file RSA-2560.key";
    assert_invalid(&mut cluster, odd, "RSA with 2560 bits").await;
    serve(&mut cluster, FOR_CLIENTS).await;
    let (_, text) = sicli(
        &cluster,
        "--cacert ca.crt --cert user.crt --key user.key doctor",
    );
    assert!(text.contains("CN=node"), "{text}");
    assert!(!cluster.log(0).contains("handshake refused"));
    assert_refused(
        &cluster,
        cluster.address(0),
        &presenting("RSA-1024"),
        "RSA with 1024 bits",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_clients_need_the_same_certificates() {
    let Some(cluster) = prepared("certificates-redis", 1, "issue stranger stranger $HOST") else {
        return;
    };
    let mut cluster = cluster.serving_redis();
    serve(&mut cluster, FOR_CLIENTS).await;
    let ask = |options: &str| {
        response(
            &cluster,
            cluster.redis_address(0),
            options,
            b"SET a 1\r\nQUIT\r\n",
        )
    };
    super::wait_until("a write", || ask(&presenting("user")) == b"+OK\r\n+OK\r\n").await;
    assert_eq!(ask(&presenting("stranger")), b"");
    assert_eq!(ask(""), b"");
}
