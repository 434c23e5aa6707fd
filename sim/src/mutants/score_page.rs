//! `sim/SCORE.md`: the mutation score as a Markdown page.

use std::{collections::BTreeMap, fmt::Write, path::Path};

use super::{
    Class, Mutant, MutantResult, ablation, files, first_sight::FirstSight, results::Results,
    statistics,
};

/// The page, relative to the repository.
const PAGE: &str = "sim/SCORE.md";

/// The sections of the page.
const CLASSES: [(Class, &str); 5] = [
    (Class::Easy, "Easy (expected median: at most 2 seeds)"),
    (Class::Medium, "Medium (at most 20 seeds)"),
    (Class::Hard, "Hard (at most 300 seeds)"),
    (Class::Fiendish, "Very hard (at most 5,000 seeds)"),
    (Class::Simulator, "Bugs of the simulator itself"),
];

/// Writes the page, unless that would drop a mutant from it: results are not kept in the repository.
pub(super) fn write(
    root: &Path,
    mutants: &[Mutant],
    results: &Results,
    first_sight: &FirstSight,
) -> Result<(), String> {
    let present = std::fs::read_to_string(root.join(PAGE)).unwrap_or_default();
    if drops_a_row(&present, mutants, results) {
        return Ok(());
    }
    let page = page(mutants, results, first_sight);
    files::write(&root.join(PAGE), page.as_bytes())
}

/// Returns true if a page lists one of these mutants for which there is no result.
fn drops_a_row(page: &str, mutants: &[Mutant], results: &Results) -> bool {
    let is_listed = |id: &str| page.contains(&format!("\n| {id} |"));
    (mutants.iter()).any(|mutant| !results.0.contains_key(&mutant.id) && is_listed(&mutant.id))
}

/// Generates the page from the results of these mutants.
fn page(mutants: &[Mutant], results: &Results, first_sight: &FirstSight) -> String {
    let known: Vec<&MutantResult> = mutants
        .iter()
        .filter_map(|mutant| results.0.get(&mutant.id))
        .collect();
    let mut out = String::from(INTRODUCTION);
    out += &first_sight.text(mutants);
    out += "## Known mutants\n\n";
    out += &totals(mutants.len(), &known);
    for (class, heading) in CLASSES {
        let mut rows: Vec<&MutantResult> =
            known.iter().copied().filter(|r| r.class == class).collect();
        rows.sort_by(|a, b| a.id.cmp(&b.id));
        if !rows.is_empty() {
            out += &table(heading, &rows);
        }
    }
    out += &ablation::tables(&known);
    out
}

const INTRODUCTION: &str = "\
<!-- Written by `cargo sim mutants`. Do not edit by hand. -->
# Mutation score of the simulator

Each mutant is one bug, planted in the server (`sim/mutants/*.toml`) and searched for with random seeds. All mutants are
model-written. The simulator was improved after known mutants had survived, so only the results at first sight estimate
what it finds of new bugs. Each result holds for the commit and the seeds that are listed with it.
[mutants/README.md](mutants/README.md) describes the method and the mutants that survive.

* **Seeds**: the median number of seeds until the mutant is found, over the hunts that found it, and its 95 % confidence
  interval. With one hunt it is the length of that hunt.
* **Smallest plan**: the number of faults and operations in a plan that failed with the mutant during the score
  (`sim/mutants/witness/`), or the side run that did. Empty if no such plan was run.

";

fn totals(all: usize, known: &[&MutantResult]) -> String {
    let (simulator, server): (Vec<&MutantResult>, Vec<&MutantResult>) = known
        .iter()
        .partition(|result| result.class == Class::Simulator);
    let found = |results: &[&MutantResult]| results.iter().filter(|r| r.is_found()).count();
    let medians = server.iter().filter_map(|result| result.median());
    let mut out = format!(
        "**Of the known list, {} of {} mutants of the server are found",
        found(&server),
        server.len()
    );
    if let Some(median) = statistics::median(medians.collect()) {
        let _ = write!(out, ", with a median of {median} seeds");
    }
    let _ = writeln!(
        out,
        "; {} of {} mutants of the simulator are detected.**",
        found(&simulator),
        simulator.len()
    );
    if known.len() < all {
        let _ = writeln!(
            out,
            "{} mutants have not been tested yet.",
            all - known.len()
        );
    }
    let untested = known.iter().filter(|result| result.error.is_some()).count();
    if untested > 0 {
        let _ = writeln!(
            out,
            "{untested} mutants could not be tested, and count as not found unless a hunt had found them."
        );
    }
    let mut commits: BTreeMap<&str, u64> = BTreeMap::new();
    for result in known {
        *commits.entry(&result.commit).or_default() += 1;
    }
    let commits: Vec<String> = commits.iter().map(|(c, n)| format!("{c} ({n})")).collect();
    let seeds: u64 = known.iter().map(|result| result.seeds()).sum();
    let _ = writeln!(
        out,
        "\nSeeds in total: {seeds}{}. Tested commits, with the number of mutants: {}.",
        speed(known),
        commits.join(", ")
    );
    out
}

