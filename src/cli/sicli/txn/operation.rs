//! The operations of a transaction, with the arguments of `etcdctl put`, `get` and `del`.

use std::ffi::OsString;

use bytes::Bytes;
use clap::{Args, Parser, ValueEnum};

use super::super::{args::bytes, kv::prefix_range, words::words};
use crate::{
    cli::GoSwitch,
    proto::etcdserverpb::{
        DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
        range_request::{SortOrder, SortTarget},
        request_op::Request,
    },
};

#[derive(Debug, Parser)]
#[command(
    multicall = true,
    disable_help_flag = true,
    disable_help_subcommand = true
)]
enum TxnOperation {
    Put(TxnPut),
    Get(TxnGet),
    #[command(alias = "delete")]
    Del(TxnDelete),
}

#[derive(Debug, Args)]
struct TxnPut {
    #[arg(allow_hyphen_values = true)]
    key: OsString,
    #[arg(
        allow_hyphen_values = true,
        required_unless_present = "ignore_value",
        conflicts_with = "ignore_value"
    )]
    value: Option<OsString>,
    #[arg(long, default_value = "0", value_parser = |id: &str| i64::from_str_radix(id, 16))]
    lease: i64,
    #[command(flatten)]
    previous: PreviousFlag,
    #[arg(long, switch(), default_value_t)]
    ignore_value: bool,
    #[arg(long, switch(), default_value_t)]
    ignore_lease: bool,
}

#[derive(Debug, Args)]
struct TxnGet {
    #[command(flatten)]
    keys: TxnKeys,
    #[arg(long, default_value_t)]
    limit: i64,
    #[arg(long, default_value_t)]
    rev: i64,
    #[arg(long, default_value_t)]
    min_create_rev: i64,
    #[arg(long, default_value_t)]
    max_create_rev: i64,
    #[arg(long, default_value_t)]
    min_mod_rev: i64,
    #[arg(long, default_value_t)]
    max_mod_rev: i64,
    #[arg(long, switch(), default_value_t)]
    keys_only: bool,
    #[arg(long, switch(), default_value_t)]
    count_only: bool,
    #[arg(long, value_enum, ignore_case = true)]
    order: Option<TxnOrder>,
    #[arg(long, value_enum, ignore_case = true, default_value = "key")]
    sort_by: TxnSortField,
    #[arg(long, default_value = "l", value_parser = ["l", "s"])]
    consistency: String,
    /// Without effect, as in a transaction of etcdctl.
    #[arg(long = "print-value-only", switch(), default_value_t)]
    _print_value_only: bool,
}

#[derive(Debug, Args)]
struct TxnDelete {
    #[command(flatten)]
    keys: TxnKeys,
    #[command(flatten)]
    previous: PreviousFlag,
    /// Without effect: etcdctl waits for two seconds before it deletes a range without this flag.
    #[arg(long = "range", switch(), default_value_t)]
    _range: bool,
}

#[derive(Debug, Args)]
struct PreviousFlag {
    #[arg(long, switch(), default_value_t)]
    prev_kv: bool,
}

