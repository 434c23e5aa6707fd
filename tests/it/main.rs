//! The integration tests: everything that needs whole nodes, sockets or processes. They are one program, because each
//! program compiles and links much of the server again. `cargo test --test it api::` runs one group.

mod all_seeds;
mod api;
mod backups;
mod certificates;
mod chaos;
mod cluster;
mod end_to_end;
mod etcd;
mod etcd_settings;
mod etcd_snapshots;
mod format1;
mod full_disk;
mod kube;
mod manual;
mod mirror;
mod peers;
mod program;
mod protocol;
mod record;
mod releases;
mod resp;
mod robustness;
mod safety;
mod shards;
mod sicli;
mod skipping;
mod support;
