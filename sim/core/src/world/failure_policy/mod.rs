//! The decisions what a cluster owes after its faults. No fault is refused, and none ends another one.
//!
//! # The predicate ([`owed`])
//! A node is *impaired* if its data is damaged, falsified or lost, or if it is leaving. After each destructive fault one predicate
//! looks at the voters that are left in every group, and at what their logs hold.
//! * With a majority, all services are owed. Without one, a node that takes no write must report that as critical.
//! * With enough copies of everything that is committed, no write may be lost. Without them, the first sign of a loss is no
//!   violation, and takes the run *beyond the budget*. From then on only the [last checks](crate::scenario) judge it.
//!
//! # Stops ([`stops`])
//! A server that cannot start or continue is a violation, unless the world has caused that. The types of its reason decide, never
//! the text: the drive knows the files that faults have damaged and the operations that they have failed, and the error must
//! blame one of those. A wrong answer is never explained. Beyond the budget every reason is accepted.
//!
//! Two oracles make further allowances. A replica whose log was damaged may have lost entries (MONO): the
//! product must notice and restore them, but its terms and votes still bind it. The contents of a drive that is
//! not [sound](super::World::is_sound) are not read behind the server's back (AUD): the server's own answers
//! are checked like any others.

mod blame;
mod owed;
mod stops;

pub(super) use owed::{Copies, Shortfall};
