//! Authentication of clients.

use std::{ops::RangeInclusive, path::PathBuf};

use serde::{Deserialize, Serialize};

use super::{ConfigError, error::check_range, go_duration_ns};

/// The values of `auth.bcrypt_cost`. At the highest one a login takes about a minute.
pub const BCRYPT_COSTS: RangeInclusive<u32> = 4..=20;

/// The flag that sets the kind of tokens.
const TOKEN_REMEDY: &str =
    "use simple, or jwt,sign-method=METHOD,priv-key=FILE,pub-key=FILE,ttl=5m";

/// The names of the options of JSON web tokens.
const JWT_OPTIONS: [&str; 4] = ["sign-method", "priv-key", "pub-key", "ttl"];

/// The way in which clients authenticate, once there are users. The names and values are those of etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Auth {
    /// The kind of tokens that clients receive for their password: `simple`, or `jwt` with its options.
    pub token: String,
    /// The time in seconds after which a simple token expires if it is not used.
    pub token_ttl_s: u64,
    /// The effort to hash a password: each step doubles it.
    pub bcrypt_cost: u32,
}

/// The options of JSON web tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtOptions {
    /// The algorithm, for example `RS256`.
    pub method: String,
    /// The key that signs tokens, or the shared secret. Without it, others issue them.
    pub private_key: Option<PathBuf>,
    /// The key that verifies them.
    pub public_key: Option<PathBuf>,
    /// The time in seconds after which they expire.
    pub ttl_s: u64,
}

impl Default for Auth {
    fn default() -> Self {
        Auth {
            token: "simple".to_owned(),
            token_ttl_s: 300,
            bcrypt_cost: 10,
        }
    }
}

impl Auth {
    /// Validates the settings. Errors: the first invalid field.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.jwt()?;
        let ttls = 1..=31_536_000;
        check_range("auth.token_ttl_s", self.token_ttl_s, ttls, "seconds")?;
        // The range of the algorithm, up to what takes a minute.
        let costs = u64::from(*BCRYPT_COSTS.start())..=u64::from(*BCRYPT_COSTS.end());
        check_range("auth.bcrypt_cost", self.bcrypt_cost.into(), costs, "steps")
    }

    /// Returns the options of JSON web tokens; `None` for simple tokens.
    pub fn jwt(&self) -> Result<Option<JwtOptions>, ConfigError> {
        let invalid = |problem: &str| {
            let value = format!("{:?}", self.token);
            ConfigError::new("auth.token", value, problem, TOKEN_REMEDY)
        };
        if self.token_options().any(|option| !option.contains('=')) {
            return Err(invalid("has an option that is not NAME=VALUE"));
        }
        match self.token_kind() {
            "simple" => return Ok(None),
            "jwt" => {}
            _ => return Err(invalid("is not a kind of tokens")),
        }
        let mut options = JwtOptions {
            method: String::new(),
            private_key: None,
            public_key: None,
            ttl_s: 300,
        };
        for (name, value) in self.token_options().flat_map(|part| part.split_once('=')) {
            match name {
                _ if value.is_empty() => {}
                "sign-method" => options.method = value.to_owned(),
                "priv-key" => options.private_key = Some(value.into()),
                "pub-key" => options.public_key = Some(value.into()),
                "ttl" => {
                    let seconds = seconds(value).filter(|seconds| *seconds > 0);
                    options.ttl_s = seconds.ok_or_else(|| invalid("has an invalid ttl"))?;
                }
                _ => {}
            }
        }
        if options.method.is_empty() {
            return Err(invalid("has no sign-method"));
        }
        if options.private_key.is_none() && options.public_key.is_none() {
            return Err(invalid("has no key"));
        }
        Ok(Some(options))
    }

    /// Returns the names of the options in `token` that have no meaning. As in etcd, they are no error.
    #[doc(hidden)]
    pub fn ignored_token_options(&self) -> Vec<&str> {
        let options = self.token_options().flat_map(|part| part.split_once('='));
        let is_known = |name: &&str| self.token_kind() == "jwt" && JWT_OPTIONS.contains(name);
        let names = options.map(|(name, _)| name);
        names.filter(|name| !is_known(name)).collect()
    }

    fn token_kind(&self) -> &str {
        self.token.split(',').next().unwrap_or_default().trim()
    }

    fn token_options(&self) -> impl Iterator<Item = &str> {
        self.token.split(',').skip(1).map(str::trim)
    }
}

/// Parses a duration in Go's notation, and rounds it up to seconds.
fn seconds(text: &str) -> Option<u64> {
    Some(go_duration_ns(text)?.div_ceil(1_000_000_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_token(token: &str) -> Result<Option<JwtOptions>, ConfigError> {
        let auth = Auth {
            token: token.to_owned(),
            ..Auth::default()
        };
        auth.jwt()
    }

    #[test]
    fn the_options_of_tokens_are_those_of_etcd() {
        assert_eq!(of_token("simple"), Ok(None));
        let options = of_token("jwt,pub-key=a.pub,priv-key=a.key,sign-method=RS256,ttl=10m");
        let options = options.unwrap().unwrap();
        assert_eq!((&options.method[..], options.ttl_s), ("RS256", 600));
        assert_eq!(options.public_key, Some("a.pub".into()));
        for wrong in [
            "",
            "jwt",
            "jwt,sign-method=RS256",
            "jwt,priv-key=a,sign-method=RS256,ttl=soon",
            "jwt,priv-key=a,sign-method=RS256,x",
            "jwt,priv-key=,sign-method=RS256",
        ] {
            let error = of_token(wrong).unwrap_err().to_string();
            assert!(
                error.contains("auth.token") && error.contains("sign-method"),
                "{error}"
            );
        }
    }

    #[test]
    fn unknown_and_empty_options_are_ignored() {
        for (token, ignored) in [
            ("jwt,priv-key=a,pub-key=,ttl=,sign-method=RS256,x=1", "x"),
            ("simple,ttl=1m", "ttl"),
        ] {
            let auth = Auth {
                token: token.to_owned(),
                ..Auth::default()
            };
            assert_eq!(auth.ignored_token_options(), [ignored]);
            if let Some(options) = auth.jwt().unwrap() {
                assert_eq!((options.public_key, options.ttl_s), (None, 300));
            }
        }
    }

    #[test]
    fn durations_are_those_of_go() {
        for (text, expected) in [
            ("90s", 90),
            ("1h30m", 5_400),
            ("+1.1h", 3_960),
            (".5m", 30),
            ("2m0s", 120),
            ("1500ms", 2),
            ("1\u{b5}s", 1),
        ] {
            assert_eq!(seconds(text), Some(expected), "{text}");
        }
        for wrong in ["5", "s", ".s", "-5m", "1.2.3s", "1e3s"] {
            assert_eq!(seconds(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn the_effort_and_the_duration_have_limits() {
        Auth::default().check().unwrap();
        let auth = Auth {
            bcrypt_cost: 31,
            ..Auth::default()
        };
        let error = auth.check().unwrap_err().to_string();
        assert!(error.contains("auth.bcrypt_cost = 31"), "{error}");
    }
}
