//! A look at the first events, which decides how the whole file is read. A later event that disagrees is refused.

use std::collections::BTreeSet;

use super::{
    fields::EventPhase,
    layout::{Layout, read_events},
    roles::{self, EventRole, PairEvidence},
    source::TextBlock,
};

/// The greatest number of events that are looked at.
const SAMPLE: usize = 2_000;

/// The findings about the first events.
#[derive(Debug, Default)]
pub(super) struct FirstEvents {
    /// The functions that clients call.
    pub functions: BTreeSet<String>,
    /// An event has Jepsen's names.
    pub is_jepsen: bool,
    /// The kinds of evidence that the invocations give.
    evidence: Vec<PairEvidence>,
    /// An event is the answer to an operation.
    has_answers: bool,
}

impl FirstEvents {
    /// Looks at the first block of a file.
    pub fn of(block: &TextBlock, layout: Layout) -> FirstEvents {
        let (mut found, mut events) = (FirstEvents::default(), 0);
        // An error is reported when the events are read.
        let _ = read_events(&block.text, layout, |fields| {
            let is_client = matches!(roles::classify(fields)?, EventRole::Client(..));
            found.has_answers |= is_client && fields.phase == Some(EventPhase::Ok);
            if is_client && fields.phase == Some(EventPhase::Invoke) {
                let evidence = roles::pair_evidence(fields);
                if !found.evidence.contains(&evidence) {
                    found.evidence.push(evidence);
                }
                found.is_jepsen |= fields.is_jepsen;
                found
                    .functions
                    .extend(fields.function.take().map(|name| name.into_owned()));
            }
            events += 1;
            match events < SAMPLE {
                true => Ok(()),
                false => Err("the sample is complete".to_owned()),
            }
        });
        found
    }

    /// Returns true if there are answers, but no invocation.
    pub fn lacks_invocations(&self) -> bool {
        self.has_answers && self.evidence.is_empty()
    }

    /// Returns whether the values are the pairs `[key value]` of `jepsen.independent`.
    pub fn is_independent(&self) -> bool {
        let has = |evidence| self.evidence.contains(&evidence);
        has(PairEvidence::Certain)
            || (has(PairEvidence::Possible)
                && !has(PairEvidence::Against)
                && !has(PairEvidence::Doubtful))
    }
}
