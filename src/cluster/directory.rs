//! The view of the cluster that a node shares with its connections, while it changes.

mod dismissal;

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicBool},
};

use parking_lot::Mutex;

use super::{
    ClusterOrigin, ClusterView, Hello, Member, Members, NotStartedClaim, PeerRejected,
    PeerRejection, StatedOrigin,
    identity::{IdentityReports, StatedIds},
    processes::{AcceptedProcesses, MemberProcess},
};
use crate::{
    env::{Clock, LogLimit, rare, task::watch},
    types::{Endpoint, NodeId, Scheme},
};

/// Maximum number of peers whose last rejection is stored, so that it is logged once.
const REJECTED_MAX: usize = 64;

/// A shared [`ClusterView`]. The transport follows it: it connects to the members, and accepts streams from
/// them alone. Clones share the same view.
#[derive(Clone, Debug)]
pub struct Directory {
    shared: Arc<SharedView>,
}

#[derive(Debug)]
struct SharedView {
    view: watch::Sender<ClusterView>,
    origin: watch::Sender<ClusterOrigin>,
    /// The last rejection of each peer.
    rejected: Mutex<BTreeMap<NodeId, String>>,
    warnings: LogLimit,
    /// True if this node is an initial member.
    is_initial: bool,
    /// True while no other member votes.
    is_sole_voter: AtomicBool,
    /// The number that this process has drawn.
    process: Option<u64>,
    processes: Mutex<AcceptedProcesses>,
    /// The ids that the data directory had before `force-new-cluster`.
    former_dirs: Mutex<Vec<u64>>,
    reports: watch::Sender<IdentityReports>,
    clock: Clock,
}

/// An accepted stream of a peer. As long as it exists, this node also connects to the URL that the peer announced.
#[derive(Debug)]
pub struct AcceptedStream {
    directory: Directory,
    hello: Hello,
    number: u64,
    /// The sender; `None` if it has stated no number, as release 0.3 does.
    process: Option<MemberProcess>,
}

impl Directory {
    /// Creates a directory with what a node knows when it starts.
    pub fn new(view: ClusterView, clock: Clock) -> Directory {
        Directory::of_process(view, clock, None)
    }

    /// Does the same for a process that has drawn this number.
    #[doc(hidden)]
    pub fn of_process(view: ClusterView, clock: Clock, process: Option<u64>) -> Directory {
        Directory {
            shared: Arc::new(SharedView {
                is_initial: view.founders_digest != 0,
                view: watch::channel(view).0,
                origin: watch::Sender::new(ClusterOrigin::default()),
                rejected: Mutex::default(),
                warnings: LogLimit::new(clock.clone()),
                process,
                processes: Mutex::default(),
                former_dirs: Mutex::default(),
                is_sole_voter: AtomicBool::new(false),
                reports: watch::Sender::new(IdentityReports::default()),
                clock,
            }),
        }
    }

    /// Returns the ids that a stream to `to` states.
    #[doc(hidden)]
    pub fn stated_ids(&self, to: NodeId) -> StatedIds {
        let view = self.shared.view.borrow();
        StatedIds {
            process: self.shared.process,
            receiver_dir: view.data_dirs(to).next(),
            is_published: view.is_published(),
        }
    }

    /// Sets the ids that the data directory had before `force-new-cluster`.
    #[doc(hidden)]
    pub fn set_former_dirs(&self, ids: Vec<u64>) {
        *self.shared.former_dirs.lock() = ids;
    }

    /// Returns the view, for changes to be awaited.
    pub fn watch(&self) -> watch::Receiver<ClusterView> {
        self.shared.view.subscribe()
    }

    /// The limit on log messages about peers.
    pub fn warnings(&self) -> &LogLimit {
        &self.shared.warnings
    }

    /// Replaces the agreed members by the applied list. Connections to new members begin, those to moved
    /// members are made anew, and those to removed members end.
    pub fn set_agreed(&self, members: &Members) {
        if self.shared.view.borrow().agreed != *members {
            self.shared.view.send_modify(|view| {
                (view.agreed, view.founders_digest) = (members.clone(), 0);
            });
            self.shared.origin.send_modify(ClusterOrigin::settle);
        }
    }

    /// Sets the data with which this node began, once its data directory is open.
    #[doc(hidden)]
    pub fn set_origin(&self, origin: ClusterOrigin) {
        self.shared.origin.send_replace(origin);
    }

    /// Returns the origin, for changes to be awaited.
    #[doc(hidden)]
    pub fn origin(&self) -> watch::Receiver<ClusterOrigin> {
        self.shared.origin.subscribe()
    }

    /// Checks that the sender of an accepted stream has the same past as this node. Errors: the reason for rejecting it.
    #[doc(hidden)]
    pub fn admit(
        &self,
        from: NodeId,
        claim: Option<NotStartedClaim>,
        origin: Option<StatedOrigin>,
    ) -> Result<(), String> {
        // A rival's origin must not be adopted.
        self.admit_claim(from, claim)?;
        self.admit_origin(from, origin)
    }

