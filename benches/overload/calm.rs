//! The calm client. It gets, puts and renews a lease on one gRPC connection, and never retries.
//!
//! It has a thread of its own, so that the generator's greedy clients do not delay it.

use std::{
    cell::RefCell,
    thread::{JoinHandle, spawn},
    time::{Duration, Instant},
};

use sisyphus_bench_api::{Result, store::value};
use sisyphus_proto::generated::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, RangeRequest,
    kv_client::KvClient, lease_client::LeaseClient,
};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Request, Status, Streaming,
    metadata::AsciiMetadataValue,
    transport::{Channel, Endpoint},
};

use crate::{setup::CALM_KEYS, trial::Phase, wire::Login};

/// The pause between two gets, and between two puts.
const PAUSE: Duration = Duration::from_millis(5);

/// The time after which a call has failed. It is twice the server's default deadline.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The lifetime of the lease in seconds, which is etcd's minimum.
const TTL_S: i64 = 2;

/// The pause between two renewals.
const RENEWAL_PAUSE: Duration = Duration::from_millis(400);

/// The experience of the calm client.
#[derive(Debug, Default)]
pub struct Calls {
    /// The latency of each get, with the phase in which it ended.
    pub gets: Vec<(Phase, Duration)>,
    /// The latency of each put, with the phase in which it ended.
    pub puts: Vec<(Phase, Duration)>,
    /// A description of each call that has failed.
    pub failures: Vec<String>,
    /// True if the lease has expired.
    pub has_lost_lease: bool,
}

/// A running calm client. It ends when this is dropped.
pub struct Calm {
    /// The present phase.
    phase: watch::Sender<Phase>,
    thread: JoinHandle<Result<Calls>>,
}

impl Calm {
    /// Starts the client, and waits until it has its lease.
    pub async fn start(address: &str, login: Option<&Login>) -> Result<Calm> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true);
        let token = login.map(|it| it.token.parse()).transpose()?;
        let (phase, phases) = watch::channel(Phase::Baseline);
        let (ready, is_ready) = oneshot::channel();
        let run = async move || {
            let channel = endpoint.connect().await?;
            let client = Client {
                channel,
                token,
                phases,
                calls: RefCell::default(),
            };
            client.run(ready).await
        };
        let thread = spawn(move || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?
                .block_on(run())
        });
        let calm = Calm { phase, thread };
        match is_ready.await {
            Ok(()) => Ok(calm),
            Err(closed) => Err(calm.finish().await.err().unwrap_or(closed.into())),
        }
    }

    /// Assigns the calls that end from now on to a phase.
    pub fn enter(&self, phase: Phase) {
        self.phase.send_replace(phase);
    }

    /// Waits for the calls in flight, and for a last renewal.
    pub async fn finish(self) -> Result<Calls> {
        drop(self.phase);
        // A blocking wait would keep the connections of ended greedy clients open.
        while !self.thread.is_finished() {
            sleep(PAUSE).await;
        }
        self.thread
            .join()
            .map_err(|_| "the calm client has panicked")?
    }
}

/// The state of the client's thread.
struct Client {
    channel: Channel,
    token: Option<AsciiMetadataValue>,
    /// The present phase. The client ends when the sender is dropped.
    phases: watch::Receiver<Phase>,
    calls: RefCell<Calls>,
}

/// The two directions of a stream of renewals.
type Renewals = (
    mpsc::Sender<LeaseKeepAliveRequest>,
    Streaming<LeaseKeepAliveResponse>,
);

impl Client {
    async fn run(self, ready: oneshot::Sender<()>) -> Result<Calls> {
        let grant = self.request(LeaseGrantRequest { ttl: TTL_S, id: 0 });
        let lease = LeaseClient::new(self.channel.clone())
            .lease_grant(grant)
            .await?
            .into_inner()
            .id;
        // The trial may have been interrupted.
        let _ = ready.send(());
        let kv = || KvClient::new(self.channel.clone());
        let key = |number: usize| format!("{}{}", CALM_KEYS.start, number % 16).into();
        let get = async |number| {
            let get = RangeRequest {
                key: key(number),
                ..RangeRequest::default()
            };
            kv().range(self.request(get)).await.map(drop)
        };
        let put = async |number| {
            let put = PutRequest {
                key: key(number),
                value: value(number, 100),
                ..PutRequest::default()
            };
            kv().put(self.request(put)).await.map(drop)
        };
        let (gets, puts, ()) = tokio::join!(
            self.repeat("get", get),
            self.repeat("put", put),
            self.keep_alive(lease)
        );
        Ok(Calls {
            gets,
            puts,
            ..self.calls.into_inner()
        })
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }

    fn is_running(&self) -> bool {
        self.phases.has_changed().is_ok()
    }

    /// Repeats a call until the end. Returns the latencies, also of those that have failed.
    async fn repeat(
        &self,
        name: &str,
        call: impl AsyncFn(usize) -> tonic::Result<()>,
    ) -> Vec<(Phase, Duration)> {
        let mut latencies = Vec::new();
        while self.is_running() {
            let began = Instant::now();
            self.attempt(name, call(latencies.len())).await;
            latencies.push((*self.phases.borrow(), began.elapsed()));
            sleep(PAUSE).await;
        }
        latencies
    }

    /// Makes a call. Returns `None` after it has recorded a failure.
    async fn attempt<T>(
        &self,
        name: &str,
        call: impl Future<Output = tonic::Result<T>>,
    ) -> Option<T> {
        let late = |_| {
            Err(Status::deadline_exceeded(format!(
                "no response in {TIMEOUT:?}"
            )))
        };
        let result = timeout(TIMEOUT, call).await.unwrap_or_else(late);
        let record = |status: Status| {
            let phase = *self.phases.borrow();
            let failure = format!(
                "{name} in phase {phase:?}: {:?} {:.120}",
                status.code(),
                status.message()
            );
            self.calls.borrow_mut().failures.push(failure);
        };
        result.map_err(record).ok()
    }

    /// Renews the lease until it is lost, or until one renewal has begun after the end.
    async fn keep_alive(&self, lease: i64) {
        let mut stream = None;
        loop {
            let is_last = !self.is_running();
            let ttl = self
                .attempt("renewal", self.renew(lease, &mut stream))
                .await;
            let is_lost = ttl.is_some_and(|ttl| ttl <= 0);
            if is_lost || is_last {
                self.calls.borrow_mut().has_lost_lease = is_lost;
                return;
            }
            let mut phases = self.phases.clone();
            // This pause ends early at the end of the mix.
            let _ = timeout(RENEWAL_PAUSE, phases.wait_for(|_| false)).await;
        }
    }

    /// Renews the lease on the stream, or on a new one after a failure. Returns its remaining seconds.
    async fn renew(&self, id: i64, stream: &mut Option<Renewals>) -> tonic::Result<i64> {
        let ended = || Status::unavailable("the stream has ended");
        let renewal = LeaseKeepAliveRequest { id };
        let (requests, mut responses) = match stream.take() {
            Some((requests, responses)) => {
                requests.try_send(renewal).map_err(|_| ended())?;
                (requests, responses)
            }
            None => {
                // etcd sends its headers only with the first response.
                let (requests, queued) = mpsc::channel(1);
                requests.try_send(renewal).map_err(|_| ended())?;
                let request = self.request(ReceiverStream::new(queued));
                let response = LeaseClient::new(self.channel.clone())
                    .lease_keep_alive(request)
                    .await?;
                (requests, response.into_inner())
            }
        };
        let ttl = responses.message().await?.ok_or_else(ended)?.ttl;
        *stream = Some((requests, responses));
        Ok(ttl)
    }
}
