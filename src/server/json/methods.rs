//! The methods of the JSON API, and the conversion of their messages.

use bytes::Bytes;
use prost::Message;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, MethodDescriptor};
use serde_json::{Deserializer, Value};

use crate::{framing, messages::DESCRIPTORS};

/// The most characters of a parser's error, which may quote a whole value.
const PROBLEM_CHARS_MAX: usize = 300;

/// The beginning of the parser's error for a field that a message does not have.
const UNKNOWN_FIELD: &str = "unrecognized field name";

/// The paths below `/v3/`, as etcd has them, with service and method.
pub const METHODS: &[(&str, &str, &str)] = &[
    ("kv/range", "etcdserverpb.KV", "Range"),
    ("kv/put", "etcdserverpb.KV", "Put"),
    ("kv/deleterange", "etcdserverpb.KV", "DeleteRange"),
    ("kv/txn", "etcdserverpb.KV", "Txn"),
    ("kv/compaction", "etcdserverpb.KV", "Compact"),
    ("watch", "etcdserverpb.Watch", "Watch"),
    ("lease/grant", "etcdserverpb.Lease", "LeaseGrant"),
    ("lease/revoke", "etcdserverpb.Lease", "LeaseRevoke"),
    ("kv/lease/revoke", "etcdserverpb.Lease", "LeaseRevoke"),
    ("lease/keepalive", "etcdserverpb.Lease", "LeaseKeepAlive"),
    ("lease/timetolive", "etcdserverpb.Lease", "LeaseTimeToLive"),
    (
        "kv/lease/timetolive",
        "etcdserverpb.Lease",
        "LeaseTimeToLive",
    ),
    ("lease/leases", "etcdserverpb.Lease", "LeaseLeases"),
    ("kv/lease/leases", "etcdserverpb.Lease", "LeaseLeases"),
    ("cluster/member/add", "etcdserverpb.Cluster", "MemberAdd"),
    (
        "cluster/member/remove",
        "etcdserverpb.Cluster",
        "MemberRemove",
    ),
    (
        "cluster/member/update",
        "etcdserverpb.Cluster",
        "MemberUpdate",
    ),
    ("cluster/member/list", "etcdserverpb.Cluster", "MemberList"),
    (
        "cluster/member/promote",
        "etcdserverpb.Cluster",
        "MemberPromote",
    ),
    ("maintenance/alarm", "etcdserverpb.Maintenance", "Alarm"),
    ("maintenance/status", "etcdserverpb.Maintenance", "Status"),
    (
        "maintenance/defragment",
        "etcdserverpb.Maintenance",
        "Defragment",
    ),
    (
        "maintenance/downgrade",
        "etcdserverpb.Maintenance",
        "Downgrade",
    ),
    ("maintenance/hash", "etcdserverpb.Maintenance", "Hash"),
    ("maintenance/hashkv", "etcdserverpb.Maintenance", "HashKV"),
    (
        "maintenance/snapshot",
        "etcdserverpb.Maintenance",
        "Snapshot",
    ),
    (
        "maintenance/transfer-leadership",
        "etcdserverpb.Maintenance",
        "MoveLeader",
    ),
    ("auth/authenticate", "etcdserverpb.Auth", "Authenticate"),
    ("auth/enable", "etcdserverpb.Auth", "AuthEnable"),
    ("auth/disable", "etcdserverpb.Auth", "AuthDisable"),
    ("auth/status", "etcdserverpb.Auth", "AuthStatus"),
    ("auth/user/add", "etcdserverpb.Auth", "UserAdd"),
    ("auth/user/get", "etcdserverpb.Auth", "UserGet"),
    ("auth/user/list", "etcdserverpb.Auth", "UserList"),
    ("auth/user/delete", "etcdserverpb.Auth", "UserDelete"),
    (
        "auth/user/changepw",
        "etcdserverpb.Auth",
        "UserChangePassword",
    ),
    ("auth/user/grant", "etcdserverpb.Auth", "UserGrantRole"),
    ("auth/user/revoke", "etcdserverpb.Auth", "UserRevokeRole"),
    ("auth/role/add", "etcdserverpb.Auth", "RoleAdd"),
    ("auth/role/get", "etcdserverpb.Auth", "RoleGet"),
    ("auth/role/list", "etcdserverpb.Auth", "RoleList"),
    ("auth/role/delete", "etcdserverpb.Auth", "RoleDelete"),
    (
        "auth/role/grant",
        "etcdserverpb.Auth",
        "RoleGrantPermission",
    ),
    (
        "auth/role/revoke",
        "etcdserverpb.Auth",
        "RoleRevokePermission",
    ),
    ("lock/lock", "v3lockpb.Lock", "Lock"),
    ("lock/unlock", "v3lockpb.Lock", "Unlock"),
    ("election/campaign", "v3electionpb.Election", "Campaign"),
    ("election/proclaim", "v3electionpb.Election", "Proclaim"),
    ("election/leader", "v3electionpb.Election", "Leader"),
    ("election/observe", "v3electionpb.Election", "Observe"),
    ("election/resign", "v3electionpb.Election", "Resign"),
    // For the console, before a login. etcd lacks it.
    ("discovery/members", "sisyphuspb.Discovery", "Members"),
];

