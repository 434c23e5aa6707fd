//! The events between two views of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::{ClusterEvent, ObservedNode};
use crate::{
    cluster::member_label,
    gateway::{
        SHARD,
        health::{FindingKind, HealthFinding, MirrorStage},
    },
    types::{NodeId, ShardId, Term},
};

/// The cluster as a node sees it at one time.
#[derive(Clone, Default)]
pub(super) struct ObservedCluster {
    node: u64,
    time_ms: u64,
    /// False until the node has caught up after its start. What it applies until then is no news.
    is_current: bool,
    version: u32,
    members: BTreeMap<NodeId, MemberView>,
    /// The terms and leaders that the node's replicas know.
    leaders: BTreeMap<ShardId, (Term, NodeId)>,
    places: BTreeMap<ShardId, PlaceView>,
    findings: Vec<HealthFinding>,
    /// `None` if the cluster has never been a mirror.
    mirror: Option<MirrorStage>,
    /// The time of the latest scheduled backup, in milliseconds since 1970.
    backup_ms: u64,
    /// The number of snapshots that clients have received.
    snapshots: u64,
}

#[derive(Clone)]
struct MemberView {
    name: String,
    is_learner: bool,
}

#[derive(Clone, PartialEq, Eq)]
struct PlaceView {
    nodes: BTreeSet<NodeId>,
    /// True if exactly these nodes vote.
    is_reached: bool,
}

/// Compares each view with what is known from the earlier ones.
#[derive(Default)]
pub(super) struct ChangeFinder {
    last: Option<ObservedCluster>,
    started_ms: u64,
    /// The latest term with a leader in each shard.
    terms: BTreeMap<ShardId, Term>,
    /// The present findings, each with the time at which it was first seen.
    findings: Vec<(HealthFinding, u64)>,
}

impl ObservedCluster {
    /// Returns the present view of a node.
    pub fn of(observed: &ObservedNode) -> ObservedCluster {
        let ObservedNode { host, gateway, .. } = observed;
        let roster = host.roster(SHARD).map(|it| it.borrow().clone());
        let roster = roster.unwrap_or_default();
        let members = roster.members.iter().map(|member| {
            let name = member.name.clone();
            let is_learner = roster.membership.learners.contains_key(&member.id);
            (member.id, MemberView { name, is_learner })
        });
        let groups = (0..=host.data_shards().unwrap_or(0)).map(ShardId);
        let leaders = groups.filter_map(|shard| {
            let raft = host.standing(shard)?;
            Some((shard, (raft.term, raft.leader?)))
        });
        let placement = gateway.placement();
        let places = placement.iter().flat_map(|it| it.shards());
        let places = places.map(|(shard, placed)| {
            let nodes = placed.place.nodes.clone();
            let is_reached = placed.report.membership.members() == nodes
                && placed.report.membership.voters == nodes;
            (shard, PlaceView { nodes, is_reached })
        });
        let process = observed.process.facts(gateway);
        let backup_ms = process.backup.as_ref().map_or(0, |it| it.latest_s * 1_000);
        let health = gateway.known_health(process);
        ObservedCluster {
            node: host.id().0,
            time_ms: gateway.wall_ms(),
            is_current: gateway.has_caught_up(),
            version: host.cluster_version(SHARD),
            members: members.collect(),
            leaders: leaders.collect(),
            places: places.collect(),
            backup_ms,
            snapshots: observed.metrics.snapshots_sent(),
            findings: health.findings,
            mirror: health.mirror.map(|it| it.state),
        }
    }

    fn name(&self, id: NodeId) -> String {
        member_label(id, self.members.get(&id).map_or("", |it| &it.name))
    }

    fn has_replica(&self, shard: ShardId) -> bool {
        let place = self.places.get(&shard);
        place.is_none_or(|it| !it.is_reached || it.nodes.contains(&NodeId(self.node)))
    }

    fn names(&self, ids: &BTreeSet<NodeId>) -> String {
        Vec::from_iter(ids.iter().map(|id| self.name(*id))).join(", ")
    }

    fn event(&self, kind: &str, text: String) -> ClusterEvent {
        ClusterEvent {
            time_ms: self.time_ms,
            kind: kind.to_owned(),
            text,
            seen_by: vec![self.node],
            ..ClusterEvent::default()
        }
    }

    /// Returns the event that says `what` about a member.
    fn member_event(&self, kind: &str, id: NodeId, what: &str) -> ClusterEvent {
        ClusterEvent {
            member: Some(id.0),
            ..self.event(kind, format!("{} {what}", self.name(id)))
        }
    }

    fn finding_event(&self, finding: &HealthFinding, is_end: bool) -> ClusterEvent {
        let label = if is_end {
            "over".to_owned()
        } else {
            finding.severity.to_string()
        };
        let text = format!("{label}: {}", finding.cause);
        ClusterEvent {
            is_end,
            member: finding.member,
            shard: finding.shard,
            ..self.event(&finding.kind.to_string(), text)
        }
    }

    fn member_changes(&self, before: &ObservedCluster) -> Vec<ClusterEvent> {
        let mut events = Vec::new();
        for (id, member) in &self.members {
            match before.members.get(id) {
                None => events.push(self.member_event("member-added", *id, "was added")),
                Some(former) if former.is_learner && !member.is_learner => {
                    events.push(self.member_event("promotion", *id, "is a full member"));
                }
                Some(_) => {}
            }
        }
        for id in (before.members.keys()).filter(|id| !self.members.contains_key(id)) {
            events.push(ClusterEvent {
                time_ms: self.time_ms,
                ..before.member_event("member-removed", *id, "was removed")
            });
        }
        if self.version > before.version {
            let text = format!("the cluster version is {}", self.version);
            events.push(self.event("version", text));
        }
        events
    }

