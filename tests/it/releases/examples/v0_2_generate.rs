//! Writes the history of a correct store, for measurements: `generate OPERATIONS CLIENTS KEYS VALUES STALE`. With 0 values
//! each one is written once. With 1 for `STALE` one read near the end returns an old value.

use std::io::{self, BufWriter};

use sisyphus_checker::{
    generate::{HistoryShape, correct_events, make_stale},
    history::{EventKind, InitialState, Recorder},
};

fn main() -> io::Result<()> {
    let numbers = std::env::args().skip(1).map(|text| text.parse::<u64>());
    let numbers: Result<Vec<u64>, _> = numbers.collect();
    let Ok([operations, processes, keys, values, stale]) = numbers.as_deref() else {
        return Err(io::Error::other(
            "expected OPERATIONS CLIENTS KEYS VALUES STALE",
        ));
    };
    let shape = HistoryShape {
        processes: *processes,
        keys: *keys,
        operations: *operations,
        unknown_per_mille: 0,
        revisions: false,
        values: *values,
    };
    let mut events = correct_events(shape, 1);
    if *stale == 1 {
        make_stale(&mut events);
    }
    let recorder = Recorder::to_writer(BufWriter::new(io::stdout()), InitialState::Absent);
    for event in events {
        let (process, time_us) = (event.process, event.time_us);
        match event.kind {
            EventKind::Invoke(call) => drop(recorder.invoke(process, time_us, call)),
            EventKind::Ok(outcome) => recorder.ok(process, event.op, time_us, outcome),
            EventKind::Fail(reason) => recorder.fail(process, event.op, time_us, reason),
            EventKind::Unknown(reason) => recorder.unknown(process, event.op, time_us, reason),
        }
    }
    recorder.finish()
}
