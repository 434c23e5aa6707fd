//! The messages of the recordings: requests as JSON, and answers in the same form.

use serde_json::{Value, json};
use sisyphus::rpc::proto::{
    etcdserverpb::{
        CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest,
        RangeRequest, RangeResponse, RequestOp, ResponseHeader, StatusRequest, TxnRequest,
        compare::{CompareTarget, TargetUnion},
        kv_client::KvClient,
        lease_client::LeaseClient,
        maintenance_client::MaintenanceClient,
        request_op::Request,
        response_op::Response,
    },
    mvccpb::{Event, KeyValue},
};
use tonic::{Status, transport::Channel};

/// The leases in the order of their creation: the recordings call them L1, L2 and so on.
#[derive(Clone, Default)]
pub struct Leases(Vec<i64>);

impl Leases {
    fn id(&self, name: &Value) -> i64 {
        match name.as_str().and_then(|name| name.strip_prefix('L')) {
            Some(number) => self.0[number.parse::<usize>().unwrap() - 1],
            None => name.as_i64().unwrap_or_default(),
        }
    }

    fn name(&self, id: i64) -> String {
        let number = self.0.iter().position(|known| *known == id);
        format!("L{}", number.expect("a lease that was granted") + 1)
    }
}

/// The value of a field that may be absent.
pub fn text(value: &Value, field: &str) -> String {
    value[field].as_str().unwrap_or_default().to_owned()
}

pub fn number(value: &Value, field: &str) -> i64 {
    value[field].as_i64().unwrap_or_default()
}

pub fn flag(value: &Value, field: &str) -> bool {
    value[field].as_bool().unwrap_or_default()
}

pub fn revision(header: Option<ResponseHeader>) -> i64 {
    header.expect("every response has a header").revision
}

/// Removes fields with their default values.
pub fn object(fields: Value) -> Value {
    let is_set = |value: &Value| {
        let defaults = [json!(0), json!(false), json!([]), json!("")];
        !defaults.contains(value)
    };
    let fields = fields.as_object().unwrap().clone().into_iter();
    Value::Object(fields.filter(|(_, value)| is_set(value)).collect())
}

/// Long values are recorded by a name and their length, and padded with dots.
fn padded(value: String) -> String {
    match value
        .strip_prefix('~')
        .and_then(|name| name.split_once(':'))
    {
        Some((_, length)) => format!("{value:.<width$}", width = length.parse().unwrap()),
        None => value,
    }
}

fn pair(kv: &KeyValue, leases: &Leases) -> Value {
    let [key, value] = [&kv.key, &kv.value].map(|bytes| String::from_utf8_lossy(bytes));
    let value = match value.starts_with('~') {
        true => value.trim_end_matches('.'),
        false => &value,
    };
    match kv.lease {
        0 => json!([key, kv.create_revision, kv.mod_revision, kv.version, value]),
        lease => json!([
            key,
            kv.create_revision,
            kv.mod_revision,
            kv.version,
            value,
            leases.name(lease)
        ]),
    }
}

fn range_answer(response: &RangeResponse, leases: &Leases) -> Value {
    let kvs = response.kvs.iter().map(|kv| pair(kv, leases));
    let kvs: Vec<Value> = kvs.collect();
    object(json!({ "kvs": kvs, "more": response.more, "count": response.count }))
}

pub fn event(event: &Event, leases: &Leases) -> Value {
    let kind = event.r#type().as_str_name();
    let kv = pair(event.kv.as_ref().unwrap(), leases);
    match &event.prev_kv {
        Some(previous) => json!([kind, kv, pair(previous, leases)]),
        None => json!([kind, kv]),
    }
}

fn range(query: &Value) -> RangeRequest {
    RangeRequest {
        key: text(query, "key").into(),
        range_end: text(query, "range_end").into(),
        limit: number(query, "limit"),
        revision: number(query, "revision"),
        count_only: flag(query, "count_only"),
        keys_only: flag(query, "keys_only"),
        ..RangeRequest::default()
    }
}

fn put(query: &Value, leases: &Leases) -> PutRequest {
    PutRequest {
        key: text(query, "key").into(),
        value: padded(text(query, "value")).into(),
        lease: leases.id(&query["lease"]),
        ..PutRequest::default()
    }
}

