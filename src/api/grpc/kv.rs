//! etcd's KV service.

use std::sync::Arc;

use tonic::{Request, Response, Status, codegen::tokio_stream::wrappers::ReceiverStream};

use super::{
    Frontend, ResponseMemory, errors,
    frontend::{header, min_revision},
};
use crate::{
    api::{
        etcd::{self, EncodedKeys, HeaderFields, InvalidRequest, RangeRead, SKIP_COUNT},
        request::add_staleness,
    },
    env::{
        rare,
        task::{Sender, channel, yield_now},
    },
    gateway::{
        Consistency, GatewayError, RangePages, RequestContext, WriteReply,
        admission::AdmittedRequest,
    },
    machine::{RangeEnd, Txn},
    proto::etcdserverpb::{
        CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
        PutResponse, RangeRequest, RangeResponse, RangeStreamResponse, TxnRequest, TxnResponse,
        kv_server::Kv,
    },
};

/// The [weight](etcd::txn_weight) of the heaviest transaction that is parsed on a thread of the runtime.
const INLINE_WEIGHT_MAX: usize = 128 << 10;

/// The size of the largest list in bytes. gRPC clients accept no message of 2 GiB.
const LIST_BYTES_MAX: usize = 2_000_000_000;

/// Implementation of etcd's KV service.
#[derive(Clone)]
pub struct KvService {
    frontend: Frontend,
}

impl KvService {
    /// Creates the service.
    pub fn new(frontend: Frontend) -> Self {
        KvService { frontend }
    }

    /// Executes a transaction with the identity and the deadline of its request.
    async fn write<T: Sync>(
        &self,
        method: &'static str,
        request: &Request<T>,
        txn: Txn,
    ) -> Result<(HeaderFields, WriteReply), Status> {
        let identity = self.frontend.identity(request.metadata())?;
        let context = self.frontend.admit(method, request).await?;
        let context = context.identified_by(identity);
        let written = self.frontend.gateway.transact(txn, &context).await;
        let written = written.map_err(errors::of_request)?;
        let header = self.frontend.header(written.reply.revision, written.term);
        Ok((header, written))
    }
}

impl KvService {
    /// Reads a range. Returns its response, and the keys that come before those in it.
    #[doc(hidden)]
    pub async fn read_range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<(Response<RangeResponse>, EncodedKeys), Status> {
        let context = self.frontend.admit("KV/Range", &request).await?;
        let least = min_revision(request.metadata())?;
        let skip_count = header(request.metadata(), SKIP_COUNT).is_some();
        let (_, extensions, request) = request.into_parts();
        let grow = |bytes| {
            let memory: Option<&Arc<dyn ResponseMemory>> = extensions.get();
            async move {
                match memory {
                    _ if bytes > LIST_BYTES_MAX => Err(GatewayError::TooLarge(format!(
                        "a response cannot have more than {LIST_BYTES_MAX} bytes: read the range in pages, with `limit`"
                    ))),
                    Some(memory) => memory.grow_list(bytes).await,
                    None => Ok(()),
                }
            }
        };
        let mut read = etcd::range(request).map_err(errors::of_invalid_request)?;
        read.query.skip_count = skip_count;
        let consistency = match least {
            None if !read.stale => Consistency::Linearizable,
            _ => Consistency::Stale(least.unwrap_or(0)),
        };
        let gateway = &self.frontend.gateway;
        let mut first_keys = EncodedKeys::default();
        let reply = match read.post.delegate(&read.query) {
            Some((query, selection)) => {
                let offload = |work| self.frontend.offload.run(work);
                let read = gateway.read_selected_within(
                    query,
                    &selection,
                    consistency,
                    &context,
                    grow,
                    offload,
                );
                Box::pin(read).await
            }
            // Clients that skip the count read page by page, and a single key is one page.
            None if skip_count || read.query.keys.end == RangeEnd::Single => {
                gateway.query(read.query, consistency, &context).await
            }
            None => {
                let join = EncodedKeys::add;
                let read = gateway.read_whole_within(read.query, consistency, &context, grow, join);
                Box::pin(read).await.map(|(reply, keys)| {
                    first_keys = keys;
                    reply
                })
            }
        };
        let reply = reply.map_err(errors::of_request)?;
        let header = self.frontend.header(reply.revision, reply.term);
        let response = etcd::range_response(header, &read.post, reply.page);
        let mut response = Response::new(response.map_err(errors::of_invalid_request)?);
        add_staleness(response.metadata_mut().as_mut(), reply.behind);
        Ok((response, first_keys))
    }

