//! Histories of the other workloads, as EDN: those of a correct system, and of one that makes a single mistake.

use std::{collections::VecDeque, io};

use fastrand::Rng;

/// The number of accounts of the bank, and of keys that transactions use at a time.
const WIDTH: usize = 8;

/// The number of writes after which a key of the transactions is replaced by a new one, as in Elle's generator.
const WRITES_PER_KEY: usize = 32;

/// The number of reads in a history of a set. Each returns all elements.
const SET_READS: usize = 20;

/// The number of operations by which a mistaken read lags, for each client.
const LAG: usize = 20;

/// A workload, with its mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[non_exhaustive]
pub enum WorkloadKind {
    /// Adds of new elements; one is lost.
    Set,
    /// Adds of 1 to 5; one read is stale.
    Counter,
    /// Transfers; one loses its money.
    Bank,
    /// Transactions of appends and reads; one is stale.
    ListAppend,
    /// Transactions of writes and reads; one is stale.
    RwRegister,
    /// A FIFO queue; one element is delivered twice.
    FifoQueue,
}

/// The form of a workload's history.
#[derive(Clone, Copy, Debug)]
pub struct WorkloadShape {
    /// The workload.
    pub workload: WorkloadKind,
    /// The number of operations.
    pub operations: usize,
    /// The number of clients.
    pub clients: usize,
    /// The operations in a thousand whose outcome is unknown. Half of them take effect.
    pub unknown_per_mille: u32,
    /// The system makes its mistake, in the middle of the history.
    pub has_mistake: bool,
}

/// A request.
#[derive(Clone)]
enum WorkloadCall {
    Read,
    Add(i64),
    Transfer(usize, usize, i64),
    /// Keys, each with the value to write or else a read.
    Transaction(Vec<(usize, Option<i64>)>),
    Dequeue,
}

/// A client's operation in progress.
struct OpenCall {
    call: WorkloadCall,
    is_lost: bool,
    /// The answer, once the operation has taken effect.
    answer: Option<String>,
}

/// The system, and the source of its requests.
struct WorkloadSystem {
    shape: WorkloadShape,
    rng: Rng,
    /// The elements of the set or the queue, the changes of the counter, or the balances.
    cells: VecDeque<i64>,
    count: i64,
    /// The last element that a client received from the queue.
    delivered: Option<i64>,
    /// The values that were written to each key of the transactions.
    keys: Vec<Vec<i64>>,
    /// The keys in use, each with the number of writes that were requested.
    active: Vec<(usize, usize)>,
    values: i64,
    /// The mistake is due and has not been made.
    errs: bool,
}

/// Writes a history.
pub fn write_workload(shape: WorkloadShape, seed: u64, out: &mut impl io::Write) -> io::Result<()> {
    let mut system = WorkloadSystem::new(shape, seed);
    let mut clients: Vec<(usize, Option<OpenCall>)> =
        (0..shape.clients).map(|at| (at, None)).collect();
    let (mut begun, mut ended, mut time) = (0, 0, 0_u64);
    while ended < shape.operations {
        time += 100_000;
        let (process, open) = &mut clients[system.rng.usize(..shape.clients)];
        let mut event = |kind, function, value: &str| {
            writeln!(
                out,
                "{{:process {process}, :type :{kind}, :f :{function}, :value {value}, :time {time}}}"
            )
        };
        match open {
            None if begun == shape.operations => {}
            None => {
                begun += 1;
                system.errs |= shape.has_mistake && begun == shape.operations / 2;
                let call = system.request(shape.operations - begun);
                event(
                    "invoke",
                    system.function(&call),
                    &system.argument(&call, false),
                )?;
                let is_lost =
                    system.rng.u32(..1_000) < shape.unknown_per_mille && begun < shape.operations;
                *open = Some(OpenCall {
                    call,
                    is_lost,
                    answer: None,
                });
            }
            Some(OpenCall {
                call,
                is_lost,
                answer: answer @ None,
            }) => {
                let has_effect = !*is_lost || system.rng.bool();
                *answer = Some(if has_effect {
                    system.execute(call, *is_lost)
                } else {
                    String::new()
                });
            }
            Some(OpenCall {
                call,
                is_lost,
                answer: Some(answer),
            }) => {
                match is_lost {
                    true => event("info", system.function(call), &system.argument(call, false))?,
                    false => event("ok", system.function(call), answer)?,
                }
                *process += if *is_lost { shape.clients } else { 0 };
                (*open, ended) = (None, ended + 1);
            }
        }
    }
    Ok(())
}

impl WorkloadSystem {
    fn new(shape: WorkloadShape, seed: u64) -> WorkloadSystem {
        let mut rng = Rng::with_seed(seed);
        let accounts = if shape.workload == WorkloadKind::Bank {
            WIDTH
        } else {
            0
        };
        WorkloadSystem {
            cells: (0..accounts).map(|_| rng.i64(50..150)).collect(),
            count: 0,
            delivered: None,
            keys: vec![Vec::new(); WIDTH],
            active: (0..WIDTH).map(|key| (key, 0)).collect(),
            values: 0,
            errs: false,
            shape,
            rng,
        }
    }

