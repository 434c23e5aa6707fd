//! The decisions which nodes may fail, and why. No other module excuses a failure or limits a fault.
//!
//! # Fault budget ([`budget`])
//! The last intact copy of an acknowledged entry must never be destroyed, since no protocol could restore it.
//! So destructive faults strike only where the cluster tolerates them, and every failure after them is a bug.
//! Invariants:
//! * A majority of the voters of each group is not *impaired*: damaged, or being replaced.
//! * Everything committed is durable on such a majority. Only a fault that is the first to impair a node may leave it on a single
//!   voter. If another fault acts while that copy is needed, a loss of writes is no violation, and takes the run beyond the budget.
//! * At most one membership change is in progress.
//! * Each impaired node can be replaced by a spare machine.
//!
//! # Excuses ([`excuses`])
//! A server that cannot start, continue or answer is a violation, unless the world itself caused the failure:
//! * It was removed, or its machine is lost. It stays down, unless it is a pod.
//! * Its reason *names a file* that was damaged. It starts again if it says that this repairs it. Otherwise it is
//!   replaced, as its operator would do. Damage that the
//!   reason does not name is no excuse, and a wrong answer never has one.
//! * It finds that its state differs from a majority's, after a fault has falsified one. It starts again.
//! * Its drive fails, or has failed while it ran. It starts again after the repair.
//! * It started on an emptied disk, and its reason asks to empty the disk once more. That is done.
//! * It is alone, nothing was written to it, and a foreign cluster calls it, as its own would after a lost disk. It starts again.
//!
//! In a run beyond the budget every reason is accepted: missing data may be missing everywhere.
//!
//! Two oracles make further allowances. A replica whose drive was damaged may have lost log entries (MONO): the
//! product must notice and restore them, but its terms and votes still bind it. The contents of a drive that is
//! not [sound](super::World::is_sound) are not read behind the server's back (AUD): the server's own answers
//! are checked like any others.

mod budget;
mod excuses;

pub(super) use budget::MemberChange;
