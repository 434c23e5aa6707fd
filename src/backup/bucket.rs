//! A bucket of an object store, and its settings in the environment.
//!
//! The settings are read at the first request, and again after they were refused. So a wrong one is a failure of that backup,
//! and does not keep a server from starting.

use std::{collections::BTreeMap, env, ffi::OsString, sync::Arc, time::Duration};

use object_store::{
    BackoffConfig, ClientConfigKey, ClientOptions, ObjectStore, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey},
};
use parking_lot::Mutex;

use super::{
    BackupError,
    contain::blocking,
    https::{HttpsConnector, trusting},
};

/// The time for which a request is repeated while the store is overloaded or restarts.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);

/// The shortest and the longest pause between two attempts.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The number of repetitions, which is so high that time ends them.
const RETRIES_MAX: usize = (RETRY_TIMEOUT.as_millis() / PAUSE_MIN.as_millis()) as usize;

// A minute of overload is outlasted with a wide margin.
const _: () = assert!(RETRY_TIMEOUT.as_secs() >= 2 * 60);

/// The default time for a request with its response. The largest object has 16 MiB.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The default time to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A bucket that may not have been used yet.
#[derive(Debug)]
pub(super) struct S3Bucket {
    name: String,
    client: Mutex<Option<Arc<dyn ObjectStore>>>,
}

/// The variables of the environment.
pub(super) struct Variables(BTreeMap<OsString, OsString>);

impl S3Bucket {
    /// Errors: no bucket can have this name.
    pub fn new(name: &str) -> Result<S3Bucket, String> {
        // Ceph writes a tenant and a colon before the name.
        let is_valid = |c: char| c.is_ascii_alphanumeric() || ".-_:".contains(c);
        if name.is_empty() || !name.chars().all(is_valid) {
            return Err(format!("{name:?} is not the name of a bucket"));
        }
        Ok(S3Bucket {
            name: name.to_owned(),
            client: Mutex::default(),
        })
    }

    /// Creates a bucket in any object store.
    #[cfg(test)]
    pub fn with_client(client: Arc<dyn ObjectStore>) -> S3Bucket {
        S3Bucket {
            name: String::new(),
            client: Mutex::new(Some(client)),
        }
    }

    /// Returns the client. `place` is for messages. Errors: a variable cannot be used.
    pub async fn client(&self, place: &str) -> Result<Arc<dyn ObjectStore>, BackupError> {
        if let Some(client) = self.client.lock().clone() {
            return Ok(client);
        }
        let name = self.name.clone();
        // It reads certificates from files.
        let built = blocking(move || build(&name, &Variables(env::vars_os().collect()))).await?;
        let client = built.map_err(|what| BackupError::setting(place, what))?;
        *self.client.lock() = Some(client.clone());
        Ok(client)
    }
}

impl Variables {
    /// Returns a value without the white space around it, which files and Secrets often add. `None` if it is empty.
    pub fn get(&self, name: &str) -> Result<Option<&str>, String> {
        let Some(value) = self.0.get(&OsString::from(name)) else {
            return Ok(None);
        };
        let value = value.to_str();
        let value = value.ok_or_else(|| format!("{name} is not UTF-8: correct it"))?;
        Ok(Some(value.trim()).filter(|value| !value.is_empty()))
    }

    /// Returns the proxy for a scheme and its exceptions, if the client would overlook it because of white space.
    fn padded_proxy(&self, scheme: &str) -> Option<(&str, &str)> {
        let either = |name: &str| {
            let names = [name.to_ascii_uppercase(), name.to_owned()];
            let mut values = names.iter().map(|name| self.0.get(&OsString::from(name)));
            values.find_map(|value| value?.to_str())
        };
        let proxy = either(&format!("{scheme}_proxy")).or_else(|| either("all_proxy"))?;
        let is_padded = proxy != proxy.trim() && !proxy.trim().is_empty();
        is_padded.then(|| (proxy.trim(), either("no_proxy").unwrap_or_default().trim()))
    }
}

fn build(bucket: &str, variables: &Variables) -> Result<Arc<dyn ObjectStore>, String> {
    let retry = RetryConfig {
        backoff: BackoffConfig {
            init_backoff: PAUSE_MIN,
            max_backoff: PAUSE_MAX,
            base: 2.0,
        },
        max_retries: RETRIES_MAX,
        retry_timeout: RETRY_TIMEOUT,
    };
    let builder = configured(variables)?
        .with_bucket_name(bucket)
        .with_retry(retry)
        .with_http_connector(HttpsConnector);
    match builder.build() {
        Ok(client) => Ok(Arc::new(client)),
        Err(error) => Err(format!(
            "{error}: correct the AWS_* variables, or those of the proxy"
        )),
    }
}