    /// Checks the origin that a sender states.
    fn admit_origin(&self, from: NodeId, stated: Option<StatedOrigin>) -> Result<(), String> {
        let mut admitted = Ok(());
        self.shared
            .origin
            .send_modify(|origin| admitted = origin.admit(stated));
        let to = self.shared.view.borrow().node;
        admitted.map_err(|reason| format!("{from} connects to {to}, but {reason}"))
    }

    /// Returns the claim for a stream to `to`; `None` if that node is known to have started.
    #[doc(hidden)]
    pub fn claim_about(&self, to: NodeId) -> Option<NotStartedClaim> {
        let is_initial = self.shared.is_initial;
        (self.shared.view.borrow().awaits(to)).then_some(NotStartedClaim { is_initial })
    }

    /// Checks the claim of a sender.
    fn admit_claim(&self, from: NodeId, claim: Option<NotStartedClaim>) -> Result<(), String> {
        let view = self.shared.view.borrow();
        if !claim.is_some_and(|claim| view.is_rival(from, claim)) {
            return Ok(());
        }
        let to = view.node;
        Err(format!(
            "{from} has bootstrapped a second cluster of this name, without the data of {to}: listing new nodes in \
             `members` does not add them. Back up what clients have written to the new nodes, stop them, empty their \
             data directories, and start them with --join and the client address of {to}"
        ))
    }

    /// Withdraws the URLs in a stored list, if the configuration has moved the whole cluster. To be called before that list is set.
    #[doc(hidden)]
    pub fn compare_stored(&self, stored: &Members) {
        let relocated = self.shared.view.borrow().relocated(stored);
        if relocated.is_empty() {
            return;
        }
        tracing::warn!(
            "`members` has new addresses for this node and all others, so their stored addresses are not tried: if \
             they have not moved, correct `members`"
        );
        (self.shared.view).send_modify(|view| view.announced.withdraw(relocated.into_iter()));
    }

    /// Replaces the pending members; an empty list if none are pending.
    pub fn set_pending(&self, members: Members) {
        if self.shared.view.borrow().pending != members {
            self.shared.view.send_modify(|view| view.pending = members);
        }
    }

    /// Replaces the members that another node reported. The rejections of strangers end with their list.
    pub fn set_learned(&self, members: Members) {
        if self.shared.view.borrow().learned != members {
            self.shared.view.send_modify(|view| {
                let mut rejections = std::mem::take(&mut view.rejections);
                rejections.retain(|by, _| !view.may_be_stranger(*by));
                (view.rejections, view.learned) = (rejections, members);
            });
        }
    }

    /// Sets the URL that this node announces. Its streams are opened again, because a peer may know no other.
    #[doc(hidden)]
    pub fn set_peer_url(&self, url: Option<Endpoint>) {
        self.shared.view.send_modify(|view| view.peer_url = url);
    }

    /// The client URLs of all known members that have published one.
    pub fn client_urls(&self) -> Vec<String> {
        let view = self.shared.view.borrow();
        let members = view.all().filter(|it| !view.announced.is_withdrawn(it));
        let endpoints = members.filter_map(|member| member.client.as_ref());
        endpoints.map(ToString::to_string).collect()
    }

    /// Returns the applied members with their most recent URLs, as far as this node knows them. A restarted node has not
    /// applied its log before there is a leader, and returns the last list in that log.
    pub fn latest(&self, applied: &Members) -> Members {
        let view = self.shared.view.borrow();
        // Before the first applied list, the members are those of today's configuration.
        let is_configured = applied.iter().all(|member| !member.started);
        let members = match is_configured && !view.pending.is_empty() {
            true => &view.pending,
            false => applied,
        };
        Members::founding(members.iter().map(|member| Member {
            peer: view.latest_url(member.id).or_else(|| member.peer.clone()),
            ..member.clone()
        }))
    }

    /// Returns true if the member has published an encrypted URL for the other members.
    pub fn is_encrypted(&self, id: NodeId) -> bool {
        let view = self.shared.view.borrow();
        let peer = view.member(id).and_then(|member| member.peer.as_ref());
        peer.is_some_and(|peer| peer.scheme == Scheme::Https)
    }

    /// Returns true if a node with certificates talks to this one without them: it has started as a member, and no list
    /// says that it has published an encrypted URL, or has been removed.
    pub fn is_unencrypted_member(&self, id: NodeId) -> bool {
        let view = self.shared.view.borrow();
        let lists = [&view.agreed, &view.pending, &view.learned];
        let published = || {
            let listed = lists.iter().filter_map(|members| members.get(id));
            listed.filter(|member| member.started)
        };
        let is_plain = |member: &Member| {
            let peer = member.peer.as_ref();
            peer.is_some_and(|peer| peer.scheme == Scheme::Http)
        };
        let was_removed = lists.iter().any(|members| members.was_removed(id));
        !was_removed && published().next().is_some() && published().all(is_plain)
    }

    /// Returns true if this node tries `url` to reach `to`.
    pub fn connects_to(&self, to: NodeId, url: &Endpoint) -> bool {
        let view = self.shared.view.borrow();
        to != view.node && view.urls(to).contains(url)
    }

