//! Checks the mutants of this repository without running them.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{
    Class, Mutant, files,
    first_sight::FirstSight,
    planting,
    results::{RESULTS, Results},
    score_page,
};

/// The mutants that must exist: those of the specification, and the known defects of the prototype.
const REQUIRED: &str = "\
    R01 R02 R03 D01 K01 R13 \
    R05 R06 R08 R11 R14 R18 R20 R23 R32 S01 S04 S06 D03 D08 D09 L01 L03 L06 L07 L09 K05 K07 K08 \
    R10 R17 R21 R22 R25 R26 R27 R29 S03 S08 D04 D14 L05 L12 L14 \
    R31 S10 D06 D07 D12 \
    X01 X02 X03 X05 \
    P01 P02 P03 P04 P05 P06 P07 P08 P09 P10 P11 P12 P13 P14 P15 P16";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn mutants() -> Vec<Mutant> {
    Mutant::load_all(&root().join("sim/mutants")).unwrap()
}

#[test]
fn every_mutant_applies() {
    for mutant in mutants() {
        let changed = planting::plant_one(&root(), &mutant).unwrap();
        assert!(!changed.is_empty(), "{} changes nothing", mutant.id);
    }
}

#[test]
fn the_score_shows_a_result_of_every_mutant() {
    let mutants = mutants();
    let results = Results::load(&root().join(RESULTS)).unwrap();
    let ids = mutants.iter().map(|mutant| &*mutant.id);
    let missing = Vec::from_iter(ids.filter(|id| !results.0.contains_key(*id)));
    assert!(
        missing.is_empty(),
        "run `cargo sim mutants --only {}`",
        missing.join(",")
    );
    let page = score_page::page(&mutants, &results, &FirstSight::load(&root()).unwrap());
    let written = files::bytes(&root().join(score_page::PAGE)).unwrap();
    assert!(
        written == page.as_bytes(),
        "SCORE.md is outdated: run `cargo sim mutants --only ID` for a changed mutant"
    );
}

#[test]
fn every_required_mutant_exists() {
    let ids: BTreeSet<String> = mutants().into_iter().map(|mutant| mutant.id).collect();
    let missing: Vec<&str> = REQUIRED
        .split_whitespace()
        .filter(|id| !ids.contains(*id))
        .collect();
    assert!(missing.is_empty(), "missing in sim/mutants: {missing:?}");
}

#[test]
fn every_mutant_has_a_description_a_source_and_oracles() {
    let mutants = mutants();
    let ids: BTreeSet<&str> = mutants.iter().map(|mutant| mutant.id.as_str()).collect();
    for mutant in &mutants {
        let Mutant {
            id,
            title,
            source,
            story,
            oracles,
            blinds,
            class,
            by_outsider,
            ..
        } = mutant;
        let is_described = [title, source, story]
            .iter()
            .all(|text| text.trim().len() > 5);
        assert!(is_described, "{id}: title, source or story is missing");
        assert!(
            !oracles.is_empty() || !blinds.is_empty() || *by_outsider,
            "{id}: no oracle is expected to report it"
        );
        assert!(
            blinds.is_empty() || *class == Class::Simulator,
            "{id}: `blinds` is for mutants of the simulator"
        );
        assert!(
            blinds.iter().all(|other| ids.contains(other.as_str())),
            "{id}: blinds {blinds:?}"
        );
    }
}

#[test]
fn all_switchable_mutants_fit_into_two_combined_programs() {
    let mutants = mutants();
    let combined = planting::plant_combined(&root(), &mutants).unwrap();
    let mut left_out = mutants.clone();
    left_out.retain(|mutant| mutant.is_switchable() && !combined.ids.contains(&mutant.id));
    let further = planting::plant_combined(&root(), &left_out).unwrap();
    for mutant in left_out {
        let id = mutant.id;
        assert!(further.ids.contains(&id), "{id} overlaps other mutants");
    }
    for id in &combined.ids {
        let switch = format!("planted::is({id:?})");
        assert!(
            combined
                .changed_files
                .values()
                .any(|text| text.contains(&switch)),
            "{id}"
        );
    }
}

fn mutant(find: &str, replace: &str, part: &str) -> Result<Mutant, String> {
    let part = if part.is_empty() {
        String::new()
    } else {
        format!("part = {part:?}\n")
    };
    let text = format!(
        "id='T'\ntitle='t'\nclass='hard'\nsource='s'\nstory='s'\noracles=[]\n[[replace]]\n\
         file='Cargo.toml'\nfind={find:?}\nreplace={replace:?}\n{part}"
    );
    Mutant::parse("T", &text)
}

#[test]
fn a_mutant_that_does_not_apply_is_reported_with_the_number_of_matches() {
    for (find, count) in [("no such text", "found 0 times"), ("sisyphus", "times")] {
        let mutant = mutant(find, "other", "").unwrap();
        let error = planting::plant_one(&root(), &mutant).unwrap_err();
        assert!(error.starts_with("T: Cargo.toml: found"), "{error}");
        assert!(error.contains(count) && error.contains(find), "{error}");
    }
    let same = mutant("[workspace]", "[workspace]", "").unwrap();
    assert!(
        planting::plant_one(&root(), &same)
            .unwrap_err()
            .contains("are equal")
    );
}

#[test]
fn the_part_must_contain_the_whole_difference() {
    assert!(mutant("a b c", "a x c", "b").is_ok());
    assert!(
        mutant("a b c", "a x c", "c")
            .unwrap_err()
            .contains("outside of `part`")
    );
    assert!(
        mutant("a b c", "a x c", "d")
            .unwrap_err()
            .contains("does not occur in")
    );
    assert!(Mutant::parse("U", "id='T'").is_err());
}
