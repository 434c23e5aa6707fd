//! Standard output. Its reader may close the pipe early: the exit code still reports the result.

/// Like `print!`, but ignores errors.
macro_rules! out {
    ($($argument:tt)*) => {
        drop(std::io::Write::write_fmt(&mut std::io::stdout(), format_args!($($argument)*)))
    };
}

/// Like `println!`, but ignores errors.
macro_rules! outln {
    ($($argument:tt)*) => {
        $crate::output::out!("{}\n", format_args!($($argument)*))
    };
}

pub(crate) use {out, outln};