#[derive(Debug, Args)]
struct TxnKeys {
    #[arg(allow_hyphen_values = true)]
    key: OsString,
    end: Option<OsString>,
    #[arg(long, switch(), default_value_t)]
    prefix: bool,
    #[arg(long, switch(), default_value_t)]
    from_key: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum TxnOrder {
    Ascend,
    Descend,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum TxnSortField {
    Key,
    Version,
    Create,
    Modify,
    Value,
}

/// Parses an operation.
pub(super) fn operation(line: &str) -> Result<RequestOp, String> {
    let parsed = TxnOperation::try_parse_from(words(line)?).map_err(|error| {
        let text = error.to_string();
        let cause = text
            .trim_start_matches("error: ")
            .split("\n\n")
            .next()
            .unwrap_or_default();
        let cause = Vec::from_iter(cause.split_whitespace()).join(" ");
        format!("expected put, get or del with the arguments of etcdctl: {cause}")
    })?;
    let request = match parsed {
        TxnOperation::Put(put) => Request::RequestPut(PutRequest {
            key: bytes(put.key),
            value: put.value.map(bytes).unwrap_or_default(),
            lease: put.lease,
            prev_kv: put.previous.prev_kv,
            ignore_value: put.ignore_value,
            ignore_lease: put.ignore_lease,
        }),
        TxnOperation::Get(get) => Request::RequestRange(get.request()?),
        TxnOperation::Del(delete) => {
            let (key, range_end) = delete.keys.range()?;
            Request::RequestDeleteRange(DeleteRangeRequest {
                key,
                range_end,
                prev_kv: delete.previous.prev_kv,
            })
        }
    };
    Ok(RequestOp {
        request: Some(request),
    })
}

impl TxnGet {
    fn request(self) -> Result<RangeRequest, String> {
        let (key, range_end) = self.keys.range()?;
        let order = match self.order {
            None => SortOrder::None,
            Some(TxnOrder::Ascend) => SortOrder::Ascend,
            Some(TxnOrder::Descend) => SortOrder::Descend,
        };
        let target = match self.sort_by {
            TxnSortField::Key => SortTarget::Key,
            TxnSortField::Version => SortTarget::Version,
            TxnSortField::Create => SortTarget::Create,
            TxnSortField::Modify => SortTarget::Mod,
            TxnSortField::Value => SortTarget::Value,
        };
        Ok(RangeRequest {
            key,
            range_end,
            limit: self.limit,
            revision: self.rev,
            sort_order: order.into(),
            sort_target: target.into(),
            serializable: self.consistency == "s",
            keys_only: self.keys_only,
            count_only: self.count_only,
            min_mod_revision: self.min_mod_rev,
            max_mod_revision: self.max_mod_rev,
            min_create_revision: self.min_create_rev,
            max_create_revision: self.max_create_rev,
        })
    }
}

impl TxnKeys {
    /// Returns the first key and the end of the range, as etcd encodes them.
    fn range(self) -> Result<(Bytes, Bytes), String> {
        let key = bytes(self.key);
        match (self.end.map(bytes), self.prefix, self.from_key) {
            (None, false, false) => Ok((key, Bytes::new())),
            (None, true, false) => Ok(prefix_range(key)),
            (None, false, true) => Ok((prefix_range(key).0, Bytes::from_static(b"\0"))),
            // A misspelt flag before the key must not become the beginning of a range.
            (Some(_), false, false) if key.starts_with(b"--") => {
                Err(format!("unexpected argument '{}'", key.escape_ascii()))
            }
            (Some(end), false, false) => Ok((key, end)),
            _ => Err("use only one of --prefix, --from-key and the end of a range".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn request(line: &str) -> Request {
        operation(line).unwrap().request.unwrap()
    }

    #[test]
    fn the_definition_is_consistent() {
        TxnOperation::command().debug_assert();
    }

    #[test]
    fn ranges_are_those_of_etcdctl() {
        for (keys, start, end) in [
            ("a", "a", ""),
            ("-a", "-a", ""),
            ("a z", "a", "z"),
            ("--prefix a", "a", "b"),
            ("a --prefix=false", "a", ""),
            ("\"\" --prefix", "\0", "\0"),
            ("a --from-key", "a", "\0"),
        ] {
            let (key, range_end) = (Bytes::from(start), Bytes::from(end));
            let range = RangeRequest {
                key: key.clone(),
                range_end: range_end.clone(),
                ..RangeRequest::default()
            };
            assert_eq!(
                request(&format!("get {keys}")),
                Request::RequestRange(range),
                "{keys}"
            );
            let delete = DeleteRangeRequest {
                key,
                range_end,
                prev_kv: true,
            };
            assert_eq!(
                request(&format!("del {keys} --prev-kv")),
                Request::RequestDeleteRange(delete),
                "{keys}"
            );
        }
    }

    #[test]
    fn options_reach_the_request() {
        let put = PutRequest {
            key: "k".into(),
            value: "-5".into(),
            lease: 31,
            ..PutRequest::default()
        };
        assert_eq!(request("put k -5 --lease=1f"), Request::RequestPut(put));
        let Request::RequestRange(range) =
            request("get k --limit 2 --rev=3 --order=DESCEND --sort-by MODIFY --keys-only")
        else {
            panic!("not a range");
        };
        assert_eq!((range.limit, range.revision, range.keys_only), (2, 3, true));
        assert_eq!(
            (range.sort_order(), range.sort_target()),
            (SortOrder::Descend, SortTarget::Mod)
        );
    }

    #[test]
    fn a_doubtful_operation_is_refused_in_one_line() {
        for wrong in [
            "put k",
            "put k two words",
            "del --prefx k",
            "del k --prefx",
            "del a z --prefix",
            "get",
            "scan k",
            "help",
        ] {
            assert_eq!(operation(wrong).unwrap_err().lines().count(), 1, "{wrong}");
        }
    }
}
