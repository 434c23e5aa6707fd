//! The objects of a mock store. It has S3's calls for single objects and for lists, and lacks the one that deletes many.

use std::collections::{BTreeMap, BTreeSet};

/// The contents of the objects, by key.
#[derive(Default)]
pub struct MockBucket(BTreeMap<String, Vec<u8>>);

impl MockBucket {
    /// Executes a request. Returns the status and the body of the response.
    pub fn execute(&mut self, head: &str, body: Vec<u8>) -> (&'static str, Vec<u8>) {
        let mut words = head.split(' ');
        let method = words.next().unwrap_or_default();
        let target = words.next().unwrap_or_default().replace("%2F", "/");
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        let key = path.trim_start_matches("/bucket/");
        match (method, query) {
            ("PUT", "") if header(head, "x-amz-copy-source").is_none() => {
                self.0.insert(key.to_owned(), body);
                ("200 OK", Vec::new())
            }
            ("DELETE", "") => {
                self.0.remove(key);
                ("204 No Content", Vec::new())
            }
            ("GET", "") => match self.0.get(key) {
                Some(content) => ("200 OK", content.clone()),
                None => ("404 Not Found", Vec::new()),
            },
            ("GET", _) => {
                let prefix = query.split('&').find_map(|it| it.strip_prefix("prefix="));
                ("200 OK", self.list(prefix.unwrap_or_default()).into())
            }
            _ => ("400 Bad Request", Vec::new()),
        }
    }

    /// Returns the objects and folders directly below a prefix, as XML.
    fn list(&self, prefix: &str) -> String {
        let element = |(key, content): (&String, &Vec<u8>)| {
            Some(match key.strip_prefix(prefix)?.split_once('/') {
                Some((folder, _)) => {
                    format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>")
                }
                None => format!(
                    "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                    content.len()
                ),
            })
        };
        let elements = BTreeSet::from_iter(self.0.iter().filter_map(element));
        format!(
            "<ListBucketResult>{}</ListBucketResult>",
            String::from_iter(elements)
        )
    }
}

/// Returns the value of a header, whose name is in lower case.
pub fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}
