//! A node's way to the source: its questions for the latest revision, and the requests that it passes on.
//!
//! One question serves all reads that wait when it is sent. Without reads it is repeated now and then, to measure the lag.

use std::{collections::VecDeque, sync::OnceLock, time::Duration};

use async_trait::async_trait;
use parking_lot::Mutex;

use super::{
    messages, setback,
    source::{SourceCluster, SourceError, SourceMember},
};
use crate::{
    client::ClientSecurity,
    env::{
        Clock, LogLimit, rare,
        task::{Notify, oneshot, timeout},
    },
    gateway::{GatewayResult, SHARD, SourceAccess, SourceContact},
    machine::{Reply, Request},
    node::{LeaseResult, Node},
    rpc::LeaseRequest,
    types::Revision,
};

/// The longest time between two questions.
const QUESTION_INTERVAL: Duration = Duration::from_millis(500);

/// The pause after a question that has failed.
const FAILURE_PAUSE: Duration = Duration::from_millis(50);

/// The most answers that are kept until their revisions arrive. Beyond it every second one is dropped.
const SAMPLES_MAX: usize = 256;

/// The way of one node.
pub(super) struct SourceLink {
    pub host: Node,
    pub clock: Clock,
    /// The configured addresses of the source.
    addresses: Vec<String>,
    security: ClientSecurity,
    /// The source, from its first use on.
    source: OnceLock<Result<SourceCluster, String>>,
    /// The reads that wait for the next question.
    waiting: Mutex<Vec<oneshot::Sender<GatewayResult<Revision>>>>,
    is_wanted: Notify,
    answers: Mutex<SourceAnswers>,
    warnings: LogLimit,
}

/// The results of a node's questions.
#[derive(Default)]
struct SourceAnswers {
    /// The revisions that have not arrived yet, each with the time at which it was first reported, in microseconds.
    samples: VecDeque<(Revision, u64)>,
    /// The last revision that was reported.
    latest: Revision,
    /// The time at which that was, in microseconds; at first that of the node's start.
    answered_us: u64,
    /// The failure of the last question.
    failure: Option<String>,
    /// The failure of the last attempt to follow, on the leader.
    following: Option<String>,
}

impl SourceLink {
    /// Creates the way of a node, without connecting.
    pub fn new(host: Node, addresses: Vec<String>, security: ClientSecurity, clock: Clock) -> Self {
        let answers = SourceAnswers {
            answered_us: clock.now_us(),
            ..SourceAnswers::default()
        };
        SourceLink {
            host,
            addresses,
            security,
            source: OnceLock::new(),
            waiting: Mutex::default(),
            is_wanted: Notify::new(),
            answers: Mutex::new(answers),
            warnings: LogLimit::new(clock.clone()),
            clock,
        }
    }

    /// Returns true if the node's settings name a source.
    pub fn is_configured(&self) -> bool {
        !self.addresses.is_empty()
    }

    /// Returns the source. Errors: the node does not know it.
    pub fn source(&self) -> Result<&SourceCluster, SourceError> {
        let mirrored = self.host.mirror().source;
        let mirrored = mirrored.ok_or_else(|| SourceError::NotSent("there is no source".into()))?;
        let open = || {
            SourceCluster::new(
                &self.addresses(),
                self.security.clone(),
                Some(mirrored.cluster),
            )
        };
        let source = self.source.get_or_init(open).as_ref();
        source.map_err(|why| SourceError::NotSent(why.clone()))
    }

