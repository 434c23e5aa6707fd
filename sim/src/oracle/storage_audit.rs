//! AUD, storage audit, at the end of a run:
//! * Each store equals the [`ReferenceStore`], at the latest revision and at past ones.
//! * Its files are those of its manifest, and every block is intact.
//! * Nodes that have applied the same entries agree on the membership.

use sisyphus::{
    cluster::Roster,
    lsm::VerifyReport,
    machine::{Page, Query},
    types::{NodeId, Revision},
};

use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::{reference::ReferenceStore, snapshot_reads::check_page};

/// Checks `page`, the result of `query` on the store of `node`, which is at `revision`.
pub(super) fn check_store(
    reference: &ReferenceStore,
    node: NodeId,
    query: &Query,
    revision: Revision,
    page: &Page,
) -> OracleResult {
    let checked = check_page(reference, node, query, revision, page);
    checked.map_err(|violation| Violation::new("AUD", violation.what))
}

/// Checks that nodes which have applied the same entries agree on the membership.
pub(super) fn check_members(rosters: &[(NodeId, Roster)]) -> OracleResult {
    // Until a member has started by an entry of the log, the founders have the lists of their own configurations.
    let is_replicated = |roster: &Roster| roster.members.iter().any(|member| member.started);
    let part = |roster: &Roster| {
        let members = is_replicated(roster).then_some(roster.members.clone());
        (roster.membership.clone(), members)
    };
    let parts = rosters.windows(2);
    for pair in parts {
        let [(one, its), (other, others)] = pair else {
            continue;
        };
        if part(its) != part(others) {
            let what = format!(
                "at the end {one} has the members {}, but {other} has {} (as of {} and {})",
                its.membership, others.membership, its.since, others.since
            );
            return Err(Violation::new("AUD", what));
        }
    }
    Ok(())
}

/// Checks the verification report of the files of `node`; `when` describes their state in the message.
pub(super) fn check_files(node: NodeId, when: &str, report: &VerifyReport) -> OracleResult {
    let Some(finding) = report.findings.first() else {
        return Ok(());
    };
    let what = format!(
        "{node}, {when}: {} at {}: {} ({} findings)",
        finding.file,
        finding.offset,
        finding.what,
        report.findings.len()
    );
    Err(Violation::new("AUD", what))
}

#[cfg(test)]
mod tests {
    use sisyphus::{lsm::Finding, raft::Membership};

    use super::*;
    use crate::oracle::reference::tests::{all, put, truth};

    #[test]
    fn a_store_with_other_contents_is_a_violation() {
        let truth = truth(&[(None, put("a", "1")), (None, put("a", "2"))]);
        let check =
            |revision, page: &Page| check_store(&truth, NodeId(1), &all(), revision, page).is_ok();
        let page = truth.page(&all(), 3);
        assert!(check(3, &page));
        assert!(!check(4, &page), "another revision");
        assert!(!check(3, &truth.page(&all(), 2)), "another value");
        assert!(!check(3, &Page::default()), "nothing");
    }

    #[test]
    fn nodes_that_disagree_on_the_membership_are_a_violation() {
        let roster = |ids: &[u64]| Roster {
            membership: Membership::of_voters(ids.iter().copied().map(NodeId)),
            ..Roster::default()
        };
        let check = |one: &[u64], other: &[u64]| {
            check_members(&[(NodeId(1), roster(one)), (NodeId(2), roster(other))]).is_ok()
        };
        assert!(check(&[1, 2, 3], &[1, 2, 3]));
        assert!(!check(&[1, 2, 3], &[]));
        assert!(!check(&[1, 2, 3], &[1, 2, 4]));
    }

    #[test]
    fn a_finding_in_the_files_is_a_violation() {
        let mut report = VerifyReport::default();
        assert_eq!(check_files(NodeId(1), "in the end", &report), Ok(()));
        report.findings.push(Finding {
            file: "shard-0/7.sst".to_owned(),
            offset: 512,
            what: "not found: the block".to_owned(),
            is_corrupt: true,
        });
        let seen = check_files(NodeId(1), "in the end", &report).unwrap_err();
        assert!(seen.what.contains("shard-0/7.sst at 512"));
    }
}
