//! Tests of the keys of JSON web tokens, in all forms that OpenSSL writes.

#![expect(clippy::disallowed_methods, reason = "OpenSSL reads and writes files")]

use std::{fs, process::Command};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use der::{Decode, asn1::UintRef};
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
openssl ec -in ES256.old -param_enc explicit -out ES256.explicit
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
        ("ES256", "ES256.explicit", "ES256.pub"),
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

/// Returns the signature of a text by OpenSSL, in the form that tokens have.
fn sign_with_openssl(dir: &TempDir, method: &str, text: &str) -> Vec<u8> {
    let (family, bits) = method.split_at(2);
    let pss = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest";
    let arguments = match family {
        "HS" => format!("dgst -sha{bits} -binary -hmac secret\n text"),
        "RS" => format!("dgst -sha{bits} -sign RS256.pkcs8 text"),
        "PS" => format!("dgst -sha{bits} -sign RS256.pkcs8 {pss} text"),
        "ES" => format!("dgst -sha{bits} -sign {method}.pkcs8 text"),
        _ => "pkeyutl -sign -inkey EdDSA.pkcs8 -rawin -in text".to_owned(),
    };
    fs::write(dir.path().join("text"), text).unwrap();
    let mut openssl = Command::new("openssl");
    openssl.args(arguments.split(' ')).current_dir(dir.path());
    let signature = openssl.output().unwrap().stdout;
    if family != "ES" {
        return signature;
    }
    // A token has the two numbers of ECDSA side by side, in the size of the curve.
    let size = bits.parse::<usize>().unwrap() / 8;
    let mut joined = Vec::new();
    for number in Vec::<UintRef<'_>>::from_der(&signature).unwrap() {
        joined.extend(vec![0; size - number.as_bytes().len()]);
        joined.extend(number.as_bytes());
    }
    joined
}

#[tokio::test]
async fn every_method_signs_and_verifies_as_openssl_does() {
    let Some(dir) = keys() else { return };
    let users = AuthStore::default();
    for (methods, key) in [
        ("HS256 HS384 HS512", "HS256.a"),
        ("RS256 RS384 RS512 PS256 PS384 PS512", "RS256.pkcs8"),
        ("ES256", "ES256.pkcs8"),
        ("ES384", "ES384.pkcs8"),
        ("EdDSA", "EdDSA.pkcs8"),
    ] {
        for method in methods.split(' ') {
            let tokens = load(&dir, method, key, "").await.unwrap();
            let header = BASE64_URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":"{method}"}}"#));
            let claims = BASE64_URL_SAFE_NO_PAD.encode(r#"{"username":"ann","revision":3}"#);
            let signed = format!("{header}.{claims}");
            let verify = |signature: &[u8]| {
                let token = format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature));
                tokens.verify(&users, token.as_bytes())
            };
            let user = verify(&sign_with_openssl(&dir, method, &signed)).expect(method);
            let of_other_text = sign_with_openssl(&dir, method, "other");
            assert_eq!(verify(&of_other_text), None, "{method}");
            let own = tokens.issue(&users, &user).unwrap();
            assert_eq!(
                tokens.verify(&users, own.as_bytes()),
                Some(user),
                "{method}"
            );
        }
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