    /// Returns the first message of a stream to `to`.
    pub fn hello(&self, to: NodeId) -> Hello {
        self.shared.view.borrow().hello(to)
    }

    /// Checks the first message of a stream. Logs a rejection unless it is the same as the sender's last one.
    pub fn accept(&self, hello: Hello) -> Result<AcceptedStream, PeerRejected> {
        Ok(self.accept_from(hello, StatedIds::default())?)
    }

    /// Does the same for a sender that states further ids.
    #[doc(hidden)]
    pub fn accept_from(
        &self,
        hello: Hello,
        stated: StatedIds,
    ) -> Result<AcceptedStream, PeerRejection> {
        let process = stated.process.map(|number| MemberProcess {
            member: hello.from,
            data_dir_id: hello.data_dir_id,
            number,
        });
        let checked = self.check(&hello, stated);
        let open =
            |process| (self.shared.processes.lock()).open(process, self.shared.clock.now_us());
        // A rejected process must not announce its URL: this node would connect to it instead of the first one.
        if let Err(rejected) = checked.and_then(|()| process.map_or(Ok(()), open)) {
            self.log_rejection(hello.from, &rejected.reason);
            return Err(rejected);
        }
        self.shared.rejected.lock().remove(&hello.from);
        let mut number = 0;
        self.shared.view.send_modify(|view| {
            number = view.announced.add(hello.from, hello.peer.clone());
        });
        Ok(AcceptedStream {
            directory: self.clone(),
            hello,
            number,
            process,
        })
    }

    /// Checks that the sender is a peer, and that this node is the one that it means.
    fn check(&self, hello: &Hello, stated: StatedIds) -> Result<(), PeerRejection> {
        let view = self.shared.view.borrow();
        let checked = view.check(hello).map(drop);
        if view.has_other_log(hello, stated) {
            return checked.and(Err(PeerRejection::of_other_log(hello)));
        }
        let Some(expected) = view.other_dir(hello, stated) else {
            return checked;
        };
        if self.shared.former_dirs.lock().contains(&expected) {
            return Err(PeerRejection::replaced(hello));
        }
        let Hello { from, to, .. } = hello;
        let report =
            format!("{from} knows {to} as a member that has started on another data directory");
        (self.shared.reports).send_modify(|reports| reports.predecessor = Some(report));
        checked.and(Err(PeerRejection::stranger(hello)))
    }

    /// Logs the reason for which a stream of `from` was rejected, unless it is the same as the last one.
    pub fn log_rejection(&self, from: NodeId, reason: &str) {
        let mut rejected = self.shared.rejected.lock();
        if rejected.get(&from).is_some_and(|last| last == reason) {
            return;
        }
        let rejected_max = rare::bound("remembered rejections", REJECTED_MAX, 1);
        if rejected.len() < rejected_max || rejected.contains_key(&from) {
            rejected.insert(from, reason.to_owned());
        }
        if let Some(suppressed) = self.shared.warnings.permit() {
            tracing::warn!("rejected a stream: {reason}{suppressed}");
        }
    }

    /// Waits until there is a report of one kind, and returns it.
    #[doc(hidden)]
    pub async fn reported(&self, kind: fn(&IdentityReports) -> &Option<String>) -> String {
        let mut reports = self.shared.reports.subscribe();
        let reports = reports.wait_for(|reports| kind(reports).is_some()).await;
        let reports = reports.expect("this directory holds the sender");
        kind(&reports).clone().unwrap_or_default()
    }
}

impl AcceptedStream {
    /// The sender.
    pub fn from(&self) -> NodeId {
        self.hello.from
    }

    /// Records a message of the sender, before it is delivered. Errors: another process has taken its place.
    #[doc(hidden)]
    pub fn hear(&self) -> Result<(), PeerRejection> {
        let shared = &self.directory.shared;
        let hear = |process| shared.processes.lock().hear(process, shared.clock.now_us());
        self.process.map_or(Ok(()), hear)
    }

    /// Checks the sender once more, after the view has changed.
    pub fn check(&self) -> Result<(), PeerRejected> {
        Ok(self.recheck()?)
    }

    /// Does the same, and tells the kind of a rejection.
    #[doc(hidden)]
    pub fn recheck(&self) -> Result<(), PeerRejection> {
        let view = &self.directory.shared.view;
        view.borrow().check(&self.hello)?;
        // Other streams may have displaced the announcement, and ended.
        let can_restore = view.borrow().announced.can_restore(self.number);
        if let Some(url) = self.hello.peer.clone().filter(|_| can_restore) {
            view.send_modify(|view| view.announced.restore(self.number, self.hello.from, url));
        }
        Ok(())
    }
}

impl Drop for AcceptedStream {
    fn drop(&mut self) {
        if let Some(process) = self.process {
            self.directory.shared.processes.lock().close(process);
        }
        let view = &self.directory.shared.view;
        view.send_modify(|view| view.announced.remove(self.number));
    }
}

#[cfg(test)]
mod tests;