    fn shard_changes(&self, before: &ObservedCluster) -> Vec<ClusterEvent> {
        if self.places.len() > before.places.len() {
            let text = format!("the cluster was split into {} shards", self.places.len());
            return vec![self.event("split", text)];
        }
        let mut events = Vec::new();
        for (ShardId(shard), place) in &self.places {
            let former = before.places.get(&ShardId(*shard));
            let Some(former) = former.filter(|former| *former != place) else {
                continue;
            };
            let event = |is_end, text| ClusterEvent {
                is_end,
                shard: Some(*shard),
                ..self.event("move", text)
            };
            let to = self.names(&place.nodes);
            if former.nodes != place.nodes {
                let from = before.names(&former.nodes);
                let text = format!("shard {shard} moves from {from} to {to}");
                events.push(event(false, text));
            }
            if place.is_reached {
                events.push(event(true, format!("shard {shard} is on {to}")));
            }
        }
        events
    }
}

impl ChangeFinder {
    /// Returns the events since the last view.
    pub fn observe(&mut self, view: ObservedCluster) -> Vec<ClusterEvent> {
        let mut events = Vec::new();
        let own = NodeId(view.node);
        let before = self.last.take().unwrap_or_else(|| {
            self.started_ms = view.time_ms;
            let what = concat!("has started, with release ", env!("CARGO_PKG_VERSION"));
            events.push(view.member_event("start", own, what));
            ObservedCluster::default()
        });
        events.extend(self.elections(&view));
        if before.is_current {
            events.extend(view.member_changes(&before));
            events.extend(view.shard_changes(&before));
            if let Some(stage) = view.mirror.filter(|_| view.mirror != before.mirror) {
                events.push(view.event("mirror", format!("the mirror is {stage}")));
            }
        }
        events.extend(self.changed_findings(&view));
        events.extend(self.backups(&before, &view));
        if view.snapshots > before.snapshots {
            events.push(view.member_event("backup", own, "has sent a backup to a client"));
        }
        self.last = Some(view);
        events
    }

    /// Returns the time at which a present finding was first seen, in milliseconds since 1970.
    pub fn began_ms(&self, finding: &HealthFinding) -> Option<u64> {
        let known = self.findings.iter().find(|(it, _)| it.is_same(finding));
        known.map(|(_, began_ms)| *began_ms)
    }

    /// The first leader that a replica hears of may have been elected long ago, unless it is that replica.
    fn elections(&mut self, view: &ObservedCluster) -> Vec<ClusterEvent> {
        let mut events = Vec::new();
        self.terms.retain(|shard, _| view.has_replica(*shard));
        for (shard, (term, leader)) in &view.leaders {
            let known = self.terms.insert(*shard, *term);
            if known.map_or(leader.0 == view.node, |known| known < *term) {
                let what = match *shard {
                    SHARD => format!("is the leader, in term {term}"),
                    ShardId(id) => format!("leads shard {id}, in term {term}"),
                };
                events.push(ClusterEvent {
                    shard: Some(shard.0),
                    ..view.member_event("election", *leader, &what)
                });
            }
        }
        events
    }

    fn changed_findings(&mut self, view: &ObservedCluster) -> Vec<ClusterEvent> {
        let lasts = |known: &HealthFinding| {
            (view.findings.iter()).any(|it| it.is_same(known) || has_escalated(known, it))
        };
        let ended = self.findings.extract_if(.., |(known, _)| !lasts(known));
        let mut events = Vec::from_iter(ended.map(|(it, _)| view.finding_event(&it, true)));
        for finding in &view.findings {
            match self.findings.iter_mut().find(|(it, _)| it.is_same(finding)) {
                Some((known, _)) if known.severity == finding.severity => continue,
                Some((known, _)) => *known = finding.clone(),
                None => self.findings.push((finding.clone(), view.time_ms)),
            }
            events.push(view.finding_event(finding, false));
        }
        events
    }

    fn backups(&self, before: &ObservedCluster, view: &ObservedCluster) -> Option<ClusterEvent> {
        // The time of a backup is cut to whole seconds.
        let is_since_start = view.backup_ms + 1_000 >= self.started_ms;
        // Nodes find it at different times, and agree on its own.
        (view.backup_ms > before.backup_ms && is_since_start).then(|| ClusterEvent {
            time_ms: view.backup_ms,
            ..view.event("backup", "a scheduled backup is complete".to_owned())
        })
    }
}

/// Returns true if a warning has given way to the failure that it warned of. Then it is not over.
fn has_escalated(warning: &HealthFinding, later: &HealthFinding) -> bool {
    let is_escalation = matches!(
        (warning.kind, later.kind),
        (FindingKind::AtRisk, FindingKind::NoLeader)
            | (FindingKind::DiskFilling, FindingKind::NoSpace)
            | (
                FindingKind::CertificateExpiring,
                FindingKind::CertificateExpired
            )
    );
    is_escalation && (warning.member, warning.shard) == (later.member, later.shard)
}

#[cfg(test)]
mod tests;
