//! The reasons why functions cannot run in a simulation: `sim/uncalled.toml`, which describes its format.

use serde::Deserialize;

use super::functions::SourceFunction;

/// The contents of the file.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Reasons {
    #[serde(default, rename = "reason")]
    reasons: Vec<UncalledReason>,
}

/// One reason with its functions.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct UncalledReason {
    /// The reason.
    why: String,
    /// Patterns: a file, optionally followed by names of functions.
    functions: Vec<String>,
}

impl Reasons {
    /// Parses the file. Errors: it is malformed, or a reason is empty or occurs twice.
    pub fn parse(text: &str) -> Result<Reasons, String> {
        let reasons: Reasons = toml::from_str(text).map_err(|error| error.to_string())?;
        for (at, reason) in reasons.reasons.iter().enumerate() {
            if reason.why.trim().is_empty() || reasons.texts().take(at).any(|why| why == reason.why)
            {
                return Err(format!("{:?} needs a reason of its own", reason.functions));
            }
        }
        Ok(reasons)
    }

    /// Returns all reasons.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        self.reasons.iter().map(|reason| reason.why.as_str())
    }

    /// Returns the first reason that applies to a function.
    pub fn of(&self, function: &SourceFunction) -> Option<&str> {
        let applies =
            |reason: &&UncalledReason| reason.patterns().any(|one| matches(one, function));
        let reason = self.reasons.iter().find(applies)?;
        Some(&reason.why)
    }

    /// Returns the patterns that match none of these functions.
    pub fn unused(&self, functions: &[&SourceFunction]) -> Vec<String> {
        let patterns = self.reasons.iter().flat_map(UncalledReason::patterns);
        let unused = patterns.filter(|one| !functions.iter().any(|f| matches(*one, f)));
        unused
            .map(|(file, name)| format!("{file} {name}"))
            .collect()
    }
}

impl UncalledReason {
    /// Returns pairs of patterns: (file, function).
    fn patterns(&self) -> impl Iterator<Item = (&str, &str)> {
        self.functions.iter().flat_map(|line| {
            let line = line.trim();
            let (file, names) = line.split_once(char::is_whitespace).unwrap_or((line, "*"));
            names.split_whitespace().map(move |name| (file, name))
        })
    }
}

fn matches((file, name): (&str, &str), function: &SourceFunction) -> bool {
    fits(file, &function.file) && fits(name, &function.name)
}

/// Returns true if the text fits the pattern, in which `*` stands for any text.
fn fits(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    text.strip_prefix(first).is_some_and(|text| {
        let mut ends = (0..=text.len()).filter_map(|at| text.get(at..));
        ends.any(|end| fits(rest, end))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_covers_files_or_functions_and_unused_patterns_are_named() {
        let text = "[[reason]]\nwhy = 'w'\nfunctions = ['src/env/*', 'src/a.rs *::fmt gone']";
        let reasons = Reasons::parse(text).unwrap();
        let function = |(file, name): (&str, &str)| SourceFunction {
            file: file.to_owned(),
            line: 1,
            name: name.to_owned(),
            is_called: false,
        };
        let [disk, format, other] = [
            ("src/env/disk.rs", "open"),
            ("src/a.rs", "A::fmt"),
            ("src/a.rs", "A::fmt_all"),
        ]
        .map(function);
        let all = [&disk, &format, &other];
        assert_eq!(all.map(|f| reasons.of(f)), [Some("w"), Some("w"), None]);
        assert_eq!(reasons.unused(&all), ["src/a.rs gone"]);
        assert!(Reasons::parse("[[reason]]\nwhy = ''\nfunctions = ['*']").is_err());
    }

    #[test]
    fn the_reasons_of_this_repository_can_be_read() {
        let reasons = Reasons::parse(include_str!("../../uncalled.toml")).unwrap();
        assert!(reasons.texts().count() > 0);
    }
}
