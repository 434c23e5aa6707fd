//! Limits for wording: comments that open with a question word, and type names with two meanings. Also the terms of messages.
//!
//! Both limits are ratchets: lower them when the figures fall, never raise them.

use std::collections::{BTreeMap, BTreeSet};

use crate::sources;

/// The most doc comments that open with a question word, per thousand.
const QUESTIONS_PER_MILLE_MAX: usize = 1;

/// The most type names that are defined in more than one file.
const SHARED_NAMES_MAX: usize = 16;

/// A comment names its subject with a noun or a verb instead.
const QUESTION_WORDS: [&str; 10] = [
    "What", "Who", "Whose", "Whom", "Whether", "Which", "Where", "When", "Why", "How",
];

/// Phrases that no message may contain, with the standard term.
const TERMS: [(&str, &str); 11] = [
    ("found a cluster", "bootstrap"),
    ("was founded", "bootstrapped"),
    ("founding member", "initial member"),
    ("an authority", "CA"),
    ("no authority", "CA"),
    ("a place for", "destination"),
    ("that moment", "timestamp"),
    ("the figures", "statistics"),
    ("does not fit", "checksum mismatch"),
    ("of a hundred", "p99"),
    (" in step ", "up to date"),
];

/// Returns the number and the text of the first line of every doc comment.
fn doc_comments(text: &str) -> Vec<(usize, &str)> {
    let (mut found, mut inside) = (Vec::new(), false);
    for (at, line) in text.lines().enumerate() {
        let line = line.trim();
        let comment = line
            .strip_prefix("///")
            .or_else(|| line.strip_prefix("//!"))
            .map(str::trim);
        found.extend(
            comment
                .filter(|first| !inside && !first.is_empty())
                .map(|first| (at + 1, first)),
        );
        inside = comment.is_some();
    }
    found
}

fn opens_with_a_question_word(comment: &str) -> bool {
    let word = comment.split(|c: char| !c.is_alphanumeric()).next();
    word.is_some_and(|word| QUESTION_WORDS.contains(&word))
}

/// Returns the name of the type that a line at the top level of a file defines, or `None`.
fn defined_type(line: &str) -> Option<&str> {
    let line = match line.strip_prefix("pub") {
        Some(rest) => match rest.strip_prefix('(') {
            Some(visibility) => visibility.split_once(") ")?.1,
            None => rest.strip_prefix(' ')?,
        },
        None => line,
    };
    let (keyword, rest) = line.split_once(' ')?;
    ["struct", "enum", "trait", "type", "union"]
        .contains(&keyword)
        .then(|| {
            rest.split(|c: char| !c.is_alphanumeric() && c != '_')
                .next()
        })?
}

#[test]
fn few_doc_comments_open_with_a_question_word() {
    let (mut comments, mut questions) = (0, Vec::new());
    for (file, text) in sources(&["src", "checker", "client", "proto", "sim"]) {
        for (line, comment) in doc_comments(&text) {
            comments += 1;
            if opens_with_a_question_word(comment) {
                questions.push(format!("{file}:{line}: {comment}"));
            }
        }
    }
    let share = questions.len() * 1000 / comments;
    assert!(
        share <= QUESTIONS_PER_MILLE_MAX,
        "{} of {comments} doc comments open with a question word: {share} per mille, and at most \
         {QUESTIONS_PER_MILLE_MAX} may. Name the subject with a noun or a verb:\n  {}",
        questions.len(),
        questions.join("\n  ")
    );
}

#[test]
fn few_type_names_are_defined_twice() {
    let mut files: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    // A module for the simulation has the names of the one that it replaces, and a frozen copy those of its original.
    let is_twin = |file: &str| file.ends_with("_simulated.rs") || file.ends_with("/released.rs");
    for (file, text) in sources(&["src", "checker", "client", "proto", "sim"]) {
        for name in text
            .lines()
            .filter_map(defined_type)
            .filter(|_| !is_twin(&file))
        {
            files
                .entry(name.to_owned())
                .or_default()
                .insert(file.clone());
        }
    }
    let shared: Vec<String> = files
        .iter()
        .filter(|(_, files)| files.len() > 1)
        .map(|(name, files)| format!("{name}: {}", Vec::from_iter(files.clone()).join(" ")))
        .collect();
    assert!(
        shared.len() <= SHARED_NAMES_MAX,
        "{} type names are defined in more than one file, and at most {SHARED_NAMES_MAX} may be. \
         Give each meaning its own name:\n  {}",
        shared.len(),
        shared.join("\n  ")
    );
}

#[test]
fn comments_and_types_are_found_in_every_form() {
    let text = "//! What a file holds.\n//! Why.\n\n    /// Whatever.\n    x: u8,\n///\n/// How.\n// Who?\n/// Who's there.";
    let found = doc_comments(text);
    assert_eq!(
        found,
        [
            (1, "What a file holds."),
            (4, "Whatever."),
            (9, "Who's there.")
        ]
    );
    let questions = found
        .iter()
        .filter(|(_, comment)| opens_with_a_question_word(comment));
    assert_eq!(questions.count(), 2);
    for line in [
        "struct Name;",
        "pub enum Name<T> {",
        "pub(crate) type Name = u8;",
        "pub(in crate::a) trait Name: Send {",
    ] {
        assert_eq!(defined_type(line), Some("Name"), "{line}");
    }
    for line in [
        "    type Name = u8;",
        "pub fn name() {",
        "structure Name",
        "pub",
    ] {
        assert_eq!(defined_type(line), None, "{line}");
    }
}

#[test]
fn messages_use_the_terms_that_operators_search_for() {
    let mut found = Vec::new();
    for (file, text) in sources(&["src", "checker/src", "client/src"]) {
        let lines = text.lines().enumerate();
        for (at, line) in lines.filter(|(_, line)| !line.trim_start().starts_with("//")) {
            let used = TERMS.iter().filter(|(phrase, _)| line.contains(phrase));
            let line = at + 1;
            found.extend(used.map(|(phrase, term)| format!("{file}:{line}: {term}, not {phrase}")));
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}
