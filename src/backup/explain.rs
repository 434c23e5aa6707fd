//! Short texts for the errors of object stores, which repeat a whole request and response.

use object_store::Error;

use super::{error::PLAIN, place::SETTING};

/// The addresses at which machines of a cloud ask for the credentials of their role.
const ROLE_SERVICE: &str = "//169.254.";

/// Returns the cause of an error in one sentence.
pub(super) fn explain(error: &Error) -> String {
    match error {
        Error::Generic {
            store: PLAIN | SETTING,
            source,
        } => source.to_string(),
        // The errors of a directory have no path of an object.
        Error::NotFound { path, source } if path.is_empty() => source.to_string(),
        Error::PermissionDenied { path, source } if path.is_empty() => {
            format!("{source}: run this as the user who owns the backups")
        }
        _ => explain_text(&error.to_string()),
    }
}

fn explain_text(text: &str) -> String {
    if text.contains(ROLE_SERVICE) {
        let remedy = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give this machine a role";
        return format!("there are no credentials: {remedy}");
    }
    if let Some(message) = between(text, "<Message>", "</Message>") {
        let code = between(text, "<Code>", "</Code>").unwrap_or("no code");
        return format!("{message} ({code})");
    }
    let server = between(text, "://", "/").and_then(|host| Some((text.split_once("://")?.0, host)));
    match (server, text.rsplit_once("HTTP error: ")) {
        (Some((before, host)), Some((_, cause))) => {
            let scheme = before.rsplit(' ').next().unwrap_or_default();
            format!("{scheme}://{host}: {cause}")
        }
        _ => text.to_owned(),
    }
}

fn between<'a>(text: &'a str, begin: &str, end: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(begin)?;
    Some(rest.split_once(end)?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_named_without_the_request() {
        let get = "Generic S3 error: Error performing list request: Error performing GET";
        for (text, expected) in [
            (
                format!(
                    "{get} http://127.0.0.1:5000/b?prefix=db%2F in 75ms - Server returned non-2xx status code: 404 Not \
                     Found: <?xml version=\"1.0\"?>\n<Error><Code>NoSuchBucket</Code><Message>The specified bucket does not \
                     exist</Message></Error>"
                ),
                "The specified bucket does not exist (NoSuchBucket)",
            ),
            (
                format!(
                    "{get} https://s3.example/b?prefix=db in 1.8s, after 5 retries, max_retries: 5, retry_timeout: 180s  - \
                     HTTP error: Connection refused (os error 111)"
                ),
                "https://s3.example: Connection refused (os error 111)",
            ),
            (
                "Generic S3 error: Error performing PUT http://169.254.169.254/latest/api/token in 1.7s - HTTP error: x"
                    .to_owned(),
                "there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give this machine a role",
            ),
            ("disk full".to_owned(), "disk full"),
        ] {
            assert_eq!(explain_text(&text), expected);
        }
    }
}