/// Returns a builder with the settings in the variables. Errors: the one that cannot be used, without its value.
fn configured(variables: &Variables) -> Result<AmazonS3Builder, String> {
    let options = ClientOptions::new()
        .with_allow_http(true)
        .with_timeout(REQUEST_TIMEOUT)
        .with_connect_timeout(CONNECT_TIMEOUT);
    // Files are deleted one at a time, and some stores, such as Google's, lack the call for many.
    let mut builder = AmazonS3Builder::new()
        .with_disable_bulk_delete(true)
        .with_client_options(trusting(options, variables)?);
    let names = variables.0.keys().filter_map(|name| name.to_str());
    for name in names.filter(|name| name.starts_with("AWS_")) {
        if let Ok(key) = name.to_ascii_lowercase().parse()
            && let Some(value) = variables.get(name)?
        {
            let value = checked(key, value).map_err(|rule| format!("{name} {rule}"))?;
            builder = builder.with_config(key, value);
        }
    }
    let endpoint = builder.get_config_value(&AmazonS3ConfigKey::S3Endpoint);
    let endpoint = endpoint.or(builder.get_config_value(&AmazonS3ConfigKey::Endpoint));
    let is_plain = endpoint.is_some_and(|endpoint| endpoint.starts_with("http:"));
    if variables.get("AWS_PROXY_URL")?.is_none()
        && let Some((proxy, excludes)) =
            variables.padded_proxy(if is_plain { "http" } else { "https" })
    {
        builder = builder.with_proxy_url(proxy).with_proxy_excludes(excludes);
    }
    Ok(builder)
}

/// Returns a value as `object_store` needs it, which panics on some others. Errors: the violated rule and the remedy.
fn checked(key: AmazonS3ConfigKey, value: &str) -> Result<String, &'static str> {
    use AmazonS3ConfigKey::*;
    use ClientConfigKey::{ConnectTimeout, ProxyCaCertificate, ReadTimeout, Timeout};
    let (is_valid, rule) = match key {
        Client(ProxyCaCertificate) => (true, ""),
        // Amazon's own programs count in seconds.
        Client(Timeout | ConnectTimeout | ReadTimeout) if value.parse::<u32>().is_ok() => {
            return checked(key, &format!("{value}s"));
        }
        Client(Timeout | ConnectTimeout | ReadTimeout) => (
            humantime::parse_duration(value).is_ok_and(|time| !time.is_zero()),
            "is not a time above zero: write it like 30s",
        ),
        Endpoint | S3Endpoint | StsEndpoint | MetadataEndpoint | ContainerCredentialsFullUri => (
            is_url(value),
            "is not a URL: write it like https://HOST or http://HOST:PORT",
        ),
        Region | DefaultRegion => (
            value
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)),
            "is not the name of a region: write it like eu-central-1",
        ),
        _ => (
            !value.contains(char::is_control),
            "contains a line end or another control character: remove it",
        ),
    };
    is_valid.then(|| value.to_owned()).ok_or(rule)
}

/// Returns true if both parsers that a request passes accept a text as the address of a server.
fn is_url(text: &str) -> bool {
    let url = reqwest::Url::parse(text);
    let uri = text.parse::<hyper::Uri>();
    url.is_ok_and(|url| matches!(url.scheme(), "http" | "https"))
        && uri.is_ok_and(|uri| uri.scheme().is_some() && uri.host().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &str, value: &str) -> Result<AmazonS3Builder, String> {
        configured(&Variables([(name.into(), value.into())].into()))
    }

    #[test]
    fn values_are_trimmed_and_empty_ones_are_absent() {
        use AmazonS3ConfigKey::{AccessKeyId, Client, Token};
        let (timeout, proxy) = (ClientConfigKey::Timeout, ClientConfigKey::ProxyUrl);
        for (name, value, key, expected) in [
            ("AWS_ACCESS_KEY_ID", " id\r\n", AccessKeyId, Some("id")),
            ("AWS_SESSION_TOKEN", "\n", Token, None),
            ("AWS_TIMEOUT", "7\n", Client(timeout), Some("7s")),
            ("https_proxy", "http://p\n", Client(proxy), Some("http://p")),
            ("HTTP_PROXY", "http://p\n", Client(proxy), None),
        ] {
            let found = with(name, value).unwrap().get_config_value(&key);
            assert_eq!(found.as_deref(), expected, "{name}");
        }
    }

    #[test]
    fn an_unusable_variable_is_named_without_its_value() {
        for (name, value) in [
            ("AWS_ACCESS_KEY_ID", "two\nlines"),
            ("AWS_SESSION_TOKEN", "two\nlines"),
            ("AWS_ENDPOINT_URL", "127.0.0.1:9"),
            ("AWS_ENDPOINT_URL", "localhost:9"),
            ("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:99999"),
            ("AWS_REGION", "eu central"),
            ("AWS_TIMEOUT", "soon"),
            ("AWS_CONNECT_TIMEOUT", "0ms"),
        ] {
            let error = with(name, value).map(drop).unwrap_err();
            assert!(error.starts_with(name) && !error.contains(value), "{error}");
        }
    }
}