fn delete(query: &Value) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: text(query, "key").into(),
        range_end: text(query, "range_end").into(),
        ..DeleteRangeRequest::default()
    }
}

fn operations(list: &Value, leases: &Leases) -> Vec<RequestOp> {
    let operation = |operation: &Value| {
        let (kind, query) = operation.as_object().unwrap().iter().next().unwrap();
        let request = match kind.as_str() {
            "request_range" => Request::RequestRange(range(query)),
            "request_put" => Request::RequestPut(put(query, leases)),
            "request_delete_range" => Request::RequestDeleteRange(delete(query)),
            other => panic!("an unknown operation: {other}"),
        };
        RequestOp {
            request: Some(request),
        }
    };
    list.as_array()
        .into_iter()
        .flatten()
        .map(operation)
        .collect()
}

fn compare(query: &Value) -> Compare {
    let (target, union) = match query["target"].as_str().unwrap_or("VERSION") {
        "VERSION" => (
            CompareTarget::Version,
            TargetUnion::Version(number(query, "version")),
        ),
        "MOD" => (
            CompareTarget::Mod,
            TargetUnion::ModRevision(number(query, "mod_revision")),
        ),
        other => panic!("an unknown target: {other}"),
    };
    Compare {
        target: target.into(),
        key: text(query, "key").into(),
        target_union: Some(union),
        ..Compare::default()
    }
}

/// Calls a method. Returns the revision and the answer as in the recording.
pub async fn call(
    channel: &Channel,
    leases: &mut Leases,
    rpc: &str,
    query: &Value,
) -> Result<(i64, Value), Status> {
    let mut kv = KvClient::new(channel.clone());
    Ok(match rpc {
        "Range" => {
            let response = kv.range(range(query)).await?.into_inner();
            (revision(response.header), range_answer(&response, leases))
        }
        "Put" => {
            let response = kv.put(put(query, leases)).await?.into_inner();
            (revision(response.header), json!({}))
        }
        "Compact" => {
            let request = CompactionRequest {
                revision: number(query, "revision"),
                physical: flag(query, "physical"),
            };
            let response = kv.compact(request).await?.into_inner();
            (revision(response.header), json!({}))
        }
        "LeaseGrant" => {
            let request = LeaseGrantRequest {
                ttl: number(query, "TTL"),
                id: 0,
            };
            let granted = LeaseClient::new(channel.clone())
                .lease_grant(request)
                .await?;
            let granted = granted.into_inner();
            leases.0.push(granted.id);
            let answer = json!({ "ID": leases.name(granted.id), "TTL": granted.ttl });
            (revision(granted.header), answer)
        }
        "Status" => {
            let mut client = MaintenanceClient::new(channel.clone());
            let status = client.status(StatusRequest {}).await?.into_inner();
            let major = status.version.split('.').next().map(str::parse::<u32>);
            assert_eq!(major, Some(Ok(3)), "{}", status.version);
            (revision(status.header), json!({}))
        }
        "Txn" => {
            let compares = query["compare"].as_array().into_iter().flatten();
            let request = TxnRequest {
                compare: compares.map(compare).collect(),
                success: operations(&query["success"], leases),
                failure: operations(&query["failure"], leases),
            };
            let response = kv.txn(request).await?.into_inner();
            let responses = response.responses.iter().map(|one| match &one.response {
                Some(Response::ResponseRange(one)) => {
                    json!(["range", revision(one.header), range_answer(one, leases)])
                }
                Some(Response::ResponsePut(one)) => json!(["put", revision(one.header), {}]),
                Some(Response::ResponseDeleteRange(one)) => {
                    let answer = object(json!({ "deleted": one.deleted }));
                    json!(["delete_range", revision(one.header), answer])
                }
                other => panic!("an unknown response: {other:?}"),
            });
            let responses: Vec<Value> = responses.collect();
            let answer = json!({ "succeeded": response.succeeded, "responses": responses });
            (revision(response.header), answer)
        }
        other => panic!("an unknown method: {other}"),
    })
}
