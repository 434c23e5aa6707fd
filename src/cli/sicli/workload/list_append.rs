//! The workload of Elle: transactions that read and append to the lists of several keys.
//!
//! A list is one value, with spaces between its elements. A client reads the lists that it will append to, and then sends all steps
//! as one transaction on the condition that those are unchanged. If one has changed, the transaction fails and is not repeated.

use std::sync::{Arc, atomic::Ordering};

use sisyphus_checker::history::ListStep;

use super::{
    Load,
    client::{key, record_error},
};
use crate::{
    client::{Client, ClientError},
    proto::etcdserverpb::{
        PutRequest, RangeRequest, RequestOp, TxnRequest, request_op::Request, response_op::Response,
    },
    requests::is_unchanged,
    rng::Rng,
};

/// The greatest number of steps in a transaction.
const STEPS_MAX: u64 = 4;

/// The average number of appends after which a key is replaced by a new one. Short lists keep the history linear in its length.
const APPENDS_PER_KEY: u64 = 16;

/// A client that issues random transactions, one at a time.
pub(super) struct ListClient {
    pub load: Arc<Load>,
    pub client: Client,
    /// The client's number; the `process` in the history.
    pub number: u64,
    pub rng: Rng,
}

impl ListClient {
    /// Issues transactions until the test ends.
    pub async fn run(mut self) {
        let (load, number) = (self.load.clone(), self.number);
        while !load.over.load(Ordering::Relaxed) {
            let (mut steps, began_us) = (self.draw(), load.clock.now_us());
            let recorder = load.recorder.as_ref();
            let op = recorder.map(|recorder| recorder.invoke_lists(number, began_us, &steps));
            let result = self.execute(&mut steps).await;
            let now_us = load.clock.now_us();
            if let Some((recorder, op)) = recorder.zip(op) {
                match &result {
                    Ok(true) => recorder.ok_lists(number, op, now_us, &steps),
                    Ok(false) => recorder.fail(number, op, now_us, "a list has changed"),
                    Err(error) => record_error(recorder, number, op, now_us, error),
                }
            }
            let is_read = steps.iter().all(|step| matches!(step, ListStep::Read(..)));
            match result {
                Ok(true) => load.succeeded(is_read, began_us, now_us),
                Ok(false) => load.stats.lock().conflict(),
                Err(error) => load.stats.lock().error(error),
            }
            load.done.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn draw(&mut self) -> Vec<ListStep> {
        let (args, elements) = (&self.load.args, &self.load.elements);
        let first = elements.load(Ordering::Relaxed) / (args.keys * APPENDS_PER_KEY) * args.keys;
        let mut steps = Vec::new();
        for _ in 0..=self.rng.below(STEPS_MAX) {
            let list = first + self.rng.below(args.keys);
            // etcd refuses two puts of one key in a transaction.
            let is_appended =
                |step: &ListStep| matches!(step, ListStep::Append(own, _) if *own == list);
            steps.push(
                match self.rng.chance(args.reads) || steps.iter().any(is_appended) {
                    true => ListStep::Read(list, None),
                    false => ListStep::Append(list, elements.fetch_add(1, Ordering::Relaxed)),
                },
            );
        }
        steps
    }

    /// Executes a transaction, and enters the lists that it read. Returns false if a list had changed.
    async fn execute(&mut self, steps: &mut [ListStep]) -> Result<bool, ClientError> {
        let mut message = TxnRequest::default();
        for step in &*steps {
            let request = match step {
                ListStep::Read(list, _) => Request::RequestRange(RangeRequest {
                    key: key(&self.load.prefix, *list),
                    ..RangeRequest::default()
                }),
                ListStep::Append(list, element) => {
                    let key = key(&self.load.prefix, *list);
                    let old = self
                        .client
                        .get(key.clone(), false)
                        .await?
                        .kv
                        .unwrap_or_default();
                    message
                        .compare
                        .push(is_unchanged(key.clone(), old.mod_revision));
                    let value = [&old.value[..], format!("{element} ").as_bytes()].concat();
                    Request::RequestPut(PutRequest {
                        key,
                        value: value.into(),
                        ..PutRequest::default()
                    })
                }
            };
            message.success.push(RequestOp {
                request: Some(request),
            });
        }
        let answer = self.client.txn(message).await?;
        if !answer.succeeded {
            return Ok(false);
        }
        let mut responses = answer.responses.into_iter();
        for step in steps {
            match (step, responses.next().and_then(|one| one.response)) {
                (ListStep::Append(..), Some(Response::ResponsePut(_))) => {}
                (ListStep::Read(_, read), Some(Response::ResponseRange(range))) => {
                    let value = range.kvs.first().map_or(&[][..], |kv| &kv.value);
                    let text = String::from_utf8_lossy(value);
                    *read = Some(text.split_whitespace().map(str::to_owned).collect());
                }
                _ => {
                    let failures = "the response does not answer every step".to_owned();
                    return Err(ClientError::Unknown { failures });
                }
            }
        }
        Ok(true)
    }
}