/// The speed of the hunts; empty if none was timed.
fn speed(known: &[&MutantResult]) -> String {
    let timed = known.iter().filter(|result| result.hunt_seconds > 0.0);
    let (seeds, seconds) = timed.fold((0, 0.0), |(seeds, seconds), result| {
        (seeds + result.seeds(), seconds + result.hunt_seconds)
    });
    match seeds {
        0 => String::new(),
        _ => format!(", {:.1} per second and job", seeds as f64 / seconds),
    }
}

fn table(heading: &str, rows: &[&MutantResult]) -> String {
    let found = rows.iter().filter(|result| result.is_found()).count();
    let mut out = format!("\n## {heading}: {found} of {} found\n\n", rows.len());
    out += "| id | bug | hunts that found it | seeds | oracles | smallest plan (faults / operations) | first failing seed |\n";
    out += "|---|---|---|---|---|---|---|\n";
    rows.iter().for_each(|result| out += &row(result));
    out
}

fn row(result: &MutantResult) -> String {
    let MutantResult { id, title, .. } = result;
    if let Some(error) = &result.error {
        let error = error.lines().next().unwrap_or_default();
        return format!("| {id} | {title} | could not be tested: {error} | | | | |\n");
    }
    let size = result.size.as_ref();
    let size = size.map_or(String::new(), |size| match &size.side {
        Some(side) => format!("{side} run"),
        None => format!("{} / {}", size.faults, size.operations),
    });
    let (Some(first), Some(median), Some((low, high))) =
        (&result.first_find, result.median(), result.interval())
    else {
        return format!(
            "| {id} | {title} | **survives {} seeds** | | | {size} | |\n",
            result.seeds()
        );
    };
    let finds = result.hunts.iter().filter(|(_, is_found)| *is_found);
    let oracles: Vec<String> = result
        .oracles
        .iter()
        .map(|(oracle, count)| format!("{oracle} {count}"))
        .collect();
    format!(
        "| {id} | {title} | {} of {} | {median} ({low}–{high}) | {} | {size} | {} |\n",
        finds.count(),
        result.hunts.len(),
        oracles.join(", "),
        first.seed
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutants::SeedResult;

    #[test]
    fn the_page_distinguishes_found_surviving_and_untested_mutants() {
        let text = |id: &str| {
            format!(
                "id='{id}'\ntitle='t'\nclass='easy'\nsource=''\nstory=''\noracles=[]\n\
                 [[replace]]\nfile='f'\nfind='x'\nreplace='y'"
            )
        };
        let mutants = ["A", "B", "C"].map(|id| Mutant::parse(id, &text(id)).unwrap());
        let mut results = Results::default();
        for (mutant, is_found) in mutants.iter().zip([true, false]) {
            let mut result = MutantResult::new(mutant, "abc");
            result.hunts.push((9, is_found));
            result.first_find = is_found.then(|| SeedResult {
                seed: 8,
                ..Default::default()
            });
            results.0.insert(mutant.id.clone(), result);
        }
        let page = page(&mutants, &results, &FirstSight::default());
        let total =
            "**Of the known list, 1 of 2 mutants of the server are found, with a median of 9 seeds";
        assert!(page.contains(total), "{page}");
        assert!(page.contains("| B | t | **survives 9 seeds**"));
        assert!(page.contains("1 mutants have not been tested yet"));
        assert!(!drops_a_row(&page, &mutants, &results));
        results.0.remove("B");
        assert!(drops_a_row(&page, &mutants, &results));
    }
}