    /// Returns a member of the source.
    pub async fn member(&self) -> Result<SourceMember<'_>, SourceError> {
        self.source()?.member().await
    }

    /// Returns the addresses of the source: the configured ones, or else those of the import.
    fn addresses(&self) -> Vec<String> {
        match self.host.mirror().source {
            Some(source) if !self.is_configured() => {
                source.addresses.split(',').map(str::to_owned).collect()
            }
            _ => self.addresses.clone(),
        }
    }

    /// Asks the source for its revision, again and again.
    pub async fn answer_questions(&self) {
        let mut check_us = 0;
        loop {
            let waiting = std::mem::take(&mut *self.waiting.lock());
            let answer = self.ask(&mut check_us).await;
            self.record(&answer);
            for waiter in waiting {
                drop(waiter.send(answer.clone()));
            }
            if answer.is_err() {
                self.clock.sleep(FAILURE_PAUSE).await;
            }
            let _ = timeout(QUESTION_INTERVAL, self.is_wanted.notified()).await;
        }
    }

    /// Asks once. If the time `check_us` has come, it also looks for the fence of another mirror, and sets the next time.
    async fn ask(&self, check_us: &mut u64) -> GatewayResult<Revision> {
        let own = self.own_revision();
        let member = self.member().await?;
        let revision = member.revision().await?;
        if revision < own {
            return Err(setback(behind(revision, own)));
        }
        let now_us = self.clock.now_us();
        if now_us >= *check_us
            && let Some(source) = self.host.mirror().source
        {
            if member.fences().await?.iter().any(|it| !source.owns(*it)) {
                return Err(setback(
                    "another mirror has fenced the source, and takes its place: use that one",
                ));
            }
            *check_us = now_us + QUESTION_INTERVAL.as_micros() as u64;
        }
        Ok(revision)
    }

    fn record(&self, answer: &GatewayResult<Revision>) {
        let now_us = self.clock.now_us();
        let own = self.own_revision();
        let mut answers = self.answers.lock();
        let revision = match answer {
            Ok(revision) => *revision,
            Err(error) => {
                if answers.failure.replace(error.to_string()).is_none() {
                    self.warn(error);
                }
                return;
            }
        };
        if revision > answers.latest {
            answers.samples.push_back((revision, now_us));
        }
        answers.latest = revision;
        answers.answered_us = now_us;
        answers.failure = None;
        answers.samples.retain(|(revision, _)| *revision > own);
        if answers.samples.len() > rare::bound("samples of a source", SAMPLES_MAX, 2) {
            answers.samples = answers.samples.iter().copied().step_by(2).collect();
        }
    }

    /// Records why the leader does not follow; `None` if it does, or if this node does not lead.
    pub fn report_following(&self, problem: Option<String>) {
        problem.iter().for_each(|it| self.warn(it));
        self.answers.lock().following = problem;
    }

    /// Logs a failure of the mirror, unless there are many, or its promotion has cut a step short.
    pub fn warn(&self, problem: &impl std::fmt::Display) {
        if self.host.mirror().source.is_some()
            && let Some(suppressed) = self.warnings.permit()
        {
            tracing::warn!("mirror: {problem}{suppressed}");
        }
    }

    fn own_revision(&self) -> Revision {
        self.host.stale(SHARD).map_or(0, |it| it.revision())
    }

    /// Returns a member for a request that can wait so long, and the time that is left then.
    async fn member_within(&self, time: Duration) -> GatewayResult<(SourceMember<'_>, Duration)> {
        let began_us = self.clock.now_us();
        let member = timeout(time, self.member()).await;
        let member = member.map_err(|_| setback("the source does not answer"))??;
        let spent = Duration::from_micros(self.clock.now_us() - began_us);
        Ok((member, time.saturating_sub(spent)))
    }
}

/// Returns the reason why a source at `revision` is not continued by a mirror at `own`.
pub(super) fn behind(revision: Revision, own: Revision) -> String {
    format!(
        "the source is at revision {revision}, before the mirror's {own}, so it was restored or replaced"
    )
}

#[async_trait]
impl SourceAccess for SourceLink {
    async fn revision(&self) -> GatewayResult<Revision> {
        let (waiter, answer) = oneshot::channel();
        self.waiting.lock().push(waiter);
        self.is_wanted.notify_one();
        (answer.await).unwrap_or_else(|_| Err(setback("this node is stopping")))
    }

    async fn write(&self, request: Request, within: Duration) -> GatewayResult<Reply> {
        let (member, within) = self.member_within(within).await?;
        messages::write(&member, request, within).await
    }

    async fn lease(&self, request: LeaseRequest, within: Duration) -> GatewayResult<LeaseResult> {
        let (member, within) = self.member_within(within).await?;
        Ok(match request {
            LeaseRequest::KeepAlive(id) => LeaseResult::Lease(member.renew(id, within).await?),
            LeaseRequest::TimeToLive(id) => LeaseResult::Lease(member.lease_time(id).await?),
            LeaseRequest::List => LeaseResult::All(member.lease_ids().await?),
        })
    }

    fn contact(&self) -> SourceContact {
        let own = self.own_revision();
        let answers = self.answers.lock();
        let mut lacking = answers.samples.iter().filter(|(it, _)| *it > own);
        let silent_us = self.clock.now_us() - answers.answered_us;
        let is_silent =
            answers.failure.is_some() || silent_us > 2 * QUESTION_INTERVAL.as_micros() as u64;
        let lag_us = match lacking.next() {
            Some((_, reported_us)) => self.clock.now_us() - reported_us,
            None if is_silent => silent_us,
            None => 0,
        };
        SourceContact {
            addresses: self.addresses().join(","),
            revision: answers.latest,
            lag: Duration::from_micros(lag_us),
            problem: answers.failure.clone().or(answers.following.clone()),
        }
    }
}
