//! The page that shows clients, faults and a contradiction over time: a template with data, style and script inserted.
//!
//! The simulator of SisyphusDB shows its runs with it, and the checker any history (`picture.rs`). The scripts in `assets/`
//! share one scope. They read the data, draw the timeline on a canvas, and keep the table of events short by creating the
//! visible rows only.
//!
//! Invariants:
//! 1. The page is one file and loads nothing: no network, fonts or libraries.
//! 2. Data cannot become markup: it is embedded as JSON without `<`, and the script inserts text only.

mod picture;
mod points;

use serde::Serialize;

pub use picture::{Picture, ShownOperation};

pub(crate) use picture::Explanation;

const TEMPLATE: &str = include_str!("assets/template.html");
const STYLE: &str = include_str!("assets/style.css");

/// The parts of the script, which share one scope.
const SCRIPT: [&str; 8] = [
    include_str!("assets/base.js"),
    include_str!("assets/text.js"),
    include_str!("assets/layout.js"),
    include_str!("assets/draw.js"),
    include_str!("assets/timeline.js"),
    include_str!("assets/explain.js"),
    include_str!("assets/table.js"),
    include_str!("assets/main.js"),
];

/// Renders the page with its title. `data` has the fields that `assets/base.js` reads.
pub fn render(title: &str, data: &impl Serialize) -> String {
    let data = serde_json::to_string(data).expect("the page shows plain data");
    fill_template(&[
        (
            "{{title}}",
            &title.replace('&', "&amp;").replace('<', "&lt;"),
        ),
        ("{{style}}", STYLE),
        ("{{data}}", &escape(&data)),
        ("{{script}}", &SCRIPT.concat()),
    ])
}

/// Replaces each placeholder of the template once, in order. Inserted text is not scanned for placeholders.
fn fill_template(parts: &[(&str, &str)]) -> String {
    let (mut out, mut rest) = (String::new(), TEMPLATE);
    for (placeholder, text) in parts {
        let (before, after) = rest
            .split_once(placeholder)
            .expect("the template has every placeholder");
        out.push_str(before);
        out.push_str(text);
        rest = after;
    }
    out + rest
}

/// Escapes JSON so that it cannot end the element that contains it, nor start another one.
fn escape(json: &str) -> String {
    json.replace('<', "\\u003c")
        .replace('\u{2028}', "\\u2028")
        .replace('\u{2029}', "\\u2029")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_cannot_end_its_element() {
        let hostile = r#"{"value":"</script><script>alert(1)</script>"}"#;
        let escaped = escape(hostile);
        assert!(!escaped.contains('<'));
        let (one, other): (serde_json::Value, serde_json::Value) = (
            serde_json::from_str(hostile).unwrap(),
            serde_json::from_str(&escaped).unwrap(),
        );
        assert_eq!(one, other);
    }

    #[test]
    fn the_page_loads_nothing() {
        let all = [TEMPLATE, STYLE]
            .into_iter()
            .chain(SCRIPT)
            .collect::<String>();
        for word in [
            "http://",
            "https://",
            "src=",
            "@import",
            "url(",
            "fetch(",
            "XMLHttpRequest",
        ] {
            let allowed =
                all.matches("http://www.w3.org/2000/svg").count() * usize::from(word == "http://");
            assert_eq!(all.matches(word).count(), allowed, "{word}");
        }
    }
}
