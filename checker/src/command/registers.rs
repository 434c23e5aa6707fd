//! The answer about a key-value store.

use indicatif::{ProgressBar, ProgressStyle};
use sisyphus_input::count_of;

use super::{
    Answer, CheckResources, Judged, LINEARIZABLE, TRUNCATED, UNDECIDED, VIOLATED, json,
    page::{heading, times},
};
use crate::{
    check::{Report, Verdict, check_in_parallel, orders, state_after},
    guarantees::guarantees,
    history::{Call, Completion, Escaped, History, InitialState, LinearizationPoint, Operation},
    page::{Explanation, Picture, ShownOperation},
};

/// The hint for a violation that rests on an assumption.
const ASSUMED_ABSENT: &str = "This holds if no key existed before the recording. If keys may have existed, use --initial unknown: \
                              then the history is linearizable.";

/// The reason why a history with marks is undecided.
const UNRECORDED: &str = "some writes were not recorded";

/// A history of registers with its verdict.
pub(super) struct JudgedRegisters {
    history: History,
    report: Report,
    /// The note on unrecorded writes. With one the history cannot be proved linearizable.
    unjudged: Option<String>,
    resources: CheckResources,
}

impl JudgedRegisters {
    /// Judges a history.
    pub fn of(
        history: History,
        unjudged: Option<String>,
        resources: CheckResources,
    ) -> JudgedRegisters {
        let bar = ProgressBar::new(history.len() as u64);
        if let Ok(style) = ProgressStyle::with_template("{wide_bar} {pos} of {len} operations") {
            bar.set_style(style);
        }
        let CheckResources { limits, threads } = resources;
        let report = check_in_parallel(&history, limits, threads, &|judged| bar.inc(judged as u64));
        bar.finish_and_clear();
        JudgedRegisters {
            history,
            report,
            unjudged,
            resources,
        }
    }

    /// Returns the linearization points of each key; after a violation, those before it.
    fn points(&self, wanted: &dyn Fn(usize) -> bool) -> Vec<Vec<LinearizationPoint>> {
        let cut = match &self.report.verdict {
            Verdict::Violation(found) => found.last().completed(),
            Verdict::Linearizable | Verdict::Undecided(_) => None,
        };
        let history = self.history.before(cut.unwrap_or(u32::MAX));
        let points = |order: Vec<usize>| {
            let (mut state, mut points) = ("as at the beginning".to_owned(), Vec::new());
            for operation in order {
                state = state_after(&history.operation(operation)).unwrap_or(state);
                points.extend(wanted(operation).then(|| LinearizationPoint {
                    operation,
                    state: state.clone(),
                }));
            }
            points
        };
        orders(&history, self.resources.for_extra(), wanted)
            .into_iter()
            .map(points)
            .collect()
    }
}

impl Judged for JudgedRegisters {
    fn answer(&self) -> Answer {
        let mut answer = Answer {
            code: match self.report.verdict {
                Verdict::Linearizable => LINEARIZABLE,
                Verdict::Violation(_) => VIOLATED,
                Verdict::Undecided(_) => UNDECIDED,
            },
            text: self.report.to_string(),
            json: json::report(&self.history, &self.report),
        };
        if self.unjudged.is_some() && answer.code == LINEARIZABLE {
            let judged = count_of(self.report.operations, "operation");
            answer.code = UNDECIDED;
            answer.text = format!("undecided: {UNRECORDED}; no violation in {judged}");
            answer.json["verdict"] = "undecided".into();
            answer.json["reason"] = UNRECORDED.into();
        }
        if self.history.truncated {
            answer.note(TRUNCATED);
        }
        if let Some(note) = &self.unjudged {
            answer.note(note);
        }
        answer
    }

    fn page(&self, answer: &Answer) -> String {
        let (history, (verdict, title)) = (&self.history, heading(answer.code));
        let (mut explanation, mut ids) = (Explanation::default(), Vec::new());
        let mut title = title.to_owned();
        if let Verdict::Violation(found) = &self.report.verdict {
            title = found.headline();
            explanation.sentence.clone_from(&found.reason);
            ids.extend(found.operations.iter().map(|operation| operation.id));
        }
        let times = times(history.times());
        let picture = Picture {
            verdict,
            title: &title,
            message: &answer.text,
            contradiction: history.places(&ids),
            faults: &history.faults,
        };
        let show = |at| shown(at, history.operation(at), times[at]);
        picture.explained(&times, show, &explanation, |wanted| self.points(wanted))
    }

    fn hints(&self) -> Vec<String> {
        if !matches!(self.report.verdict, Verdict::Violation(_)) {
            return Vec::new();
        }
        let mut hints = vec![guarantees(&self.history).to_string()];
        if self.history.is_initial_assumed {
            let history = History {
                initial: InitialState::Unknown,
                ..self.history.clone()
            };
            let (limits, threads) = (self.resources.for_extra(), self.resources.threads);
            let other = check_in_parallel(&history, limits, threads, &|_| {});
            hints.extend(
                (other.verdict == Verdict::Linearizable).then(|| ASSUMED_ABSENT.to_owned()),
            );
        }
        hints
    }
}

fn shown(at: usize, operation: Operation, (from_us, to_us): (u64, Option<u64>)) -> ShownOperation {
    ShownOperation {
        id: at as u64,
        process: operation.process,
        key: Escaped(operation.call.key()).to_string(),
        call: operation.call.to_string(),
        answer: match &operation.end {
            Completion::Ok { outcome, .. } => outcome.to_string(),
            Completion::Unknown => "no response".to_owned(),
        },
        is_read: matches!(operation.call, Call::Get { .. }),
        has_answer: operation.completed().is_some(),
        from_us,
        to_us,
    }
}