/// Returns the position in [`METHODS`] of the method with this path; `None` if etcd has none.
pub fn grpc_method(path: &str) -> Option<usize> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    let mut methods = METHODS.iter();
    methods.position(|(_, of, name)| *name == method && *of == service)
}

/// A method of the JSON API.
#[derive(Clone)]
pub(super) struct JsonMethod(MethodDescriptor);

impl JsonMethod {
    /// Returns the method of an HTTP path; `None` if there is none.
    pub fn find(path: &str) -> Option<JsonMethod> {
        let path = path.strip_prefix("/v3/")?;
        let (_, service, method) = METHODS.iter().find(|(known, ..)| *known == path)?;
        let service = DESCRIPTORS.get_service_by_name(service)?;
        let found = service.methods().find(|found| found.name() == *method);
        found.map(JsonMethod)
    }

    /// Returns the path of the gRPC call.
    pub fn grpc_path(&self) -> String {
        format!("/{}/{}", self.0.parent_service().full_name(), self.0.name())
    }

    /// Returns the type of the response.
    pub fn output(&self) -> MessageDescriptor {
        self.0.output()
    }

    /// Returns true if the request is a stream.
    pub fn takes_stream(&self) -> bool {
        self.0.is_client_streaming()
    }

    /// Returns true if the response is a stream.
    pub fn returns_stream(&self) -> bool {
        self.0.is_server_streaming()
    }

    /// Returns true if the first message of the stream may take any time.
    pub fn may_be_silent(&self) -> bool {
        matches!(self.0.name(), "Watch" | "Observe")
    }

    /// Encodes the JSON of a request as the body of a gRPC call: one message, or any number if the method takes a stream.
    /// Errors: the reason why the JSON is invalid.
    pub fn parse(&self, json: Vec<u8>) -> Result<Bytes, String> {
        let mut messages = self.parse_messages(&json)?;
        drop(json);
        match (messages.len(), self.takes_stream()) {
            // An empty body stands for an empty message.
            (0, false) => messages.push(DynamicMessage::new(self.0.input())),
            (2.., false) => return Err("more than one JSON value".to_owned()),
            _ => {}
        }
        let mut body = Vec::new();
        for message in messages {
            // The size of the JSON is limited.
            framing::append(&mut body, &message, message.encoded_len() as u32);
        }
        Ok(body.into())
    }

    /// Parses messages. Unknown fields are ignored, as in etcd. The library's option for that would also take an unknown name in an
    /// enumeration for its first value, and turn a misspelt `NOT_EQUAL` into `EQUAL`.
    fn parse_messages(&self, json: &[u8]) -> Result<Vec<DynamicMessage>, String> {
        let parsed = match self.parse_strictly(json) {
            Err(error) if error.to_string().starts_with(UNKNOWN_FIELD) => {
                self.parse_known_fields(json)
            }
            parsed => parsed,
        };
        parsed.map_err(|error| format!("invalid JSON: {:.PROBLEM_CHARS_MAX$}", error.to_string()))
    }

    fn parse_strictly(&self, json: &[u8]) -> serde_json::Result<Vec<DynamicMessage>> {
        let mut input = Deserializer::from_slice(json);
        let mut messages = Vec::new();
        while input.end().is_err() {
            messages.push(DynamicMessage::deserialize(self.0.input(), &mut input)?);
        }
        Ok(messages)
    }

