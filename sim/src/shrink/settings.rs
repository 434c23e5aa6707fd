//! Simplifies limits and other settings of a plan.

use serde_json::{Value, json};
use sisyphus::config::Limits;

use super::{freeze::with_task_orders, shrinker::Shrinker};
use crate::plan::Plan;

/// A field of a plan as a JSON pointer, and a value.
type Setting = (String, Value);

/// Default values of disks, links and workload.
const DEFAULTS: [(&str, u64); 6] = [
    ("/images", 0),
    ("/disk/stall_ppm", 0),
    ("/workload/lost_answer_ppm", 0),
    ("/workload/retries", 0),
    ("/workload/value_bytes_max", 0),
    ("/workload/keys", 1),
];

/// Features of a run that are off by default.
const FLAGS: [&str; 11] = [
    "/api/jwt",
    "/buggify",
    "/edits_lists",
    "/small_bounds",
    "/late_founder",
    "/small_engine",
    "/users",
    "/previous_version",
    "/workload/omitted_starts",
    "/workload/short_sessions",
    "/workload/varied",
];

/// Optional parts of a run. They make it slower, and a reader suspects each of them.
const ABSENT: [&str; 3] = ["/backups", "/upgrade_ms", "/history"];

/// Counts of such parts.
const ZERO: [&str; 2] = ["/idle_hours", "/zones"];

/// Minimum limits, under which a few operations fill a memtable, start a compaction or make a snapshot necessary.
const TINY: [(&str, u64); 6] = [
    ("/limits/memtable_bytes", 1 << 10),
    ("/limits/table_bytes", 1 << 10),
    ("/limits/level0_tables_max", 1),
    ("/limits/segment_bytes", 4 << 10),
    ("/limits/log_entries_kept", 1),
    ("/limits/log_bytes_kept", 1 << 10),
];

/// The number of task orders that are tried with tiny limits.
const TINY_ORDERS: usize = 3;

/// A value length that fills a tiny memtable and a tiny append.
const LONG_VALUES: (&str, u64) = ("/workload/value_bytes_max", 1_500);

/// The number of task orders that are tried with frequent disk examinations.
const EXAMINATION_ORDERS: usize = 2;

impl Shrinker<'_> {
    /// Examines disks at every event, for oracles that examine them only now and then. Otherwise each reduction would move
    /// the examinations, and the failure would seem to disappear.
    pub(super) fn examine_disks_often(&mut self) {
        if !self.cause.is_sampled() {
            return;
        }
        let closely = Plan {
            closely: true,
            ..self.plan.clone()
        };
        let mut plans = with_task_orders(&closely);
        plans.truncate(EXAMINATION_ORDERS);
        self.accept_first(plans);
    }

    /// Sets limits to their minimum, with and without long values: first all of them, then half of them, then long values
    /// alone, then each remaining limit. Irrelevant ones return to their defaults later.
    pub(super) fn tiny_limits(&mut self) {
        let setting = |(path, value): (&str, u64)| (path.to_owned(), json!(value));
        let tiny = TINY.map(setting);
        let (tables, log) = tiny.split_at(3);
        let long = [setting(LONG_VALUES)];
        let choices = [
            [&tiny[..], &long],
            [tables, &long],
            [log, &long],
            [&tiny, &[]],
            [tables, &[]],
            [log, &[]],
            [&[], &long],
        ];
        let plans = choices.map(|choice| with(&self.plan, choice.into_iter().flatten()));
        // All plans with one task order before the next order.
        let orders: Vec<Vec<Plan>> = plans.iter().map(with_task_orders).collect();
        let turns =
            (0..TINY_ORDERS).flat_map(|turn| orders.iter().map(move |plans| plans[turn].clone()));
        self.accept_first(turns.collect());
        for limit in &tiny {
            let choices = [vec![limit, &long[0]], vec![limit]];
            let plans = choices.map(|choice| with(&self.plan, choice.into_iter()));
            let smaller = plans.into_iter().filter(|plan| *plan != self.plan);
            let smaller = smaller.collect();
            self.accept_first(smaller);
        }
    }

    /// Removes the idle hours and the other optional parts that the failure does not need.
    pub(super) fn remove_optional_parts(&mut self) {
        self.reset(optional_parts());
    }

    /// Sets irrelevant settings to their defaults.
    pub(super) fn default_settings(&mut self) {
        self.reset([settings(), optional_parts()].concat());
    }

    /// Applies those of the settings that the failure survives: all at once, then halves, then single ones.
    fn reset(&mut self, settings: Vec<Setting>) {
        let base = self.plan.clone();
        let unusual: Vec<Setting> = settings
            .into_iter()
            .filter(|(path, calm)| value(&base).pointer(path).is_some_and(|is| is != calm))
            .collect();
        let all = unusual.clone();
        self.minimise(unusual, usize::MAX, move |_, kept| {
            let calm = all.iter().filter(|setting| !kept.contains(setting));
            with(&base, calm)
        });
    }
}

/// The settings of a plan without optional parts.
fn optional_parts() -> Vec<Setting> {
    let absent = ABSENT.map(|path| (path.to_owned(), Value::Null));
    let zero = ZERO.map(|path| (path.to_owned(), json!(0)));
    absent.into_iter().chain(zero).collect()
}

/// All settings with their defaults: production limits, and fast and reliable disks and links.
fn settings() -> Vec<Setting> {
    let Value::Object(limits) = value(&Limits::default()) else {
        return Vec::new();
    };
    let limits = limits
        .into_iter()
        .map(|(name, usual)| (format!("/limits/{name}"), usual));
    let quiet = DEFAULTS.map(|(path, calm)| (path.to_owned(), json!(calm)));
    let flags = FLAGS.iter().chain(&["/closely"]);
    let flags = flags.map(|path| ((*path).to_owned(), json!(false)));
    limits.chain(quiet).chain(flags).collect()
}

fn with<'a>(plan: &Plan, calm: impl Iterator<Item = &'a Setting>) -> Plan {
    let mut json = value(plan);
    for (path, usual) in calm {
        if let Some(field) = json.pointer_mut(path) {
            *field = usual.clone();
        }
    }
    serde_json::from_value(json).expect("a plan with default values is valid")
}

fn value(part: &impl serde::Serialize) -> Value {
    serde_json::to_value(part).expect("a plan is plain data")
}
