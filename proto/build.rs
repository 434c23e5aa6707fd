//! Compiles the .proto files without an installed protoc. The twin `sim/product` runs this script too, for madsim's
//! services.

#![expect(
    clippy::disallowed_methods,
    reason = "a build script runs outside every simulation"
)]

use std::path::PathBuf;

/// Every .proto file with a message or service of its own, relative to `proto/`.
const FILES: [&str; 10] = [
    "etcd/auth.proto",
    "etcd/kv.proto",
    "etcd/rpc.proto",
    "etcd/lock.proto",
    "etcd/election.proto",
    "discovery.proto",
    "mirror.proto",
    "peer.proto",
    "repair.proto",
    "shards.proto",
];

/// The fields of `StatusResponse` that came after release 0.4. Programs build its types from literals and implement its services,
/// so later additions are only in the descriptors. `src/admin/etcd_additions.rs` serves them. They must be the last ones in their
/// message, service and file, because comments are found by position.
const LATER_STATUS_FIELDS: [&str; 3] = ["storageVersion", "dbSizeQuota", "downgradeInfo"];

/// The method that came after release 0.4, and the beginning of the names of its messages.
const DOWNGRADE: &str = "Downgrade";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let manifest = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?);
    let proto = match cfg!(feature = "simulated") {
        true => manifest.join("../../proto"),
        false => manifest,
    };
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let descriptors = out.join("descriptors.bin");
    let mut set = protox::compile(FILES, [&proto])?;
    let mut released = set.clone();
    for file in &mut released.file {
        file.message_type
            .retain(|message| !message.name().starts_with(DOWNGRADE));
        for service in &mut file.service {
            service.method.retain(|method| method.name() != DOWNGRADE);
        }
        for message in &mut file.message_type {
            let is_status = message.name() == "StatusResponse";
            message
                .field
                .retain(|field| !is_status || !LATER_STATUS_FIELDS.contains(&field.name()));
        }
    }
    std::fs::write(
        &descriptors,
        protox::prost::Message::encode_to_vec(&released),
    )?;
    // etcd's JSON has the name `peerURLs`, which the generated code would turn into `peer_ur_ls`.
    let messages = set.file.iter_mut().flat_map(|file| &mut file.message_type);
    for field in messages.flat_map(|message| &mut message.field) {
        if field.json_name().ends_with("URLs") {
            field.name = field.json_name.clone();
        }
    }
    let names = protox::prost::Message::encode_to_vec(&set);
    std::fs::write(out.join("json_descriptors.bin"), names)?;
    for file in FILES {
        println!("cargo:rerun-if-changed={}", proto.join(file).display());
    }
    #[cfg(feature = "simulated")]
    madsim_tonic_build::configure()
        .file_descriptor_set_path(&descriptors)
        .skip_protoc_run()
        // It would name the files relative to the manifest, where they are not, and cargo would
        // build everything anew every time. The files are named above.
        .emit_rerun_if_changed(false)
        .bytes(["."])
        .compile_protos(&FILES, &[proto.to_string_lossy().as_ref()])?;
    // The real services, with our own buffers.
    tonic_prost_build::configure()
        .file_descriptor_set_path(&descriptors)
        .skip_protoc_run()
        .emit_rerun_if_changed(false)
        .bytes(".")
        .codec_path("crate::Buffered")
        .compile_protos(&FILES, &[proto.to_string_lossy().as_ref()])?;
    Ok(())
}