    /// Sends a range page by page. Each page has the usual time or that of the call; the time for all is not limited.
    async fn send_range(
        self,
        read: RangeRead,
        call: RequestContext,
        parts: Sender<Result<RangeStreamResponse, Status>>,
    ) {
        let consistency = match read.stale {
            true => Consistency::Stale(0),
            false => Consistency::Linearizable,
        };
        let mut pages = RangePages::new(read.query, consistency);
        let mut first = None;
        while !pages.is_complete() {
            let mut context = self.frontend.step_context(&call.caller);
            context.deadline_us = context.deadline_us.max(call.deadline_us);
            let page = self.frontend.gateway.query_page(&mut pages, &context).await;
            let part = page.map_err(errors::of_request).and_then(|reply| {
                // The store may change meanwhile, but all pages show it as it was at the first one.
                let (count, revision) = *first.get_or_insert((reply.page.count, reply.revision));
                let header = self.frontend.header(revision, reply.term);
                let part = etcd::range_response(header, &read.post, reply.page);
                let mut part = part.map_err(errors::of_invalid_request)?;
                part.count = etcd::signed(count);
                Ok(part)
            });
            let part = part.map(|part| match pages.is_complete() {
                true => part,
                false => RangeResponse {
                    kvs: part.kvs,
                    ..RangeResponse::default()
                },
            });
            let has_failed = part.is_err();
            let part = part.map(|part| RangeStreamResponse {
                range_response: Some(part),
            });
            if parts.send(part).await.is_err() || has_failed {
                return;
            }
        }
    }
}

/// Takes the message out of a request. The metadata remains for [`KvService::write`].
fn take<T: Default>(request: &mut Request<T>) -> T {
    std::mem::take(request.get_mut())
}

#[tonic::async_trait]
impl Kv for KvService {
    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let (mut response, first_keys) = self.read_range(request).await?;
        first_keys.prepend_to(response.get_mut());
        Ok(response)
    }

    type RangeStreamStream = ReceiverStream<Result<RangeStreamResponse, Status>>;

    async fn range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        let context = self.frontend.admit("KV/RangeStream", &request).await?;
        let read = etcd::range(request.into_inner()).map_err(errors::of_invalid_request)?;
        if read.post.needs_all() {
            let unsupported = InvalidRequest::Unsupported("a sorted or filtered stream");
            return Err(errors::of_invalid_request(unsupported));
        }
        let (parts, stream) = channel(1);
        AdmittedRequest::spawn(self.clone().send_range(read, context, parts));
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn put(&self, mut request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let put = etcd::put(take(&mut request)).map_err(errors::of_invalid_request)?;
        let (header, written) = self.write("KV/Put", &request, put.txn).await?;
        let response =
            etcd::put_response(header, written.reply).map_err(errors::of_invalid_request)?;
        Ok(Response::new(response))
    }

    async fn delete_range(
        &self,
        mut request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let delete = etcd::delete_range(take(&mut request)).map_err(errors::of_invalid_request)?;
        let (header, written) = self.write("KV/DeleteRange", &request, delete.txn).await?;
        let response = etcd::delete_range_response(header, written.reply);
        Ok(Response::new(response.map_err(errors::of_invalid_request)?))
    }

    async fn txn(&self, mut request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let (message, operations_max) =
            (take(&mut request), self.frontend.gateway.operations_max());
        let inline_max = rare::bound("weight of an inline transaction", INLINE_WEIGHT_MAX, 128);
        let is_light = etcd::txn_weight(&message) <= inline_max;
        let parse = move || etcd::txn_within(message, operations_max);
        let txn = if is_light {
            parse()
        } else {
            let parsed = Box::pin(self.frontend.offload.run(parse)).await;
            parsed.map_err(errors::of_request)?
        };
        let mut txn = txn.map_err(errors::of_invalid_request)?;
        if self.frontend.gateway.has_whole_ranges() || !txn.txn.writes() {
            txn.delegate_selections();
        }
        let (header, written) = self.write("KV/Txn", &request, txn.txn).await?;
        if !is_light {
            // The execution of its reads has just had the thread.
            yield_now().await;
        }
        let response = etcd::txn_response(header, &txn.steps, written.reply);
        Ok(Response::new(response.map_err(errors::of_applied_request)?))
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        let context = self.frontend.admit("KV/Compact", &request).await?;
        let CompactionRequest { revision, physical } = request.into_inner();
        let revision = etcd::or_zero(revision);
        let gateway = &self.frontend.gateway;
        let compacted = Box::pin(gateway.compact_history(revision, physical, &context)).await;
        let compacted = compacted.map_err(errors::of_request)?;
        let header = self.frontend.header_of(&compacted);
        Ok(Response::new(CompactionResponse { header }))
    }
}
