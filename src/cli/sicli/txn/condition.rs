//! The conditions of a transaction, such as `mod("key") > "0"`.

use super::super::words::first_word;
use crate::proto::etcdserverpb::{
    Compare,
    compare::{CompareResult, CompareTarget, TargetUnion},
};

/// The relations between a key and an operand.
const RELATIONS: [(&str, CompareResult); 4] = [
    ("=", CompareResult::Equal),
    ("!=", CompareResult::NotEqual),
    ("<", CompareResult::Less),
    (">", CompareResult::Greater),
];

/// Parses a condition.
pub(super) fn condition(line: &str) -> Result<Compare, String> {
    let wrong = || {
        format!(
            "expected a condition such as mod(\"key\") > \"0\", with =, !=, < or >, not {line:?}"
        )
    };
    let (target, rest) = line.split_once('(').ok_or_else(wrong)?;
    let (key, rest) = word(rest, |letter| letter == ')' || letter.is_whitespace())?;
    let rest = rest.strip_prefix(')').ok_or_else(wrong)?.trim_start();
    let (sign, rest) = rest.split_at(
        rest.find(|letter| !"=!<>".contains(letter))
            .ok_or_else(wrong)?,
    );
    let (_, result) = RELATIONS
        .iter()
        .find(|(name, _)| *name == sign)
        .ok_or_else(wrong)?;
    let (operand, "") = word(rest, char::is_whitespace)? else {
        return Err(wrong());
    };
    let number = |base, kind| {
        let text = String::from_utf8_lossy(&operand);
        i64::from_str_radix(&text, base).map_err(|_| format!("{text:?} is not a {kind}"))
    };
    let (target, union) = match target.trim() {
        "ver" | "version" => (
            CompareTarget::Version,
            TargetUnion::Version(number(10, "number")?),
        ),
        "c" | "create" => (
            CompareTarget::Create,
            TargetUnion::CreateRevision(number(10, "number")?),
        ),
        "m" | "mod" => (
            CompareTarget::Mod,
            TargetUnion::ModRevision(number(10, "number")?),
        ),
        "val" | "value" => (CompareTarget::Value, TargetUnion::Value(operand.into())),
        "lease" => (
            CompareTarget::Lease,
            TargetUnion::Lease(number(16, "lease")?),
        ),
        _ => return Err(wrong()),
    };
    Ok(Compare {
        result: (*result).into(),
        target: target.into(),
        key: key.into(),
        target_union: Some(union),
        ..Compare::default()
    })
}

/// Returns the next word and the text behind it. In conditions etcdctl also accepts backquotes.
fn word(text: &str, is_end: fn(char) -> bool) -> Result<(Vec<u8>, &str), String> {
    let text = text.trim_start();
    let (word, rest) = match text
        .strip_prefix('`')
        .and_then(|quoted| quoted.split_once('`'))
    {
        Some((word, rest)) => (word.into(), rest),
        None => first_word(text, is_end)?,
    };
    Ok((word, rest.trim_start()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_may_contain_anything_in_any_quotes() {
        for line in [
            r#"value("f(x) =") != "a)""#,
            "val( 'f(x) =' )!=a)",
            "value(`f(x) =`) != `a)`",
        ] {
            let parsed = condition(line).unwrap();
            assert_eq!(
                (&parsed.key[..], parsed.result()),
                (&b"f(x) ="[..], CompareResult::NotEqual)
            );
            assert_eq!(parsed.target_union, Some(TargetUnion::Value("a)".into())));
        }
    }

    #[test]
    fn other_relations_and_further_words_are_refused() {
        for wrong in [
            "val(k) >= 1",
            "val(k) == 1",
            "val(k) =",
            "val(k) = a b",
            "val(a b) = 1",
            "size(k) = 1",
            "lease(k) = g",
        ] {
            assert!(condition(wrong).is_err(), "{wrong}");
        }
    }
}
