//! Tests of the keys of JSON web tokens, in all forms that OpenSSL writes.

use std::process::Command;

use sisyphus::{
    config::Auth,
    env::Clock,
    machine::{AuthStore, AuthenticatedUser},
    service::auth::Tokens,
};

use crate::{api::node::TempDir, support::needs};

/// Creates files named after the method and the form. `x` is another key.
const CREATE_KEYS: &str = "set -e
openssl genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:2048 -out RS256.pkcs8
openssl rsa -in RS256.pkcs8 -traditional -out RS256.old
openssl rsa -in RS256.pkcs8 -RSAPublicKey_out -out RS256.oldpub
openssl ecparam -genkey -name prime256v1 -out ES256.old
openssl ecparam -genkey -name prime256v1 -out ES256.x
openssl ecparam -genkey -name secp384r1 -out ES384.old
openssl ec -in ES256.old -no_public -out ES256.bare
for m in ES256 ES384; do openssl pkey -in $m.old -out $m.pkcs8; done
openssl genpkey -algorithm ED25519 -out EdDSA.pkcs8
for m in RS256 ES256 ES384 EdDSA; do
  openssl pkey -in $m.pkcs8 -pubout -out $m.pub
  openssl req -new -x509 -key $m.pkcs8 -subj /CN=issuer -out $m.crt
done
echo secret > HS256.a; echo other > HS256.b; : > HS256.empty";

/// Returns the directory with the keys; `None` without OpenSSL 3.
fn keys() -> Option<TempDir> {
    let dir = TempDir::new();
    let mut shell = Command::new("sh");
    let output = shell.args(["-c", CREATE_KEYS]).current_dir(dir.path());
    if !output.output().unwrap().status.success() {
        needs::missing("openssl cannot create keys", "install OpenSSL 3");
        return None;
    }
    Some(dir)
}

/// Loads keys by the names of their files. An empty name is left out.
async fn load(dir: &TempDir, method: &str, private: &str, public: &str) -> Result<Tokens, String> {
    let mut token = format!("jwt,sign-method={method},ttl=1h30m,unknown=1");
    for (option, name) in [("priv-key", private), ("pub-key", public)] {
        if !name.is_empty() {
            token += &format!(",{option}={}", dir.path().join(name).display());
        }
    }
    let settings = Auth {
        token,
        ..Auth::default()
    };
    let loaded = Tokens::load(&settings, &Clock::system()).await;
    loaded.map_err(|error| error.to_string())
}

#[tokio::test]
async fn keys_have_the_forms_that_etcd_reads() {
    let Some(dir) = keys() else { return };
    let users = AuthStore::default();
    let user = AuthenticatedUser {
        name: "root".to_owned(),
        as_of: 3,
    };
    for (method, private, public) in [
        ("RS256", "RS256.pkcs8", "RS256.pub"),
        ("RS256", "RS256.old", "RS256.oldpub"),
        ("PS512", "RS256.old", "RS256.crt"),
        ("ES256", "ES256.pkcs8", "ES256.pub"),
        ("ES256", "ES256.old", "ES256.crt"),
        ("ES384", "ES384.old", "ES384.pub"),
        ("ES384", "ES384.pkcs8", "ES384.crt"),
        ("EdDSA", "EdDSA.pkcs8", "EdDSA.pub"),
        ("EdDSA", "EdDSA.pkcs8", "EdDSA.crt"),
        ("HS256", "HS256.a", "HS256.a"),
    ] {
        let issuer = load(&dir, method, private, "").await.unwrap();
        let token = issuer.issue(&users, &user).unwrap();
        for (private, public) in [(private, ""), (private, public), ("", public)] {
            let tokens = load(&dir, method, private, public).await.unwrap();
            let verified = tokens.verify(&users, token.as_bytes());
            assert_eq!(verified.as_deref(), Some(&user), "{private} {public}");
            assert_eq!(tokens.issue(&users, &user).is_ok(), !private.is_empty());
        }
    }
    for (method, private, public) in [
        ("HS256", "HS256.a", "HS256.b"),
        ("ES256", "ES256.bare", "ES256.pub"),
    ] {
        let tokens = load(&dir, method, private, public).await.unwrap();
        let token = tokens.issue(&users, &user).unwrap();
        assert!(
            tokens.verify(&users, token.as_bytes()).is_some(),
            "{method}"
        );
    }
}

#[tokio::test]
async fn keys_that_cannot_work_are_refused_at_the_start() {
    let Some(dir) = keys() else { return };
    for (method, private, public, reason) in [
        (
            "ES256",
            "ES256.x",
            "ES256.pub",
            "does not belong to pub-key",
        ),
        ("ES256", "ES384.old", "", "P-256"),
        ("ES384", "", "ES256.crt", "P-384"),
        ("RS256", "", "ES256.pub", "RSA"),
        ("RS256", "RS256.pub", "", "no private key"),
        ("ES512", "ES384.old", "", "use sign-method=ES256"),
        ("HS256", "HS256.empty", "", "empty"),
    ] {
        let error = load(&dir, method, private, public).await.err().unwrap();
        assert!(error.contains(reason), "{error}");
    }
}
