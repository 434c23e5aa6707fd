//! The answer about a key-value store.

use indicatif::{ProgressBar, ProgressStyle};

use super::{
    ASSUMED_ABSENT, Answer, CONTRADICTORY, CheckResources, EXPLAINED, Judged, LIMITED,
    LINEARIZABLE, TRUNCATED, UNDECIDED, VIOLATED, json, times,
};
use crate::{
    check::{Report, Verdict, check_in_parallel},
    guarantees::guarantees,
    history::{Call, Completion, History, InitialState, Operation},
    page::{Picture, ShownOperation},
};

/// A history of registers with its verdict.
pub(super) struct JudgedRegisters {
    history: History,
    report: Report,
    resources: CheckResources,
}

impl JudgedRegisters {
    /// Judges a history.
    pub fn of(history: History, resources: CheckResources) -> JudgedRegisters {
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
            resources,
        }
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
        if self.history.truncated {
            answer.note(TRUNCATED);
        }
        answer
    }

    fn page(&self) -> String {
        page(&self.history, &self.report)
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

fn page(history: &History, report: &Report) -> String {
    let (verdict, title, message, ids) = match &report.verdict {
        Verdict::Linearizable => ("linearizable", EXPLAINED, report.to_string(), Vec::new()),
        Verdict::Undecided(_) => ("undecided", LIMITED, report.to_string(), Vec::new()),
        Verdict::Violation(found) => {
            let ids = found.operations.iter().map(|operation| operation.id);
            (
                "not linearizable",
                CONTRADICTORY,
                found.to_string(),
                ids.collect(),
            )
        }
    };
    let places = history.places(&ids);
    let times = times(history.times());
    let picture = Picture {
        verdict,
        title,
        message: &message,
        contradiction: places,
        faults: &history.faults,
    };
    picture.html(&times, |at| shown(at, history.operation(at), times[at]))
}

fn shown(at: usize, operation: Operation, (from_us, to_us): (u64, Option<u64>)) -> ShownOperation {
    ShownOperation {
        id: at as u64,
        process: operation.process,
        key: operation.call.key().escape_ascii().to_string(),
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
