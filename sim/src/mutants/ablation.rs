//! The tables of the score that show which oracles and kinds of faults are needed to find mutants.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
};

use super::{Class, MutantResult};
use crate::plan::Plan;

/// The oracles that have a row even if they found no mutant.
const ORACLES: [&str; 43] = [
    "API", "AUD", "BAK", "BOOT", "CMD", "CNT", "DET", "DUR", "ELS", "ENG", "EXP", "IDEN", "KEEP",
    "LC", "LEAS", "LIN", "LIVE", "LOCK", "LOGM", "MEM", "MIGR", "MIRR", "MONO", "PAN", "PERM",
    "PRE", "PROM", "PRUN", "QRM", "QUAR", "READ", "REST", "ROLL", "ROT", "SHRD", "SMS", "SNAP",
    "STALE", "STAY", "TURN", "VAL", "WAT", "XO",
];

/// The number of drawn plans that contain every kind of fault.
const PLANS: u64 = 1_000;

/// Ids of mutants by oracle or by kind of fault.
type Ids = BTreeMap<String, BTreeSet<String>>;

/// Returns the tables of oracles and of faults; empty if no mutant was ablated.
pub(super) fn tables(known: &[&MutantResult]) -> String {
    let is_counted =
        |result: &&&MutantResult| result.class != Class::Simulator && result.is_ablated;
    let results: Vec<&MutantResult> = known.iter().filter(is_counted).copied().collect();
    if results.is_empty() {
        return String::new();
    }
    let first = ids(&results, |result| result.oracles.keys().cloned().collect());
    let needed_oracles = ids(&results, |result| {
        result.needed_oracle.iter().cloned().collect()
    });
    let in_plan = ids(&results, |result| {
        let size = result.size.iter();
        size.flat_map(|size| size.kinds.clone()).collect()
    });
    let needed_faults = ids(&results, |result| result.needed_faults.clone());
    let oracles = ORACLES
        .map(str::to_owned)
        .into_iter()
        .chain(first.keys().cloned())
        .collect();
    let kinds = (0..PLANS).flat_map(|seed| Plan::draw(seed).fault_kinds());
    table(ORACLE_HEADING, oracles, &first, &needed_oracles)
        + &table(FAULT_HEADING, kinds.collect(), &in_plan, &needed_faults)
}

/// Groups the ids of mutants by the names that `names` returns for their results.
fn ids(results: &[&MutantResult], names: impl Fn(&MutantResult) -> Vec<String>) -> Ids {
    let mut ids = Ids::new();
    for result in results {
        for name in names(result) {
            ids.entry(name).or_default().insert(result.id.clone());
        }
    }
    ids
}

/// One row per name, with the number and the ids of the mutants in two columns.
fn table(heading: &str, names: BTreeSet<String>, left: &Ids, right: &Ids) -> String {
    let list = |ids: &Ids, name: &str| {
        let ids: Vec<&str> = ids
            .get(name)
            .into_iter()
            .flatten()
            .map(String::as_str)
            .collect();
        match ids.len() {
            0 => String::new(),
            count => format!("{count}: {}", ids.join(" ")),
        }
    };
    let mut out = heading.to_owned();
    for name in names {
        let _ = writeln!(
            out,
            "| {name} | {} | {} |",
            list(left, &name),
            list(right, &name)
        );
    }
    out
}

const ORACLE_HEADING: &str = "
## Ablation: oracles
*First*: mutants that this oracle reported before any other one did. *Needed*: mutants that survive without it, in ten
times the median number of seeds.

| oracle | first | needed |
|---|---|---|
";

const FAULT_HEADING: &str = "
## Ablation: faults
*In smallest plan*: mutants whose smallest known plan contains this fault. *Needed*: mutants that survive without it, in
ten times the median number of seeds.

| fault | in smallest plan | needed |
|---|---|---|
";

#[cfg(test)]
mod tests {
    use super::{super::Mutant, *};

    #[test]
    fn needed_oracles_and_faults_are_listed_with_their_mutants() {
        let text = "id='A'\ntitle=''\nclass='easy'\nsource=''\nstory=''\noracles=[]\n\
                    [[replace]]\nfile='f'\nfind='x'\nreplace='y'";
        let mut result = MutantResult::new(&Mutant::parse("A", text).unwrap(), "abc");
        result.oracles.insert("LIN".to_owned(), 3);
        assert_eq!(tables(&[&result]), "", "no mutant was ablated");
        result.is_ablated = true;
        result.needed_oracle = Some("LIN".to_owned());
        result.needed_faults.push("damage".to_owned());
        let page = tables(&[&result]);
        assert!(page.contains("| LIN | 1: A | 1: A |"), "{page}");
        assert!(page.contains("| damage |  | 1: A |"), "{page}");
        assert!(page.contains("| ELS |  |  |"), "oracles without finds");
    }
}
