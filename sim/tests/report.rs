//! The HTML report of a failed run: its data, its size, and its rendering in a headless browser.

#[cfg(madsim)]
#[path = "../../tests/it/support/needs.rs"]
mod needs;

#[cfg(madsim)]
mod simulated {
    use std::{
        path::Path,
        process::{Child, Command, Stdio},
        sync::OnceLock,
        thread,
        time::Duration,
    };

    use serde_json::{Value, json};
    use sisyphus_checker::command::{self, CheckArgs};
    use sisyphus_sim::{
        oracle::Violation,
        plan::Plan,
        report::{html, side_html},
        run::run,
        side_run::SideKind,
        world::RunOutcome,
    };

    use crate::needs;

    /// The time limit for a browser, in tenths of a second. The machine may be busy.
    const TIMEOUT_DECISECONDS: u32 = 1_200;

    /// The maximum size of a report.
    const BYTES_MAX: usize = 5 << 20;

    /// A passed run with a violation inserted into its trace after the last acknowledged append. The report does not check
    /// whether the violation is real.
    fn run_with_violation(seed: u64) -> (Plan, RunOutcome) {
        let plan = Plan::draw(seed);
        let mut outcome = run(&plan, true);
        assert_eq!(outcome.violation, None);
        let promises =
            |line: &String| line.contains("\"append-accepted\"") && line.contains("\"sent\"");
        let at = outcome.lines.iter().rposition(promises);
        let at = at.expect("an append was acknowledged");
        let promise: Value = serde_json::from_str(&outcome.lines[at]).unwrap();
        let violation = Violation::new("PROM", format!("{} made up", promise["source"]));
        let detail = json!({ "oracle": violation.oracle, "what": violation.what });
        let line = json!({ "us": promise["us"], "source": "world", "event": "violation", "detail": detail });
        outcome.lines.insert(at + 1, line.to_string());
        outcome.violation = Some(violation);
        (plan, outcome)
    }

