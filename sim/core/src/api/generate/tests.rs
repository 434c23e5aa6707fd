//! Compares the generated requests with the schema of the API.

use std::collections::BTreeSet;

use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MessageDescriptor, MethodDescriptor, ReflectMessage,
    Value,
};
use sisyphus::{rng::Rng, rpc::proto::v3electionpb::LeaderKey};

use super::{ClientMemory, OperationDraws, users::SETUP_STEPS};
use crate::plan::{ClientRole, Plan};

/// The methods, fields and values that are not generated, with the reasons.
const EXCUSED: [(&str, &str); 7] = [
    (
        "etcdserverpb.DowngradeRequest.",
        "the method is always refused",
    ),
    (
        "etcdserverpb.Maintenance.Downgrade",
        "it is refused beside the sockets",
    ),
    (
        "sisyphuspb.Discovery.",
        "joining nodes and the simulated clients call it",
    ),
    (
        "sisyphus.mirror.",
        "the operator of a mirror calls the functions behind this service",
    ),
    (
        "sisyphus.peer.",
        "peers exchange frames over the simulated network, not over this service",
    ),
    (
        "sisyphus.repair.",
        "the operator of a dispute calls the gateway behind this service",
    ),
    (
        "sisyphus.shards.",
        "the operators of shards call the gateway behind this service",
    ),
];

/// Adds the fields of a message and of those in it, and the values of their enumerations.
fn declared(message: &MessageDescriptor, names: &mut BTreeSet<String>) {
    for field in message.fields() {
        if !names.insert(field.full_name().to_owned()) {
            continue;
        }
        match field.kind() {
            Kind::Message(inner) => declared(&inner, names),
            Kind::Enum(values) => {
                names.extend(
                    values
                        .values()
                        .map(|value| format!("{} = {}", field.full_name(), value.number())),
                );
            }
            _ => {}
        }
    }
}

/// Adds the fields that are set in a message and in those in it, and the values of their enumerations.
fn used(message: &DynamicMessage, names: &mut BTreeSet<String>) {
    for field in message.descriptor().fields() {
        let is_set = message.has_field(&field);
        if is_set {
            names.insert(field.full_name().to_owned());
        }
        let value = message.get_field(&field);
        for value in value.as_list().unwrap_or(std::slice::from_ref(&value)) {
            match value {
                Value::Message(inner) if is_set => used(inner, names),
                Value::EnumNumber(number) => {
                    names.insert(format!("{} = {number}", field.full_name()));
                }
                _ => {}
            }
        }
    }
}

#[test]
fn every_method_field_and_variant_is_generated_or_excused() {
    let schema = DescriptorPool::decode(sisyphus_proto::JSON_DESCRIPTORS).unwrap();
    let services: Vec<_> = schema.services().collect();
    let methods: Vec<MethodDescriptor> = services
        .iter()
        .flat_map(|service| service.methods())
        .collect();
    let mut missing = BTreeSet::new();
    for method in &methods {
        missing.insert(method.full_name().to_owned());
        declared(&method.input(), &mut missing);
    }
    let mut memory = ClientMemory::default();
    (memory.revision, memory.leases, memory.lock) = (9, vec![8], "~l/8".into());
    (memory.setup_step, memory.needs_login) = (SETUP_STEPS, true);
    memory.leader = Some(LeaderKey {
        name: "~l0".into(),
        key: "~l0/8".into(),
        rev: 5,
        lease: 8,
    });
    let (plan, mut generated) = (Plan::draw(0), BTreeSet::new());
    for (number, role) in (0..10_000).zip(ClientRole::ETCD.into_iter().cycle()) {
        let draws = OperationDraws {
            rng: Rng::new(number),
            tag: number.to_string(),
            plan: &plan,
            memory: &memory,
        };
        let operation = draws.operation(role);
        let further = operation.further.iter().map(|(_, request)| request);
        for request in further.chain([&operation.request]) {
            let is_its =
                |method: &&MethodDescriptor| method.name().eq_ignore_ascii_case(request.method());
            let method = methods.iter().find(is_its).unwrap();
            generated.insert(method.full_name().to_owned());
            used(
                &DynamicMessage::decode(method.input(), &request.encode()[..]).unwrap(),
                &mut generated,
            );
        }
    }
    missing.retain(|name| !generated.contains(name));
    for (excused, reason) in EXCUSED {
        let before = missing.len();
        missing.retain(|name| !name.starts_with(excused));
        assert!(
            missing.len() < before,
            "{excused} needs no excuse: {reason}"
        );
    }
    assert!(
        missing.is_empty(),
        "neither generated nor excused: {missing:#?}"
    );
}
