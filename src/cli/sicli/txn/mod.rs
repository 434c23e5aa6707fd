//! `sicli txn`: a transaction in the format of `etcdctl txn`.
//!
//! ```text
//! mod("key") > "0"              conditions, one per line
//! value("key") = "a"
//!                               an empty line
//! put key "new value"           operations if all conditions hold
//! get key
//!                               an empty line
//! del other --prefix            operations if one does not
//! ```

mod condition;
mod operation;

use serde_json::{Value, json};

use self::{condition::condition, operation::operation};
use super::{
    CommandError, CommandResult, NO, input,
    kv::json_kv,
    output::{Output, format_bytes},
};
use crate::{
    client::Client,
    proto::{
        etcdserverpb::{RequestOp, TxnRequest, request_op::Request, response_op::Response},
        mvccpb::KeyValue,
    },
};

/// The maximum size of the input in bytes; larger than any server accepts.
const INPUT_BYTES_MAX: u64 = 64 << 20;

/// Executes the transaction on standard input. The exit code tells whether the conditions held.
pub(super) async fn run(mut client: Client, output: &Output) -> CommandResult {
    let txn = parse(&input::text(INPUT_BYTES_MAX)?).map_err(CommandError::usage)?;
    let counts =
        [&txn.failure, &txn.success].map(|branch| Vec::from_iter(branch.iter().map(is_count)));
    let response = client.txn(txn).await?;
    let (mut lines, mut results) = (Vec::new(), Vec::new());
    let responses = response.responses.into_iter().filter_map(|op| op.response);
    for (result, is_count) in responses.zip(&counts[usize::from(response.succeeded)]) {
        let (text, json) = describe(result, *is_count);
        lines.push(text);
        results.push(json);
    }
    let branch = match response.succeeded {
        true => "succeeded",
        false => "failed",
    };
    lines.insert(0, branch.to_owned());
    let json = json!({
        "succeeded": response.succeeded,
        "revision": response.header.map_or(0, |header| header.revision),
        "results": results,
    });
    output.answer(&lines.join("\n"), &json)?;
    Ok(if response.succeeded { 0 } else { NO })
}

fn is_count(operation: &RequestOp) -> bool {
    matches!(&operation.request, Some(Request::RequestRange(range)) if range.count_only)
}

/// Returns the result of an operation as text and as JSON.
fn describe(result: Response, is_count: bool) -> (String, Value) {
    let rows = |head: Option<String>, kvs: &[KeyValue]| {
        let row = |kv: &KeyValue| format!("{}\t{}", format_bytes(&kv.key), format_bytes(&kv.value));
        Vec::from_iter(head.into_iter().chain(kvs.iter().map(row))).join("\n")
    };
    let list = |kvs: &[KeyValue]| Value::from_iter(kvs.iter().map(json_kv));
    match result {
        Response::ResponseRange(range) if is_count => {
            (range.count.to_string(), json!({ "count": range.count }))
        }
        Response::ResponseRange(range) => (rows(None, &range.kvs), list(&range.kvs)),
        Response::ResponsePut(put) => {
            let previous = put.prev_kv.as_slice();
            let json = match previous {
                [] => json!("stored"),
                _ => json!({ "stored": true, "previous": list(previous) }),
            };
            (rows(Some("stored".to_owned()), previous), json)
        }
        Response::ResponseDeleteRange(delete) => {
            let mut json = json!({ "deleted": delete.deleted });
            if !delete.prev_kvs.is_empty() {
                json["previous"] = list(&delete.prev_kvs);
            }
            (
                rows(
                    Some(format!("deleted {}", delete.deleted)),
                    &delete.prev_kvs,
                ),
                json,
            )
        }
        Response::ResponseTxn(_) => ("executed".to_owned(), json!("executed")),
    }
}

/// Parses a transaction. Errors: the line that is invalid.
fn parse(text: &str) -> Result<TxnRequest, String> {
    let mut txn = TxnRequest::default();
    let mut part = 0;
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        let parsed = match part {
            _ if line.is_empty() => {
                part += 1;
                Ok(())
            }
            0 => condition(line).map(|condition| txn.compare.push(condition)),
            1 => operation(line).map(|operation| txn.success.push(operation)),
            2 => operation(line).map(|operation| txn.failure.push(operation)),
            _ => {
                Err("a transaction has three parts: conditions and two lists of operations".into())
            }
        };
        parsed.map_err(|error| format!("line {number}: {error}"))?;
    }
    Ok(txn)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::etcdserverpb::compare::{CompareResult, TargetUnion};

    #[test]
    fn a_transaction_has_the_format_of_etcdctl() {
        let text = "mod(\"a b\") > \"0\"\nvalue('k')=\"x\\\"y\"\n\nput k \"new value\"\n\nget k\ndel k --prefix\n";
        let txn = parse(text).unwrap();
        assert_eq!(
            (txn.compare.len(), txn.success.len(), txn.failure.len()),
            (2, 1, 2)
        );
        assert_eq!(txn.compare[0].key, "a b");
        assert_eq!(txn.compare[0].result(), CompareResult::Greater);
        let value = TargetUnion::Value("x\"y".into());
        assert_eq!(txn.compare[1].target_union, Some(value));
        let Some(Request::RequestPut(put)) = &txn.success[0].request else {
            panic!("{txn:?}");
        };
        assert_eq!(
            (&put.key[..], &put.value[..]),
            (&b"k"[..], &b"new value"[..])
        );
        let Some(Request::RequestDeleteRange(delete)) = &txn.failure[1].request else {
            panic!("{txn:?}");
        };
        assert_eq!(delete.range_end, "l");
    }

    #[test]
    fn errors_name_the_line() {
        for (text, line) in [
            ("mod(k) > x", 1),
            ("k = 1", 1),
            ("\nput k", 2),
            ("\nput k \"v", 2),
            ("\n\n\nget k", 4),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.starts_with(&format!("line {line}: ")), "{error}");
        }
    }
}
