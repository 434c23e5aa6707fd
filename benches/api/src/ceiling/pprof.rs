//! CPU profiles of Go programs: the fields of pprof's `profile.proto` that lead from a sample to the names of its functions.

use std::{collections::HashSet, io::Read};

use flate2::read::GzDecoder;
use prost::Message;

use crate::Result;

/// The samples of a profile, and the tables to which they refer.
#[derive(Message)]
pub struct Profile {
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
    #[prost(message, repeated, tag = "4")]
    locations: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    functions: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    strings: Vec<String>,
}

/// A stack.
#[derive(Message)]
struct Sample {
    #[prost(uint64, repeated, tag = "1")]
    locations: Vec<u64>,
    /// The number of times that it was seen, and its CPU time in nanoseconds.
    #[prost(int64, repeated, tag = "2")]
    values: Vec<i64>,
}

/// An address, with one line for each function that was inlined there.
#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, repeated, tag = "4")]
    lines: Vec<Line>,
}

#[derive(Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function: u64,
}

#[derive(Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    /// The index of its name among the strings.
    #[prost(uint64, tag = "2")]
    name: u64,
}

impl Profile {
    /// Decodes a compressed profile.
    pub fn parse(compressed: &[u8]) -> Result<Profile> {
        let mut bytes = Vec::new();
        GzDecoder::new(compressed).read_to_end(&mut bytes)?;
        Ok(Profile::decode(&bytes[..])?)
    }

    /// Returns the CPU time in the functions whose names end with one of these, and in all that they call, in seconds.
    pub fn cpu_s_below(&self, names: &[&str]) -> f64 {
        let is_named = |function: &&Function| {
            let name = self.strings.get(function.name as usize);
            name.is_some_and(|name| names.iter().any(|end| name.ends_with(end)))
        };
        let named = self.functions.iter().filter(is_named);
        let functions: HashSet<u64> = named.map(|it| it.id).collect();
        let is_within = |it: &&Location| it.lines.iter().any(|it| functions.contains(&it.function));
        let within = self.locations.iter().filter(is_within);
        let locations: HashSet<u64> = within.map(|it| it.id).collect();
        let is_below = |it: &&Sample| it.locations.iter().any(|id| locations.contains(id));
        let below = self.samples.iter().filter(is_below);
        below.filter_map(|it| it.values.get(1)).sum::<i64>() as f64 / 1e9
    }
}
