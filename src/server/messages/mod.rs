//! The admission of clients' messages: all of gRPC and of etcd's JSON API, unary or in a stream, compressed or not.
//!
//! A message of a few kilobytes can become gigabytes once it is inflated and decoded. So each one passes these steps, and
//! only then reaches a decoder:
//!
//! 1. Its announced length is checked.
//! 2. If it is large, its caller is checked, and it waits for its memory.
//! 3. It is received (`reader`) and inflated (`gzip`), in steps between which other tasks run.
//! 4. Its fields are counted (`fields`), and what they become is charged. Step 2 applies if only that makes it large.
//!
//! A message is large if it takes more than 64 KiB, decoded. In a cluster with users, a large one without a valid login
//! fails as the method itself would, so that etcd's clients log in again. Smaller ones are left to the method.
//!
//! # Invariants
//! * No request waits for memory while it holds some. The first charge has room for a transaction without nested ones. A
//!   request that needs more gets it at once, or fails.
//! * A refused message has no effect.

mod fields;
mod gzip;
mod reader;

use std::{sync::Arc, time::Duration};

use hyper::Request;
use tonic::Status;

pub(super) use self::{
    fields::{DESCRIPTORS, fields_max},
    reader::{AdmittedMessage, MessageReader},
};
use super::connections::{NO_REQUEST_MEMORY, RequestMemory, UNCOUNTED_BYTES};
use crate::{
    api::{
        access::Need,
        auth::{Authenticator, Credentials},
        etcd::not_done,
        grpc::{credentials_in, errors},
    },
    gateway::{Gateway, GatewayResult},
};

/// The maximum number of conditions and operations in a transaction with all its nested ones, unless a single one may have
/// more. It has room for 128 nested transactions of 128 operations.
const ELEMENTS_MAX: usize = 20_000;

/// The number of lists in a transaction: its conditions and its two branches.
const TXN_LISTS: usize = 3;

/// The rules for the messages of a node.
pub(super) struct MessageRules {
    pub gateway: Gateway,
    pub auth: Authenticator,
    /// The size of the largest message in bytes, before and after it is inflated.
    pub bytes_max: usize,
}

/// The admission of the messages of one request.
pub(super) struct MessageAdmission {
    rules: Arc<MessageRules>,
    credentials: Credentials,
    memory: RequestMemory,
}

impl MessageRules {
    /// Begins the admission of a call.
    pub fn admission<B>(
        self: &Arc<Self>,
        call: &Request<B>,
        memory: RequestMemory,
    ) -> MessageAdmission {
        MessageAdmission {
            rules: self.clone(),
            credentials: credentials_in(call.headers(), call.extensions().get().cloned()),
            memory,
        }
    }

    /// Returns the maximum number of conditions and operations in a message.
    pub fn elements_max(&self) -> usize {
        self.usual_elements().max(ELEMENTS_MAX)
    }

    /// Returns that number for a transaction without nested ones.
    fn usual_elements(&self) -> usize {
        self.gateway.operations_max().saturating_mul(TXN_LISTS)
    }

    /// Returns the longest time of each wait, and of inflating a message.
    fn timeout(&self) -> Duration {
        Duration::from_millis(self.gateway.limits().request_timeout_ms)
    }
}

impl MessageAdmission {
    /// Returns the memory of the request.
    pub fn memory(&self) -> &RequestMemory {
        &self.memory
    }

    /// Charges `bytes` that are about to be received or inflated, with room for elements that take `element_bytes` each.
    /// Errors: as for [`Self::charge`].
    pub async fn expect(&self, bytes: usize, element_bytes: usize) -> Result<(), Status> {
        if bytes <= UNCOUNTED_BYTES {
            return Ok(());
        }
        // An element has at least a key and a length.
        let elements = self.rules.usual_elements().min(bytes / 2);
        self.charge(bytes + elements * element_bytes).await
    }

    /// Raises the memory of the request to `bytes`. Errors: the caller may not have so much, or it is not available.
    pub async fn charge(&self, bytes: usize) -> Result<(), Status> {
        if bytes <= UNCOUNTED_BYTES {
            return Ok(());
        }
        match self.memory.try_grow(bytes) {
            Some(true) => Ok(()),
            Some(false) => {
                let account = self.memory.admitted().account();
                Err(errors::of_request(account.refuse(NO_REQUEST_MEMORY)))
            }
            None => Box::pin(self.take_first(bytes))
                .await
                .map_err(errors::of_request),
        }
    }

    /// Waits for the first memory of the request. Errors: the caller has not logged in, or the memory is not available in time.
    async fn take_first(&self, bytes: usize) -> GatewayResult {
        let MessageRules { gateway, auth, .. } = &*self.rules;
        let context = gateway.context(self.rules.timeout());
        let admitted = Need::Keys.admit((gateway, auth), &self.credentials, context);
        let context = admitted.await?;
        self.memory.take(bytes, gateway.remaining(&context)).await
    }
}

/// Returns the error for a message of more than `bytes_max`.
pub(super) fn too_large(bytes_max: usize) -> Status {
    not_done(Status::out_of_range(format!(
        "the message has more than {bytes_max} bytes without compression: send a smaller one"
    )))
}