    /// Draws a request, after which so many are left.
    fn request(&mut self, left: usize) -> WorkloadCall {
        let is_read = self.rng.bool();
        match self.shape.workload {
            WorkloadKind::Set if left.is_multiple_of(self.shape.operations.div_ceil(SET_READS)) => {
                WorkloadCall::Read
            }
            WorkloadKind::Counter | WorkloadKind::Bank if is_read => WorkloadCall::Read,
            WorkloadKind::FifoQueue if is_read => WorkloadCall::Dequeue,
            WorkloadKind::Set | WorkloadKind::FifoQueue => WorkloadCall::Add(self.value()),
            WorkloadKind::Counter => WorkloadCall::Add(self.rng.i64(1..=5)),
            WorkloadKind::Bank => {
                let from = self.rng.usize(..WIDTH);
                let to = (from + self.rng.usize(1..WIDTH)) % WIDTH;
                WorkloadCall::Transfer(from, to, self.rng.i64(1..=5))
            }
            WorkloadKind::ListAppend | WorkloadKind::RwRegister => {
                WorkloadCall::Transaction((0..self.rng.usize(1..=4)).map(|_| self.step()).collect())
            }
        }
    }

    fn value(&mut self) -> i64 {
        self.values += 1;
        self.values
    }

    fn step(&mut self) -> (usize, Option<i64>) {
        let value = self.rng.bool().then(|| self.value());
        let active = &mut self.active[self.rng.usize(..WIDTH)];
        if active.1 == WRITES_PER_KEY {
            *active = (self.keys.len(), 0);
            self.keys.push(Vec::new());
        }
        active.1 += usize::from(value.is_some());
        (active.0, value)
    }

    fn function(&self, call: &WorkloadCall) -> &'static str {
        match call {
            WorkloadCall::Read => "read",
            WorkloadCall::Add(_) if self.shape.workload == WorkloadKind::FifoQueue => "enqueue",
            WorkloadCall::Add(_) => "add",
            WorkloadCall::Transfer(..) => "transfer",
            WorkloadCall::Transaction(_) => "txn",
            WorkloadCall::Dequeue => "dequeue",
        }
    }

    /// Returns the value of an invocation. With `executes`, a transaction is executed, and has the values that it read.
    fn argument(&mut self, call: &WorkloadCall, executes: bool) -> String {
        let is_list = self.shape.workload == WorkloadKind::ListAppend;
        let step = |(key, value): &(usize, Option<i64>)| match (value, &mut self.keys[*key]) {
            (Some(value), written) => {
                written.extend(executes.then_some(value));
                format!("[:{} {key} {value}]", if is_list { "append" } else { "w" })
            }
            (None, written) if executes && is_list => format!("[:r {key} [{}]]", joined(written)),
            (None, written) => match written.last().filter(|_| executes) {
                Some(value) => format!("[:r {key} {value}]"),
                None => format!("[:r {key} nil]"),
            },
        };
        match call {
            WorkloadCall::Read | WorkloadCall::Dequeue => "nil".to_owned(),
            WorkloadCall::Add(value) => value.to_string(),
            WorkloadCall::Transfer(from, to, amount) => {
                format!("{{:from {from}, :to {to}, :amount {amount}}}")
            }
            WorkloadCall::Transaction(steps) => format!("[{}]", joined(steps.iter().map(step))),
        }
    }

    /// Applies a request, and returns its answer.
    fn execute(&mut self, call: &WorkloadCall, is_lost: bool) -> String {
        if self.errs
            && !is_lost
            && let Some(answer) = self.mistake(call)
        {
            self.errs = false;
            return answer;
        }
        match (call, self.shape.workload) {
            (WorkloadCall::Read, WorkloadKind::Counter) => return self.count.to_string(),
            (WorkloadCall::Read, WorkloadKind::Set) => {
                return format!("#{{{}}}", joined(&self.cells));
            }
            (WorkloadCall::Read, _) => {
                let balances = self.cells.iter().enumerate();
                return format!(
                    "{{{}}}",
                    joined(balances.map(|(at, own)| format!("{at} {own}")))
                );
            }
            (WorkloadCall::Dequeue, _) => {
                let first = self.cells.pop_front();
                self.delivered = first.filter(|_| !is_lost).or(self.delivered);
                return first.map_or("nil".to_owned(), |first| first.to_string());
            }
            (WorkloadCall::Add(value), _) => {
                self.cells.push_back(*value);
                self.count += value;
            }
            (WorkloadCall::Transfer(from, to, amount), _) => {
                self.cells[*from] -= amount;
                self.cells[*to] += amount;
            }
            (WorkloadCall::Transaction(_), _) => {}
        }
        self.argument(call, true)
    }

    /// Executes a request wrongly, if it is one that the mistake of the workload affects.
    fn mistake(&mut self, call: &WorkloadCall) -> Option<String> {
        match (call, self.shape.workload) {
            (WorkloadCall::Add(_), WorkloadKind::Set) => Some(self.argument(call, false)),
            (WorkloadCall::Read, WorkloadKind::Counter) => {
                let recent: i64 = self.cells.iter().rev().take(LAG * self.shape.clients).sum();
                Some((self.count - recent).to_string())
            }
            (WorkloadCall::Transfer(from, _, amount), _) => {
                self.cells[*from] -= amount;
                Some(self.argument(call, false))
            }
            (WorkloadCall::Dequeue, _) => self.delivered.map(|element| element.to_string()),
            (WorkloadCall::Transaction(steps), _) => match steps[..] {
                [(key, None)] if self.keys[key].len() > WRITES_PER_KEY * 3 / 4 => {
                    let newer = self.keys[key].split_off(0);
                    let answer = self.argument(call, true);
                    self.keys[key].extend(newer);
                    Some(answer)
                }
                _ => None,
            },
            _ => None,
        }
    }
}

fn joined(parts: impl IntoIterator<Item: ToString>) -> String {
    let parts: Vec<String> = parts.into_iter().map(|part| part.to_string()).collect();
    parts.join(" ")
}