    fn parse_known_fields(&self, json: &[u8]) -> serde_json::Result<Vec<DynamicMessage>> {
        let parse = |value: serde_json::Result<Value>| {
            let mut value = value?;
            remove_unknown_fields(&mut value, &self.0.input());
            DynamicMessage::deserialize(self.0.input(), value)
        };
        Deserializer::from_slice(json)
            .into_iter()
            .map(parse)
            .collect()
    }
}

/// Removes the fields that a message of this type, or each of a list of them, does not have.
fn remove_unknown_fields(value: &mut Value, message: &MessageDescriptor) {
    match value {
        Value::Array(items) => {
            for item in items {
                remove_unknown_fields(item, message);
            }
        }
        Value::Object(fields) => fields.retain(|name, value| {
            let field = message.get_field_by_json_name(name);
            let Some(field) = field.or_else(|| message.get_field_by_name(name)) else {
                return false;
            };
            if let Kind::Message(nested) = field.kind() {
                remove_unknown_fields(value, &nested);
            }
            true
        }),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        json::writer::JsonWriter,
        proto::etcdserverpb::{Member, MemberListResponse, RangeRequest},
    };

    fn method(path: &str) -> JsonMethod {
        JsonMethod::find(path).expect("the method exists")
    }

    #[test]
    fn every_path_has_a_method() {
        for (path, service, name) in METHODS {
            let found = method(&format!("/v3/{path}")).grpc_path();
            assert_eq!(found, format!("/{service}/{name}"));
            let position = grpc_method(&found).expect("it is known");
            assert_eq!(
                (METHODS[position].1, METHODS[position].2),
                (*service, *name)
            );
        }
        assert!(JsonMethod::find("/v3/nothing").is_none());
    }

    #[test]
    fn requests_are_parsed_with_either_name_of_a_field() {
        let range = method("/v3/kv/range");
        for json in [
            r#"{"key":"Zm9v","range_end":"Zm9w","limit":"5","unknown":{}}"#,
            r#"{"key":"Zm9v","rangeEnd":"Zm9w","limit":5}"#,
        ] {
            let parsed: RangeRequest = framing::decode(&range.parse(json.into()).unwrap()).unwrap();
            let expected = (&b"foo"[..], &b"fop"[..], 5);
            let found = (&parsed.key[..], &parsed.range_end[..], parsed.limit);
            assert_eq!(found, expected);
        }
        let empty = framing::prefix(0);
        assert_eq!(range.parse(" ".into()).unwrap(), empty[..]);
        let wrong = range.parse(r#"{"key":"Zm9v!"}"#.into()).unwrap_err();
        assert!(wrong.contains("line 1"), "{wrong}");
        assert!(range.parse("{} {}".into()).is_err());
        let stream = method("/v3/watch").parse("{}\n{}".into());
        assert_eq!(stream.unwrap(), empty.repeat(2));
    }

    #[test]
    fn an_unknown_name_in_an_enumeration_is_refused_beside_any_unknown_fields() {
        let txn = method("/v3/kv/txn");
        let known = txn.parse(r#"{"compare":[{"result":"NOT_EQUAL"}]}"#.into());
        for json in [
            r#"{"compare":[{"result":"NOT_EQUAL"}]}"#,
            r#"{"x":[{"result":"y"}],"compare":[{"x":1,"result":"NOT_EQUAL"}]}"#,
            r#"{"compare":[{"result":"NOT_EQUAL"}],"x":null}"#,
        ] {
            assert_eq!(txn.parse(json.into()), Ok(known.clone().unwrap()));
            let misspelt = txn.parse(json.replace("NOT_EQUAL", "NOTEQUAL").into());
            assert!(misspelt.unwrap_err().contains("NOTEQUAL"), "{json}");
        }
    }

    #[test]
    fn responses_have_the_field_names_of_etcd() {
        let response = MemberListResponse {
            members: vec![Member {
                id: u64::MAX,
                peer_urls: vec!["http://a:1".to_owned()],
                is_learner: true,
                ..Member::default()
            }],
            ..MemberListResponse::default()
        };
        let message = response.encode_to_vec();
        let mut json = Vec::new();
        let output = method("/v3/cluster/member/list").output();
        let mut writer = JsonWriter::begin(output, message.len(), &mut json);
        writer.write(&message, &mut json).unwrap();
        assert_eq!(
            String::from_utf8(json).unwrap(),
            r#"{"members":[{"ID":"18446744073709551615","peerURLs":["http://a:1"],"isLearner":true}]}"#
        );
    }
}
