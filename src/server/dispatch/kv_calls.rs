//! The unary calls of the KV service, nearly all calls that there are.
//!
//! They bypass tonic. Its router boxes and clones services for every call, and its codec treats every call as two streams;
//! together they take more CPU time than the service itself.

use hyper::{Request, Response, http::request::Parts};
use prost::Message;
use tonic::{Status, body::Body, metadata::MetadataMap};

use super::GrpcServices;
use crate::{
    api::grpc::errors,
    connections::UNCOUNTED_BYTES,
    messages::{AdmittedMessage, MessageReader},
    proto::etcdserverpb::kv_server::Kv,
    unary::{respond, respond_to_range},
};

/// The most conditions and operations that are decoded on a thread of the runtime.
const INLINE_ELEMENTS_MAX: usize = 2_048;

/// A unary method of the KV service.
#[derive(Clone, Copy)]
pub(super) enum KvMethod {
    Range,
    Put,
    Txn,
    DeleteRange,
}

impl KvMethod {
    /// Returns the method at `path`; `None` if it is left to tonic.
    pub fn at(path: &str) -> Option<KvMethod> {
        match path {
            "/etcdserverpb.KV/Range" => Some(KvMethod::Range),
            "/etcdserverpb.KV/Put" => Some(KvMethod::Put),
            "/etcdserverpb.KV/Txn" => Some(KvMethod::Txn),
            "/etcdserverpb.KV/DeleteRange" => Some(KvMethod::DeleteRange),
            _ => None,
        }
    }
}

impl GrpcServices {
    /// Executes a call of a method.
    pub(super) async fn call_kv(
        &self,
        method: KvMethod,
        request: Request<MessageReader>,
    ) -> Result<Response<Body>, Status> {
        let (mut parts, mut reader) = request.into_parts();
        let message = reader.next().await?;
        let message = message.ok_or_else(|| errors::invalid("the call has no message"))?;
        let memory = reader.memory().clone();
        drop(reader);
        let kv = &self.kv;
        let offload = &self.offload;
        match method {
            KvMethod::Range => {
                parts.extensions.insert(memory.for_services());
                let request = self.decode(parts, message).await?;
                let response = match Box::pin(kv.read_range(request)).await {
                    Ok((response, first_keys)) => {
                        respond_to_range(response, first_keys, &memory).await
                    }
                    Err(status) => Err(status),
                };
                memory.cancel_response();
                response
            }
            KvMethod::Put => {
                let response = kv.put(self.decode(parts, message).await?).await?;
                respond(response, &memory, offload).await
            }
            KvMethod::Txn => {
                let response = kv.txn(self.decode(parts, message).await?).await?;
                respond(response, &memory, offload).await
            }
            KvMethod::DeleteRange => {
                let response = kv.delete_range(self.decode(parts, message).await?).await?;
                respond(response, &memory, offload).await
            }
        }
    }

    async fn decode<M: Message + Default + 'static>(
        &self,
        parts: Parts,
        AdmittedMessage { data, elements }: AdmittedMessage,
    ) -> Result<tonic::Request<M>, Status> {
        let decoded = if elements > INLINE_ELEMENTS_MAX {
            let decoded = Box::pin(self.offload.run(move || M::decode(data))).await;
            decoded.map_err(errors::of_request)?
        } else if data.len() > UNCOUNTED_BYTES {
            M::decode(data)
        } else {
            // Slices of a small message would keep the buffer of the connection.
            M::decode(&data[..])
        };
        let message = decoded.map_err(|error| errors::invalid(&error.to_string()))?;
        let metadata = MetadataMap::from_headers(parts.headers);
        Ok(tonic::Request::from_parts(
            metadata,
            parts.extensions,
            message,
        ))
    }
}
