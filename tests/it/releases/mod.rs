//! Tests of the promise that programs written against a release keep working: its examples, its Rust API, its command lines.

mod command_lines;
mod differences;
mod examples;
mod histories;
mod rust_names;
mod sessions;
