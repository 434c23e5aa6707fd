//! Many puts, in transactions that any etcd accepts.

use super::{CommandError, requests::transaction_of};
use crate::{
    client::Client,
    proto::etcdserverpb::{PutRequest, request_op::Request},
};

/// The most operations in a transaction, which is etcd's default limit.
pub(super) const OPERATIONS_MAX: usize = 128;

/// The size of keys and values in bytes at which a transaction is sent. etcd accepts requests of 1.5 MiB.
const TXN_BYTES: usize = 512 << 10;

/// The next transaction.
#[derive(Default)]
pub(super) struct PutBatch {
    puts: Vec<PutRequest>,
    /// The size of its keys and values.
    bytes: usize,
    /// The number of puts in the transactions that have succeeded.
    pub written: usize,
}

impl PutBatch {
    /// Adds the put of a key that the batch does not have. Sends the earlier ones if it does not fit.
    pub async fn add(&mut self, client: &mut Client, put: PutRequest) -> Result<(), CommandError> {
        let bytes = put.key.len() + put.value.len();
        if self.puts.len() == OPERATIONS_MAX || self.bytes + bytes > TXN_BYTES {
            self.send(client).await?;
        }
        self.bytes += bytes;
        self.puts.push(put);
        Ok(())
    }

    /// Sends the puts, if there are any.
    pub async fn send(&mut self, client: &mut Client) -> Result<(), CommandError> {
        let count = self.puts.len();
        if count > 0 {
            self.bytes = 0;
            let puts = self.puts.drain(..).map(Request::RequestPut);
            client.txn(transaction_of(puts)).await?;
            self.written += count;
        }
        Ok(())
    }
}
