//! ForegroundBar bars of long operations.

use std::{
    io::stderr,
    sync::atomic::{AtomicBool, Ordering},
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use rustix::{process::getpgrp, termios::tcgetpgrp};

/// A bar on standard error. It is drawn only if that is a terminal and this process is in its foreground: in the
/// background it would overwrite the prompt of the shell.
pub struct ForegroundBar {
    bar: ProgressBar,
    is_drawn: AtomicBool,
}

impl ForegroundBar {
    /// Creates a bar that ends at `total`; `None` if the end is unknown. `template` has the format of indicatif.
    pub fn new(total: impl Into<Option<u64>>, template: &str) -> ForegroundBar {
        let bar = ProgressBar::with_draw_target(total.into(), ProgressDrawTarget::hidden());
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        ForegroundBar {
            bar,
            is_drawn: AtomicBool::new(false),
        }
    }

    /// Moves the bar.
    pub fn set_position(&self, position: u64) {
        self.follow_foreground();
        self.bar.set_position(position);
    }

    /// Moves the bar forward.
    pub fn advance(&self, by: u64) {
        self.follow_foreground();
        self.bar.inc(by);
    }

    /// Changes the text beside the bar.
    pub fn set_message(&self, message: String) {
        self.follow_foreground();
        self.bar.set_message(message);
    }

    /// Removes the bar.
    pub fn finish(&self) {
        self.follow_foreground();
        self.bar.finish_and_clear();
    }

    fn follow_foreground(&self) {
        let is_drawn = tcgetpgrp(stderr()).is_ok_and(|foreground| foreground == getpgrp());
        if self.is_drawn.swap(is_drawn, Ordering::Relaxed) != is_drawn {
            self.bar.set_draw_target(match is_drawn {
                true => ProgressDrawTarget::stderr(),
                false => ProgressDrawTarget::hidden(),
            });
        }
    }
}
