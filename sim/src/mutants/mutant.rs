//! The file format of planted bugs, `sim/mutants/*.toml`.

use std::{fmt, path::Path};

use serde::{Deserialize, Serialize};

use super::files;

/// The expected difficulty of a bug: the median number of seeds until it is found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Class {
    /// At most 2.
    Easy,
    /// At most 20.
    Medium,
    /// At most 300.
    Hard,
    /// At most 5,000.
    Fiendish,
    /// A bug of the simulator itself.
    Simulator,
}

/// One planted bug.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mutant {
    /// The id, which equals the file name.
    pub id: String,
    /// The bug in one line.
    pub title: String,
    /// The expected difficulty.
    pub class: Class,
    /// A known occurrence of the bug, or the rule that it violates.
    pub source: String,
    /// The effect of the bug, and the differences from the known occurrence.
    pub story: String,
    /// The oracles that are expected to report it, the most likely first.
    pub oracles: Vec<String>,
    /// True if the model that wrote it had read only the server's code.
    #[serde(default)]
    pub by_outsider: bool,
    /// For a bug of the simulator: mutants that are no longer found when it is planted as well.
    #[serde(default)]
    pub blinds: Vec<String>,
    /// The changes.
    #[serde(rename = "replace")]
    pub replacements: Vec<Replacement>,
}

/// One replacement in one file.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replacement {
    /// The file, relative to the repository.
    pub file: String,
    /// A text that occurs exactly once in the file.
    pub find: String,
    /// The new text.
    pub replace: String,
    /// The part of `find` that differs in `replace`; `all` for the whole text. Given if this part is an expression, or
    /// statements that define no names for later code. Such a mutant can be switched at run time and needs no separate
    /// build.
    pub part: Option<String>,
    /// True if the replacement only adds names that no other code uses.
    #[serde(default)]
    pub only_names: bool,
}

/// A replacement that can be switched at run time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Switch {
    /// The offset of the replaced part within `find`, in bytes.
    pub offset: usize,
    /// The original text.
    pub old: String,
    /// The mutant's text.
    pub new: String,
}

impl Mutant {
    /// Parses the file `id`.toml. Errors: the text is not a valid mutant.
    pub fn parse(id: &str, text: &str) -> Result<Mutant, String> {
        let mutant: Mutant = toml::from_str(text).map_err(|error| error.to_string())?;
        if mutant.id != id {
            return Err(format!(
                "`id` is {:?}, but the file is {id}.toml",
                mutant.id
            ));
        }
        if mutant.replacements.is_empty() {
            return Err("it has no replacement".to_owned());
        }
        let switches = mutant.replacements.iter().map(Replacement::switch);
        switches.collect::<Result<Vec<_>, _>>()?;
        Ok(mutant)
    }

    /// Loads all mutants of a directory, ordered by id. Errors name the file.
    pub fn load_all(dir: &Path) -> Result<Vec<Mutant>, String> {
        let mut mutants = Vec::new();
        for path in files::with_extension(dir, "toml")? {
            let stem = path.file_stem().unwrap_or_default().to_string_lossy();
            let mutant = Mutant::parse(&stem, &files::read_typed(&path)?);
            mutants.push(mutant.map_err(|error| format!("{}: {error}", path.display()))?);
        }
        match mutants.is_empty() {
            true => Err(format!("{}: no mutants (*.toml) found", dir.display())),
            false => Ok(mutants),
        }
    }

    /// True if all replacements can be switched at run time.
    pub fn is_switchable(&self) -> bool {
        let switches =
            |replacement: &Replacement| replacement.only_names || replacement.part.is_some();
        self.replacements.iter().all(switches)
    }
}

impl Replacement {
    /// Returns the changed text of the file. Errors: `find` does not occur exactly once.
    pub(super) fn apply(&self, text: &str) -> Result<String, String> {
        self.check(text)?;
        Ok(text.replacen(&self.find, &self.replace, 1))
    }

    /// Checks that the replacement applies to this text and changes it.
    pub(super) fn check(&self, text: &str) -> Result<(), String> {
        let count = text.matches(&self.find).count();
        if count != 1 {
            let Replacement { file, find, .. } = self;
            return Err(format!(
                "{file}: found {count} times, expected exactly once:\n{find}"
            ));
        }
        match self.find == self.replace {
            true => Err(format!(
                "{}: `find` and `replace` are equal:\n{}",
                self.file, self.find
            )),
            false => Ok(()),
        }
    }

    /// Returns the part that can be switched at run time. `None` if there is none.
    pub(super) fn switch(&self) -> Result<Option<Switch>, String> {
        let Some(part) = &self.part else {
            return Ok(None);
        };
        let old = if part == "all" { &self.find } else { part };
        let error = |reason: &str| Err(format!("{}: {reason}:\n{part}", self.file));
        let Some((before, after)) = self.find.split_once(old.as_str()) else {
            return error("`part` does not occur in `find`");
        };
        let rest = self.replace.strip_prefix(before);
        let Some(new) = rest.and_then(|rest| rest.strip_suffix(after)) else {
            return error("`find` and `replace` differ outside of `part`");
        };
        Ok(Some(Switch {
            offset: before.len(),
            old: old.clone(),
            new: new.to_owned(),
        }))
    }
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Class::Easy => "easy",
            Class::Medium => "medium",
            Class::Hard => "hard",
            Class::Fiendish => "fiendish",
            Class::Simulator => "simulator",
        })
    }
}
