//! The findings about alarms.

use super::*;

#[test]
fn alarms_and_a_filling_disk_are_findings() {
    let mut facts = five_nodes(&[]);
    facts.corrupt.insert(NodeId(0));
    facts.full.insert(NodeId(2));
    facts.disk.reserve_bytes = 100;
    facts.disk.free_bytes = Some(199);
    assert_eq!(
        found(&facts),
        [
            (Corrupt, None, None),
            (NoSpace, Some(2), None),
            (DiskFilling, Some(1), None)
        ]
    );
}

#[test]
fn a_space_alarm_names_the_writes_that_are_refused() {
    let cause = |down: &[u64], full| {
        let mut facts = five_nodes(down);
        facts.full.insert(NodeId(full));
        let report = facts.judge();
        report.of_kind(NoSpace).next().unwrap().cause.clone()
    };
    assert!(cause(&[], 3).ends_with("node-3"));
    assert!(cause(&[4], 3).ends_with("puts to some shards are refused"));
    assert!(cause(&[2, 3], 1).ends_with("puts to several slots are refused"));
}

#[test]
fn failing_writes_beside_the_alarm_of_a_shard_name_its_remedy() {
    let mut facts = five_nodes(&[]);
    facts.shards[1].failing = MINUTE;
    let is_advised = |facts: &HealthFacts| {
        let findings = facts.judge().findings;
        (findings.iter()).any(|it| it.remedy.contains("`sicli shard reconcile`"))
    };
    assert!(!is_advised(&facts));
    facts.corrupt.insert(NodeId(0));
    assert!(is_advised(&facts));
}