    fn page() -> &'static str {
        static PAGE: OnceLock<String> = OnceLock::new();
        PAGE.get_or_init(|| {
            let (plan, outcome) = run_with_violation(3);
            html(&plan, &outcome)
        })
    }

    /// The data embedded in a page.
    fn data(page: &str) -> Value {
        let (_, rest) = page.split_once("type=\"application/json\">").expect("data");
        let (json, _) = rest.split_once("</script>").expect("the end of the data");
        serde_json::from_str(json).expect("the data is JSON")
    }

    #[test]
    fn a_report_is_complete_and_reproducible() {
        let (plan, outcome) = run_with_violation(3);
        assert!(
            html(&plan, &outcome) == page(),
            "two reports of a run differ"
        );
        let data = data(page());
        assert_eq!(data["lanes"].as_array().unwrap().len() as u64, plan.nodes);
        for list in ["rows", "messages", "operations", "commands", "settings"] {
            assert!(!data[list].as_array().unwrap().is_empty(), "no {list}");
        }
        let key_events = data["result"]["key_events"].as_array().unwrap();
        let contradicting = key_events
            .iter()
            .filter(|event| event["contradicts"] == true);
        assert_eq!(contradicting.count(), 2, "{key_events:?}");
        let operations = data["operations"].as_array().unwrap().iter();
        assert!(
            operations
                .filter(|op| op["linearization_us"].is_u64())
                .count()
                > 10,
            "operations have no linearization points"
        );
    }

    #[test]
    fn a_report_of_a_very_long_run_is_limited_and_lists_omitted_events() {
        let (plan, mut outcome) = run_with_violation(3);
        let once = outcome.lines.clone();
        while outcome.lines.len() < 100_000 {
            outcome.lines.extend(once.iter().cloned());
        }
        let page = html(&plan, &outcome);
        assert!(page.len() < BYTES_MAX, "{} bytes", page.len());
        let data = data(&page);
        assert!(data["omitted"].to_string().contains("disk events"));
    }

    #[test]
    fn a_browser_renders_the_report_without_an_error() {
        let Some(browser) = needs::tool(&needs::CHROMIUM) else {
            return;
        };
        let dom = rendered_by(browser, page());
        let tag = root(&dom);
        assert!(
            tag.contains("data-drawn=\"yes\"") && !tag.contains("data-error"),
            "{tag}"
        );
        for (what, least) in [
            ("class=\"number contradicts\"", 2),
            ("<p id=\"wrong-answer\">", 1),
            ("made up</p>", 1),
            ("class=\"row", 10),
            ("<dt>", 10),
            ("class=\"copy\"", 4),
        ] {
            let count = dom.matches(what).count();
            assert!(count >= least, "{what} occurs {count} times");
        }
        assert!(
            dom.contains("of") && dom.contains("events</span>"),
            "the number of events is shown"
        );
        let broken = rendered_by(
            browser,
            &page().replace("showSequence();", "undefinedFunction();"),
        );
        let tag = root(&broken);
        assert!(
            tag.contains("data-error") && !tag.contains("data-drawn"),
            "the error is not reported: {tag}"
        );
    }

    #[test]
    fn a_browser_renders_the_report_of_each_kind_of_side_run() {
        let Some(browser) = needs::tool(&needs::CHROMIUM) else {
            return;
        };
        for (kind, oracle) in [
            (SideKind::Engine, "ENG"),
            (SideKind::Migration, "MIGR"),
            (SideKind::Mirror, "MIRR"),
        ] {
            let plan = kind.draw(3);
            let violation = Violation::new(oracle, "made up");
            let page = side_html(&plan, plan.run_traced().lines, &violation, "plan.json");
            let lane = &data(&page)["lanes"][0];
            assert!(lane["spans"].to_string().contains("running"), "{lane}");
            assert_ne!(lane["syncs"], json!([]));
            let dom = rendered_by(browser, &page);
            let tag = root(&dom);
            assert!(
                tag.contains("data-drawn") && !tag.contains("data-error"),
                "{tag}"
            );
            assert!(dom.contains("made up</p>") && dom.contains("<dt>seed</dt>"));
        }
    }

    #[test]
    #[expect(
        clippy::disallowed_methods,
        reason = "the checker reads and writes real files"
    )]
    fn a_browser_opens_a_recorded_history_on_its_cycle() {
        let Some(browser) = needs::tool(&needs::CHROMIUM) else {
            return;
        };
        let history = Path::new(env!("CARGO_TARGET_TMPDIR")).join("cycle.edn");
        let events = |(at, steps)| {
            let event = |kind, time| {
                format!("{{:process 0 :type :{kind} :value [{steps}] :time {time}}}\n")
            };
            event("invoke", at * 1_000_000_u64) + &event("ok", at * 1_000_000 + 500_000)
        };
        let transactions = [
            (1, "[:append x 1]"),
            (2, "[:r x [1]]"),
            (9_000, "[:r x []]"),
            (20_000, "[:append y 1]"),
        ];
        std::fs::write(&history, transactions.map(events).concat()).unwrap();
        let page = history.with_extension("html");
        assert_eq!(
            command::run(&CheckArgs::of_file(history, page.clone()))
                .unwrap()
                .code,
            1
        );
        let dom = rendered_by(browser, &std::fs::read_to_string(page).unwrap());
        let tag = root(&dom);
        assert!(
            tag.contains("data-drawn=\"yes\"") && !tag.contains("data-error"),
            "{tag}"
        );
        let range = tag
            .split("data-range=\"")
            .nth(1)
            .unwrap()
            .split(['"', ' '])
            .take(2);
        let range: Vec<i64> = range.map(|us| us.parse().unwrap()).collect();
        assert!(
            range[0] <= 1_000 && (9_000_500..20_000_000).contains(&range[1]),
            "{range:?}"
        );
        for (what, count) in [
            ("<p id=\"sentence\">G-single-realtime: ", 1),
            ("class=\"pair cited\"", 2),
            ("<path class=\"edge r", 2),
            ("<span>state after it</span>", 2),
        ] {
            assert_eq!(dom.matches(what).count(), count, "{what}");
        }
    }

    /// The root element's tag, whose attributes contain the result of the script.
    fn root(dom: &str) -> &str {
        let from = dom.find("<html").expect("a document");
        let end = dom[from..].find('>').expect("the end of the tag");
        &dom[from..from + end]
    }

    /// The document after the script has run.
    #[expect(
        clippy::disallowed_methods,
        clippy::disallowed_types,
        reason = "the browser is a real process"
    )]
    fn rendered_by(browser: &str, page: &str) -> String {
        let place =
            Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("report-{}.html", page.len()));
        std::fs::write(&place, page).expect("the page can be written");
        let dom = place.with_extension("dom");
        let child = Command::new(browser)
            .args([
                "--headless=new",
                "--no-sandbox",
                "--disable-gpu",
                "--disable-dev-shm-usage",
                "--dump-dom",
            ])
            .arg(format!(
                "--user-data-dir={}",
                place.with_extension("profile").display()
            ))
            .arg(format!("file://{}", place.display()))
            .stdout(std::fs::File::create(&dom).expect("the file can be created"))
            .stderr(Stdio::null())
            .spawn()
            .expect("the browser can be started");
        wait(child, &place);
        String::from_utf8_lossy(&std::fs::read(&dom).expect("the browser wrote the document"))
            .into_owned()
    }

    #[expect(clippy::disallowed_methods, reason = "real processes take real time")]
    fn wait(mut child: Child, place: &Path) {
        for _ in 0..TIMEOUT_DECISECONDS {
            if child
                .try_wait()
                .expect("the status of the browser")
                .is_some()
            {
                return;
            }
            thread::sleep(Duration::from_millis(100));
        }
        let _ = child.kill();
        panic!("the browser did not finish rendering {}", place.display());
    }
}
