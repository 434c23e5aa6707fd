//! gRPC reflection.

use prost::Message;
use prost_reflect::{DescriptorPool, prost_types::FileDescriptorProto};
use sisyphus::rpc::framing;
use tonic::{Code, Status};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, ServerReflectionResponse, server_reflection_request::MessageRequest,
    server_reflection_response::MessageResponse,
};

use super::{enable_users, ready};
use crate::{
    api::call::{RawCall, connect},
    support::Cluster,
};

/// Sends a request on a stream. Both versions have the same messages.
async fn ask(stream: &mut RawCall, request: MessageRequest) -> Result<MessageResponse, Status> {
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(request),
    };
    stream.send(framing::encode(&request).unwrap(), false);
    let response: ServerReflectionResponse = stream.next().await?;
    Ok(response.message_response.unwrap())
}

/// Adds a file to a pool, after those that it imports.
async fn load(stream: &mut RawCall, request: MessageRequest, pool: &mut DescriptorPool) {
    let Ok(MessageResponse::FileDescriptorResponse(found)) = ask(stream, request.clone()).await
    else {
        panic!("no file for {request:?}");
    };
    let file = FileDescriptorProto::decode(&found.file_descriptor_proto[0][..]).unwrap();
    for name in file.dependency.clone() {
        Box::pin(load(stream, MessageRequest::FileByFilename(name), pool)).await;
    }
    pool.add_file_descriptor_proto(file).unwrap();
}

#[tokio::test]
async fn both_versions_describe_the_services_of_the_port_to_everybody() {
    let cluster = Cluster::start_with("reflection", 1, &["--bcrypt-cost=4"]);
    let to = ready(&cluster, 0).await;
    enable_users(to).await;
    let connection = connect(to, 1 << 20).await;
    for version in ["v1", "v1alpha"] {
        let path = format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
        let mut stream = RawCall::begin(&connection, &path, &[]).await;
        let listed = ask(&mut stream, MessageRequest::ListServices(String::new())).await;
        let Ok(MessageResponse::ListServicesResponse(listed)) = listed else {
            panic!("{listed:?}");
        };
        let mut names: Vec<String> = listed
            .service
            .into_iter()
            .map(|service| service.name)
            .collect();
        names.sort();
        let expected = [
            "etcdserverpb.Auth",
            "etcdserverpb.Cluster",
            "etcdserverpb.KV",
            "etcdserverpb.Lease",
            "etcdserverpb.Maintenance",
            "etcdserverpb.Watch",
            "grpc.health.v1.Health",
            "grpc.reflection.v1.ServerReflection",
            "grpc.reflection.v1alpha.ServerReflection",
            "sisyphus.mirror.Mirror",
            "sisyphus.repair.Repair",
            "sisyphus.shards.Shards",
            "sisyphuspb.Discovery",
            "v3electionpb.Election",
            "v3lockpb.Lock",
        ];
        assert_eq!(names, expected);
        let mut pool = DescriptorPool::new();
        for name in names {
            let request = MessageRequest::FileContainingSymbol(name.clone());
            load(&mut stream, request, &mut pool).await;
            assert!(pool.get_service_by_name(&name).is_some(), "{name}");
        }
        let peer = MessageRequest::FileContainingSymbol("sisyphus.peer.Peer".to_owned());
        assert_eq!(
            ask(&mut stream, peer).await.unwrap_err().code(),
            Code::NotFound
        );
    }
}
