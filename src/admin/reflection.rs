//! gRPC reflection, by which tools such as `grpcurl` learn the services of the port. Clients know it in two versions.

use prost::Message;
use prost_reflect::prost_types::FileDescriptorSet;
use tonic::service::Routes;
use tonic_reflection::{pb, server::Builder};

/// The package of the service between members, which has a port of its own.
const PEER_PACKAGE: &str = "sisyphus.peer";

const VALID: &str = "the compiled descriptors are valid";

/// Adds both versions of the service.
pub(super) fn add_to(routes: Routes) -> Routes {
    let v1 = described().build_v1().expect(VALID);
    let v1alpha = described().build_v1alpha().expect(VALID);
    routes.add_service(v1).add_service(v1alpha)
}

/// Returns the description of all services of the port, with etcd's names of fields.
fn described() -> Builder<'static> {
    let mut own = FileDescriptorSet::decode(sisyphus_proto::JSON_DESCRIPTORS).expect(VALID);
    own.file.retain(|file| file.package() != PEER_PACKAGE);
    Builder::configure()
        .register_file_descriptor_set(own)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(pb::v1::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(pb::v1alpha::FILE_DESCRIPTOR_SET)
}
