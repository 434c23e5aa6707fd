//! `sim/SCORE.md`: the mutation score as a Markdown page.

use std::{collections::BTreeMap, fmt::Write, path::Path};

use super::{
    Class, Mutant, MutantResult, ablation, files, first_sight::FirstSight, results::Results,
    statistics,
};

/// The page, relative to the repository.
pub(super) const PAGE: &str = "sim/SCORE.md";

/// The sections of the page.
const CLASSES: [(Class, &str); 5] = [
    (Class::Easy, "Easy (expected median: at most 2 seeds)"),
    (Class::Medium, "Medium (at most 20 seeds)"),
    (Class::Hard, "Hard (at most 300 seeds)"),
    (Class::Fiendish, "Very hard (at most 5,000 seeds)"),
    (Class::Simulator, "Bugs of the simulator itself"),
];

/// Writes the page.
pub(super) fn write(
    root: &Path,
    mutants: &[Mutant],
    results: &Results,
    first_sight: &FirstSight,
) -> Result<(), String> {
    let page = page(mutants, results, first_sight);
    files::write(&root.join(PAGE), page.as_bytes())
}

/// Generates the page, with a row for each of these mutants.
pub(super) fn page(mutants: &[Mutant], results: &Results, first_sight: &FirstSight) -> String {
    let known: Vec<&MutantResult> = mutants
        .iter()
        .filter_map(|mutant| results.0.get(&mutant.id))
        .collect();
    let mut out = String::from(HEADING);
    out += &totals(mutants.len(), &known);
    out += &age(&known);
    out += INTRODUCTION;
    out += first_sight.text(mutants).trim_end();
    out += "\n";
    for (class, heading) in CLASSES {
        let mut rows = Vec::from_iter(mutants.iter().filter(|mutant| mutant.class == class));
        rows.sort_by_key(|mutant| &mutant.id);
        if !rows.is_empty() {
            out += &table(heading, &rows, results);
        }
    }
    out += &ablation::tables(&known);
    out
}

const HEADING: &str = "\
<!-- Written by `cargo sim mutants`. Do not edit by hand. -->
# Mutation score of the simulator

";

const INTRODUCTION: &str = "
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
        "**{} of {} mutants of the server are found",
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
    let mut letters = BTreeMap::<Option<char>, Vec<&MutantResult>>::new();
    for result in server {
        letters
            .entry(result.id.chars().next())
            .or_default()
            .push(result);
    }
    let letters = letters.iter().filter_map(|(letter, results)| {
        Some(format!(
            "{} {}/{}",
            (*letter)?,
            found(results),
            results.len()
        ))
    });
    let _ = writeln!(
        out,
        "\nBy [component](mutants/README.md#file-format): {}.",
        Vec::from_iter(letters).join(", ")
    );
    out
}

/// Returns the sentence about the oldest results.
fn age(known: &[&MutantResult]) -> String {
    let days = || known.iter().map(|result| result.day.as_str());
    let oldest = days().min().unwrap_or_default();
    let count = days().filter(|day| *day == oldest).count();
    let day = match oldest {
        "" => "an unknown day".to_owned(),
        day => format!("{day} or earlier"),
    };
    format!(
        "\nThe oldest results, {count} of them, are from {day}. `.ci/extended score` renews the oldest.\n"
    )
}

fn table(heading: &str, rows: &[&Mutant], results: &Results) -> String {
    let result_of = |mutant: &Mutant| results.0.get(&mutant.id);
    let found = rows.iter().filter_map(|mutant| result_of(mutant));
    let found = found.filter(|result| result.is_found()).count();
    let mut out = format!("\n## {heading}: {found} of {} found\n\n", rows.len());
    out += "| id | bug | hunts that found it | seeds | oracles | smallest plan (faults / operations) | first failing seed | commit |\n";
    out += "|---|---|---|---|---|---|---|---|\n";
    for mutant in rows {
        let cells = result_of(mutant).map_or("not hunted yet | | | | |".to_owned(), |result| {
            format!("{} | {}", cells(result), result.commit)
        });
        let _ = writeln!(out, "| {} | {} | {cells} |", mutant.id, mutant.title);
    }
    out
}

/// Returns the cells of a row between the title and the commit.
fn cells(result: &MutantResult) -> String {
    if let Some(error) = &result.error {
        let error = error.lines().next().unwrap_or_default();
        return format!("could not be tested: {error} | | | |");
    }
    let size = result.size.as_ref();
    let size = size.map_or(String::new(), |size| match &size.side {
        Some(side) => format!("{side} run"),
        None => format!("{} / {}", size.faults, size.operations),
    });
    let (Some(first), Some(median), Some((low, high))) =
        (&result.first_find, result.median(), result.interval())
    else {
        return format!("**survives {} seeds** | | | {size} |", result.seeds());
    };
    let finds = result.hunts.iter().filter(|(_, is_found)| *is_found);
    let oracles: Vec<String> = result
        .oracles
        .iter()
        .map(|(oracle, count)| format!("{oracle} {count}"))
        .collect();
    format!(
        "{} of {} | {median} ({low}–{high}) | {} | {size} | {}",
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
            result.day = format!("2027-01-0{}", 1 + u8::from(is_found));
            result.first_find = is_found.then(|| SeedResult {
                seed: 8,
                ..Default::default()
            });
            results.0.insert(mutant.id.clone(), result);
        }
        let page = page(&mutants, &results, &FirstSight::default());
        let total = "**1 of 2 mutants of the server are found, with a median of 9 seeds";
        assert!(page.contains(total), "{page}");
        assert!(page.contains("| B | t | **survives 9 seeds**"));
        assert!(page.contains("The oldest results, 1 of them, are from 2027-01-01"));
        assert!(page.contains("1 mutants have not been tested yet"));
        assert!(page.contains("| C | t | not hunted yet |"));
    }
}
