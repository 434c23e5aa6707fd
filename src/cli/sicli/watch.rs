//! `sicli watch`: prints changes as they happen.

use bytes::Bytes;
use serde_json::json;
use tokio_stream::wrappers::ReceiverStream;

use super::{
    ClusterSession, CommandError, CommandResult,
    args::{WatchArgs, bytes},
    endpoints::{Endpoints, describe_error},
    kv::{json_kv, prefix_range},
    output::{Output, format_bytes, json_bytes},
};
use crate::{
    api::etcd::signed,
    env::task::{Sender, channel},
    proto::{
        etcdserverpb::{
            WatchCreateRequest, WatchRequest, WatchResponse, watch_client::WatchClient,
            watch_request::RequestUnion,
        },
        mvccpb::{Event, event::EventType},
    },
};

/// Watches until the process ends. If a node fails, the next one continues after the last event.
pub(super) async fn run(
    session: &ClusterSession,
    args: WatchArgs,
    output: &Output,
) -> CommandResult {
    let key = bytes(args.key);
    let mut create = WatchCreateRequest {
        range_end: match args.prefix {
            true => prefix_range(key.clone()).1,
            false => Bytes::new(),
        },
        key,
        start_revision: signed(args.from.unwrap_or(0)),
        ..WatchCreateRequest::default()
    };
    let mut endpoints = Endpoints::new(session);
    let mut attempts = 0;
    loop {
        let ended = follow(&endpoints, &mut create, output).await?;
        tracing::debug!("{}: {ended}", endpoints.address());
        attempts += 1;
        if attempts == endpoints.len() && create.start_revision == 0 {
            return Err(CommandError::unknown(ended));
        }
        endpoints.advance().await;
    }
}

/// Prints the events of one node, and moves the start of the watch behind them. Returns the reason why they ended.
async fn follow(
    endpoints: &Endpoints<'_>,
    create: &mut WatchCreateRequest,
    output: &Output,
) -> Result<String, CommandError> {
    let (requests, _open) = requests(create.clone()).await;
    let watched = endpoints.call(requests, |channel, requests| async move {
        WatchClient::new(channel).watch(requests).await
    });
    let mut responses = match watched.await {
        Ok(responses) => responses,
        Err(status) => return Ok(describe_error(&status)),
    };
    loop {
        let response: WatchResponse = match responses.message().await {
            Ok(Some(response)) => response,
            Ok(None) => return Ok("the server ended the watch".to_owned()),
            Err(status) => return Ok(describe_error(&status)),
        };
        if response.canceled {
            let reason = match response.compact_revision {
                0 => response.cancel_reason,
                oldest => format!("the revision is compacted: begin with --from {oldest} or later"),
            };
            return Err(CommandError::usage(reason));
        }
        for event in &response.events {
            print(event, output)?;
        }
        // The first response has the present revision, but the events since `--from` are still to come.
        let is_partial = response.fragment || response.created && create.start_revision > 0;
        if let Some(header) = response.header.filter(|_| !is_partial) {
            create.start_revision = create.start_revision.max(header.revision + 1);
        }
    }
}

/// Returns a stream with one request, which stays open as long as the sender exists.
async fn requests(
    create: WatchCreateRequest,
) -> (ReceiverStream<WatchRequest>, Sender<WatchRequest>) {
    let (sender, requests) = channel(1);
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let _ = sender.send(request).await;
    (ReceiverStream::new(requests), sender)
}

fn print(event: &Event, output: &Output) -> std::io::Result<()> {
    let Some(kv) = &event.kv else {
        return Ok(());
    };
    match event.r#type() {
        EventType::Put => {
            let text = format!(
                "put\t{}\t{}",
                format_bytes(&kv.key),
                format_bytes(&kv.value)
            );
            let mut value = json_kv(kv);
            value["event"] = json!("put");
            output.answer(&text, &value)
        }
        EventType::Delete => {
            let text = format!("delete\t{}", format_bytes(&kv.key));
            let value = json!({
                "event": "delete", "key": json_bytes(&kv.key), "mod_revision": kv.mod_revision,
            });
            output.answer(&text, &value)
        }
    }
}
