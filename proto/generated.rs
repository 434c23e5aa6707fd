//! The generated protobuf types. They are documented in the .proto files.

/// The part of etcd's v3 API that nodes serve.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated from proto/etcd/rpc.proto"
)]
pub mod etcdserverpb {
    tonic::include_proto!("etcdserverpb");
}

/// Keys and values in etcd's API.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated from proto/etcd/kv.proto"
)]
pub mod mvccpb {
    tonic::include_proto!("mvccpb");
}

/// Users and roles in etcd's API.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated from proto/etcd/auth.proto"
)]
pub mod authpb {
    tonic::include_proto!("authpb");
}

/// etcd's Lock service.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated from proto/etcd/lock.proto"
)]
pub mod v3lockpb {
    tonic::include_proto!("v3lockpb");
}

/// etcd's Election service.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated from proto/etcd/election.proto"
)]
pub mod v3electionpb {
    tonic::include_proto!("v3electionpb");
}

/// The members and the state of a node, without a login.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated from proto/discovery.proto"
)]
pub mod sisyphuspb {
    tonic::include_proto!("sisyphuspb");
}

/// The commands for a mirror.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated from proto/mirror.proto"
)]
pub mod mirror {
    tonic::include_proto!("sisyphus.mirror");
}

/// The messages between nodes.
#[allow(missing_docs, clippy::all, reason = "generated from proto/peer.proto")]
pub mod peer {
    tonic::include_proto!("sisyphus.peer");
}

/// The repairs that need an operator.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated from proto/repair.proto"
)]
pub mod repair {
    tonic::include_proto!("sisyphus.repair");
}

/// The administration of shards.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated from proto/shards.proto"
)]
pub mod shards {
    tonic::include_proto!("sisyphus.shards");
}
