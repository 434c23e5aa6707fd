//! Exactly once: the one check whether an entry repeats a request, in every role and format. `state/session.rs` has the table.

use crate::{
    Command, Machine, MachineError, Outcome, Refusal, env::rare, state::session::Admission,
    types::Index,
};

impl Machine {
    /// Returns the outcome of a command that was applied before, or may have been; `None` if it has to be applied now. Its session
    /// began at the index `start`, and is used at `index`.
    pub(crate) async fn repeated_outcome(
        &mut self,
        command: &Command,
        [start, index]: [Index; 2],
    ) -> Result<Option<Outcome>, MachineError> {
        let admit = |id| (id, self.state.sessions.admit(id, start, index));
        let Some((id, Admission::Answered(known))) = command.id.map(admit) else {
            return Ok(None);
        };
        let outcome = self.authoriser().known_outcome(known, command).await?;
        rare::probe(match &outcome {
            Err(Refusal::SessionExpired(_)) => "a request of an expired session was rejected",
            _ => "a repeated request was answered from its session",
        });
        self.state.sessions.touch(id.client, index);
        Ok(Some(outcome))
    }
}
