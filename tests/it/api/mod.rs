//! Tests of the HTTP and gRPC APIs, and of starting a node, with real nodes and sockets.

pub mod browser;
mod bursts;
pub mod call;
pub mod client;
mod client_package;
pub mod compression;
mod console;
mod console_memory;
mod deployed;
mod framing;
mod grpc;
mod http;
mod json;
mod jwt_keys;
mod leases;
mod members;
mod metrics;
pub mod node;
mod openapi;
mod start;
mod users;
mod watch_memory;
mod whole_store;
