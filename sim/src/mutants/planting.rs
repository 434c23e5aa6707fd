//! Plants mutants: computes the changed source files for one mutant, or for many in one combined program that selects
//! the active mutant when it starts.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use super::{Mutant, files, mutant::Replacement};

/// The environment variable with the ids of the active mutants, separated by commas.
pub(super) const VARIABLE: &str = "SISYPHUS_MUTANT";

/// The file name of the combined program.
pub(super) const COMBINED_PROGRAM: &str = "combined";

/// The file to which [`SWITCH_MODULE`] is appended. Every crate with a mutant depends on its crate.
const LIB: &str = "src/base/mod.rs";

/// The module of the combined program that reports whether a mutant is active.
const SWITCH_MODULE: &str = r#"
/// The planted bugs that are active in this process.
pub mod planted {
    use std::sync::OnceLock;

    static ACTIVE: OnceLock<Vec<String>> = OnceLock::new();

    /// True if this one is active.
    pub fn is(id: &str) -> bool {
        let active = ACTIVE.get_or_init(|| {
            let ids = std::env::var("SISYPHUS_MUTANT").unwrap_or_default();
            ids.split(',').map(str::to_owned).collect()
        });
        active.iter().any(|one| one == id)
    }
}
"#;

/// The new contents of changed files, by path from the root of the repository.
pub(super) type ChangedFiles = BTreeMap<PathBuf, String>;

/// The sources of the combined program.
#[derive(Debug, Default)]
pub(super) struct Combined {
    pub changed_files: ChangedFiles,
    /// The mutants that it contains.
    pub ids: BTreeSet<String>,
}

/// A part of a file that one or more mutants replace.
#[derive(Debug)]
struct SwitchPoint {
    start: usize,
    old: String,
    /// The replacements: (mutant id, new text).
    cases: Vec<(String, String)>,
}

/// Returns the changed files of one mutant. Errors name the mutant and the file.
pub(super) fn plant_one(root: &Path, mutant: &Mutant) -> Result<ChangedFiles, String> {
    let mut changed = ChangedFiles::new();
    for replacement in &mutant.replacements {
        let text = current_text(root, &mut changed, replacement)?;
        let new = replacement.apply(&text);
        let new = new.map_err(|error| format!("{}: {error}", mutant.id))?;
        changed.insert(replacement.file.clone().into(), new);
    }
    Ok(changed)
}

/// Returns the sources of a program with all switchable mutants. A mutant whose changes overlap those of an earlier one
/// is left out.
pub(super) fn plant_combined(root: &Path, mutants: &[Mutant]) -> Result<Combined, String> {
    let mut combined = Combined::default();
    let mut points: BTreeMap<PathBuf, Vec<SwitchPoint>> = BTreeMap::new();
    let mut added_names: Vec<&Replacement> = Vec::new();
    for mutant in mutants.iter().filter(|mutant| mutant.is_switchable()) {
        // Checks that the mutant applies.
        plant_one(root, mutant)?;
        if add_switch_points(root, &mut points, mutant)? {
            added_names.extend(mutant.replacements.iter().filter(|one| one.only_names));
            combined.ids.insert(mutant.id.clone());
        }
    }
    for (file, points) in points {
        let text = files::read(&root.join(&file))?;
        let text = insert_switches(&file, text, &points);
        combined.changed_files.insert(file, text);
    }
    for replacement in added_names {
        let text = current_text(root, &mut combined.changed_files, replacement)?;
        let file = replacement.file.clone().into();
        let text = replacement.apply(&text)?;
        combined.changed_files.insert(file, text);
    }
    let lib = PathBuf::from(LIB);
    let text = combined.changed_files.remove(&lib);
    let text = text.map_or_else(|| files::read(&root.join(LIB)), Ok)?;
    combined.changed_files.insert(lib, text + SWITCH_MODULE);
    Ok(combined)
}

fn current_text(
    root: &Path,
    changed: &mut ChangedFiles,
    replacement: &Replacement,
) -> Result<String, String> {
    let file = PathBuf::from(&replacement.file);
    match changed.remove(&file) {
        Some(text) => Ok(text),
        None => files::read(&root.join(file)),
    }
}

/// Adds the switch points of a mutant. Returns false, and adds nothing, if one of them overlaps that of another mutant.
fn add_switch_points(
    root: &Path,
    points: &mut BTreeMap<PathBuf, Vec<SwitchPoint>>,
    mutant: &Mutant,
) -> Result<bool, String> {
    let mut added: Vec<(PathBuf, SwitchPoint)> = Vec::new();
    for replacement in mutant.replacements.iter().filter(|one| !one.only_names) {
        let text = files::read(&root.join(&replacement.file))?;
        let Some(switch) = replacement.switch()? else {
            return Ok(false);
        };
        let found = text.find(&replacement.find).unwrap_or_default();
        let point = SwitchPoint {
            start: found + switch.offset,
            old: switch.old,
            cases: vec![(mutant.id.clone(), switch.new)],
        };
        added.push((replacement.file.clone().into(), point));
    }
    let overlaps = |(file, point): &(PathBuf, SwitchPoint)| {
        let mut others = points.get(file).into_iter().flatten();
        others.any(|other| point.overlaps(other))
    };
    if added.iter().any(overlaps) {
        return Ok(false);
    }
    for (file, point) in added {
        let others = points.entry(file).or_default();
        match others.iter_mut().find(|other| point.is_same(other)) {
            Some(other) => other.cases.extend(point.cases),
            None => others.push(point),
        }
    }
    Ok(true)
}

impl SwitchPoint {
    fn end(&self) -> usize {
        self.start + self.old.len()
    }

    fn is_same(&self, other: &SwitchPoint) -> bool {
        (self.start, self.end()) == (other.start, other.end())
    }

    /// True if the two overlap without being the same.
    fn overlaps(&self, other: &SwitchPoint) -> bool {
        self.start < other.end() && other.start < self.end() && !self.is_same(other)
    }

    /// The source text that selects between the original and the replacements.
    fn source(&self, crate_name: &str) -> String {
        let mut text = String::new();
        for (id, new) in &self.cases {
            text += &format!("if {crate_name}::planted::is({id:?}) {{ {new} }} else ");
        }
        text += &format!("{{ {} }}", self.old);
        // Expressions need parentheses, statements do not.
        match self.old.ends_with([';', '}']) {
            true => text,
            false => format!("({text})"),
        }
    }
}

/// Replaces all switch points in the text of a file.
fn insert_switches(file: &Path, mut text: String, points: &[SwitchPoint]) -> String {
    let crate_name = match file.starts_with("src/base") {
        true => "crate",
        false => "sisyphus_base",
    };
    let mut order: Vec<&SwitchPoint> = points.iter().collect();
    // From the end, so that earlier offsets stay valid.
    order.sort_by_key(|point| std::cmp::Reverse(point.start));
    for point in order {
        text.replace_range(point.start..point.end(), &point.source(crate_name));
    }
    text
}
