//! The errors that a script may catch, and those that end it.
//!
//! A script sees an error of a library as a string that begins with its own line, as in Redis. Any other error of the host is fatal.

use std::fmt::{self, Display};

use mlua::{Error, Lua, LuaString, MultiValue, Value};

use super::{LibraryCall, buffer::memory_bytes_max};

/// The name of the chunks of libraries. The interpreter's messages have it without the `=`.
pub(super) const LIBRARY_CHUNK: &str = "=library";

/// The name of a script in messages.
const SCRIPT_NAME: &str = "user_script";

/// The string that the interpreter throws when an allocation fails.
const OUT_OF_MEMORY: &str = "not enough memory";

/// The messages of the interpreter's functions when their stack cannot grow. The libraries refuse too many values before, so the
/// cause is a failed allocation.
const STACK_FAILURES: [&[u8]; 2] = [b"stack overflow (", b"too many results to unpack"];

/// The text that `mlua` puts in the place of a traceback for which the memory has not sufficed.
const FAILED_TRACEBACK: &str = "<traceback unavailable>";

/// The level of the caller of a failed function, seen from a protected call within the handler of its error.
const HANDLER_CALLER_LEVEL: usize = 4;

/// The most nested functions of libraries that are searched for their caller.
const LIBRARY_LEVELS_MAX: usize = 4;

/// The message of an error that a script may catch.
#[derive(Debug)]
struct LibraryError(String);

/// The size of the tracebacks that caught errors hold outside the interpreter until they are collected.
struct TracebackBytes(usize);

impl Display for LibraryError {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for LibraryError {}

/// Returns an error that a script may catch.
pub(in crate::script) fn refusal(message: impl Display) -> Error {
    Error::external(LibraryError(message.to_string()))
}

/// Throws a message that a script may catch, even one of [`STACK_FAILURES`].
pub(super) fn raise(call: &LibraryCall) -> mlua::Result<MultiValue> {
    Err(refusal(call.text(0)?.display()))
}

/// Returns the error of a failed allocation.
pub(super) fn out_of_memory() -> Error {
    Error::MemoryError(OUT_OF_MEMORY.to_owned())
}

/// Adds the script's line to a refusal by the running function.
pub(super) fn located(lua: &Lua, cause: Error) -> Error {
    match cause.downcast_ref::<LibraryError>() {
        Some(message) => refusal(format_args!("{}{message}", prefix(script_line(lua, 1)))),
        None => cause,
    }
}

/// Returns the line of the script that has called the function whose error is being handled.
pub(super) fn line(call: &LibraryCall) -> mlua::Result<MultiValue> {
    call.results(script_line(call.lua, HANDLER_CALLER_LEVEL))
}

/// Returns a thrown value as the script or the host should see it, and true if it is fatal. The second argument is its line, if known.
pub(super) fn describe(call: &LibraryCall) -> mlua::Result<MultiValue> {
    match call.value(0) {
        Value::Error(cause) => describe_failure(call, cause),
        Value::String(message) => describe_message(call, message),
        other => call.results((other, false)),
    }
}

fn describe_failure(call: &LibraryCall, mut cause: &Error) -> mlua::Result<MultiValue> {
    let mut traceback_bytes = 0;
    while let Error::CallbackError {
        cause: inner,
        traceback,
    } = cause
    {
        if traceback == FAILED_TRACEBACK {
            return call.results((OUT_OF_MEMORY, true));
        }
        traceback_bytes += traceback.len();
        cause = inner;
    }
    if let Some(LibraryError(message)) = cause.downcast_ref() {
        release_tracebacks(call, traceback_bytes)?;
        return call.results((message.as_str(), false));
    }
    match cause {
        Error::MemoryError(_) | Error::StackError => call.results((OUT_OF_MEMORY, true)),
        _ => call.results((call.value(0), true)),
    }
}

fn describe_message(call: &LibraryCall, message: &LuaString) -> mlua::Result<MultiValue> {
    let bytes = message.as_bytes();
    call.charge_value(bytes.len())?;
    let Some(rest) = without_library_line(&bytes) else {
        return call.results((message, message == OUT_OF_MEMORY));
    };
    if STACK_FAILURES
        .iter()
        .any(|failure| rest.starts_with(failure))
    {
        return call.results((OUT_OF_MEMORY, true));
    }
    let prefix = prefix(call.value(1).as_usize());
    call.results((
        call.lua.create_string([prefix.as_bytes(), rest].concat())?,
        false,
    ))
}

/// Counts the traceback of a caught error, and collects the earlier ones before they outgrow the memory limit.
fn release_tracebacks(call: &LibraryCall, bytes: usize) -> mlua::Result<()> {
    call.meter.charge_call(bytes)?;
    let earlier = call.lua.remove_app_data::<TracebackBytes>();
    let held = bytes + earlier.map_or(0, |earlier| earlier.0);
    if held > memory_bytes_max(call.lua)? / 8 {
        call.charge_value(call.lua.used_memory())?;
        return call.lua.gc_collect();
    }
    call.lua.set_app_data(TracebackBytes(held));
    Ok(())
}

/// Returns a message without its place; `None` if that is not in a library.
fn without_library_line(message: &[u8]) -> Option<&[u8]> {
    let rest = message.strip_prefix(&LIBRARY_CHUNK.as_bytes()[1..])?;
    let rest = rest.strip_prefix(b":")?;
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit());
    rest[digits.count()..].strip_prefix(b": ")
}

/// Returns the line of the first function from a level of the stack on that is not part of a library; `None` if it has no lines.
fn script_line(lua: &Lua, level: usize) -> Option<usize> {
    let mut lines = (level..=level + LIBRARY_LEVELS_MAX).filter_map(|level| {
        lua.inspect_stack(level, |frame| {
            let chunk = frame.source();
            let is_library = chunk.what == "Lua" && chunk.short_src.as_deref() != Some(SCRIPT_NAME);
            (!is_library).then(|| frame.current_line())
        })?
    });
    lines.next()?
}

fn prefix(line: Option<usize>) -> String {
    line.map_or_else(String::new, |line| format!("{SCRIPT_NAME}:{line}: "))
}
