//! The limits of an interpreter: its instructions and its memory.

use std::{cell::Cell, rc::Rc};

use crate::{
    env::rare,
    frame::error,
    gateway::{GatewayError, GatewayResult},
    meter::WorkMeter,
};

/// The most instructions of a script.
const INSTRUCTIONS_MAX: usize = 50_000_000;

/// The most instructions between two checks, and the most bytes that they may pass over.
const HOOK_INSTRUCTIONS_MAX: usize = 200;
const HOOK_BYTES_MAX: usize = 256 << 20;

/// The number of instructions that a command or a function of a library counts as, and the number of its bytes that count as one.
const CALL_INSTRUCTIONS: u64 = 200;
const INSTRUCTION_BYTES: usize = 8;

/// The number of instructions that the creation of an interpreter counts as.
const START_INSTRUCTIONS: u64 = 2_000;

/// The memory of a script's first run, in bytes. The number of threads bounds its sum, so it needs no reservation.
pub(crate) const FIRST_SCRIPT_BYTES: usize = 1 << 20;

/// The factor by which each further run has more, and the most, in bytes.
const GROWTH: usize = 8;
const SCRIPT_BYTES_MAX: usize = 64 << 20;

/// The instructions of a script so far. Clones share them.
#[derive(Clone)]
pub(super) struct InstructionMeter {
    pub count: Rc<Cell<u64>>,
    /// The meter of the run, which also has the work of commands.
    work: Rc<WorkMeter>,
    count_max: u64,
}

/// Returns the memory for the next run of a script that has lacked some. Errors: it has had the most that a unit of `unit_bytes_max`
/// can give it beside its keys and buffers.
pub(crate) fn more_script_bytes(bytes: usize, unit_bytes_max: usize) -> GatewayResult<usize> {
    let most = rare::bound(
        "the memory of a script",
        SCRIPT_BYTES_MAX,
        FIRST_SCRIPT_BYTES,
    )
    .min(unit_bytes_max / 3);
    if bytes >= most {
        return Err(GatewayError::Invalid(
            format!("the script needs more than {most} bytes of memory, and had no effect").into(),
        ));
    }
    Ok(most.min(bytes * GROWTH))
}

/// Returns the reservation for an interpreter with a memory limit. Its libraries and its reply take as much again outside it.
pub(super) fn reserved_bytes(script_bytes: usize) -> usize {
    2 * (script_bytes - FIRST_SCRIPT_BYTES)
}

/// Returns the number of instructions between two checks. One that joins, compares or parses strings can pass over all the memory.
pub(super) fn hook_instructions(script_bytes: usize) -> u32 {
    let hook_instructions_max =
        rare::bound("instructions between two checks", HOOK_INSTRUCTIONS_MAX, 4);
    (HOOK_BYTES_MAX / script_bytes).clamp(1, hook_instructions_max) as u32
}

/// Returns the number of instructions that a new interpreter counts as until it has compiled a source. The compiler cannot be
/// interrupted, and walks a list of the earlier jumps of a statement for each further one.
pub(super) fn start_instructions(source: &[u8]) -> u64 {
    let words = source.split(|byte| !byte.is_ascii_alphabetic());
    let jumps = words.filter(|word| matches!(*word, b"and" | b"or" | b"elseif" | b"break"));
    START_INSTRUCTIONS + source.len() as u64 + (jumps.count() as u64).pow(2) / 8
}

impl InstructionMeter {
    pub fn new(work: Rc<WorkMeter>) -> InstructionMeter {
        let count = Rc::default();
        let count_max = rare::bound("the instructions of a script", INSTRUCTIONS_MAX, 2_500) as u64;
        InstructionMeter {
            count,
            work,
            count_max,
        }
    }

    /// Counts instructions. Errors: the unit is aborted, and the meter of the run has the reason.
    pub fn charge(&self, instructions: u64) -> mlua::Result<()> {
        self.count
            .set(self.count.get().saturating_add(instructions));
        if self.count.get() > self.count_max {
            self.work.refuse(error(format_args!(
                "the script exceeds {} instructions, and had no effect",
                self.count_max
            )));
        }
        let charged = self.work.charge(instructions);
        charged.map_err(|_| mlua::Error::runtime("aborted"))
    }

    /// Counts a call that handles so many bytes.
    pub fn charge_call(&self, bytes: usize) -> mlua::Result<()> {
        self.charge(CALL_INSTRUCTIONS + (bytes / INSTRUCTION_BYTES) as u64)
    }

    /// Counts instructions that may be slow, such as those between two hooks. So the deadline is checked each time.
    pub fn charge_hook(&self, instructions: u32) -> mlua::Result<()> {
        self.work.check_next();
        self.charge(instructions.into())
    }
}
