//! Reports the progress of a long operation, usually on stderr.

use std::time::{Duration, Instant};

use crate::terminal::{Text, escape};

/// Moves the cursor to the start of the line and clears the line.
const CLEAR_LINE: &str = "\r\u{1b}[K";

/// The longest line in [`Mode::Overwrite`]: a line that wraps cannot be overwritten.
const LINE_CHARS_MAX: usize = 79;

/// The shortest time between two updates by [`Progress::count`].
const COUNT_INTERVAL: Duration = Duration::from_secs(1);

/// How progress is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Nothing is printed.
    Quiet,
    /// Each update replaces the previous one, and the last is erased. Requires a terminal.
    Overwrite,
    /// Each update is a new line.
    Lines,
}

/// A progress line. Control characters in its text are escaped.
#[derive(Debug)]
pub struct Progress {
    mode: Mode,
    print: fn(&str),
    last: String,
    counted_at: Instant,
}

impl Progress {
    /// Creates a progress line that writes through `print`. In [`Mode::Overwrite`], `print` must
    /// pass control sequences on unchanged.
    pub fn new(mode: Mode, print: fn(&str)) -> Self {
        Self { mode, print, last: String::new(), counted_at: Instant::now() }
    }

    /// Whether updates replace each other, so that frequent ones do not flood the output.
    pub fn overwrites(&self) -> bool {
        self.mode == Mode::Overwrite
    }

    /// Prints a line that later updates do not replace.
    pub fn note(&mut self, line: &str) {
        self.write(&(escape(line, Text::Lines) + "\n"));
        if self.overwrites() {
            self.last.clear();
        }
    }

    /// Shows a rapidly changing counter. Calls `line` at most once a second, and not during the
    /// first second.
    pub fn count(&mut self, line: impl FnOnce() -> String) {
        if self.counted_at.elapsed() >= COUNT_INTERVAL {
            self.counted_at = Instant::now();
            self.update(&line());
        }
    }

    /// Shows `line`, unless it equals the previous update.
    pub fn update(&mut self, line: &str) {
        if line == self.last {
            return;
        }
        line.clone_into(&mut self.last);
        let line = escape(line, Text::Lines);
        if self.overwrites() {
            let truncated: String = line.chars().take(LINE_CHARS_MAX).collect();
            self.write(&truncated);
        } else {
            self.write(&(line + "\n"));
        }
    }

    fn write(&self, text: &str) {
        match self.mode {
            Mode::Quiet => {}
            Mode::Overwrite => (self.print)(&format!("{CLEAR_LINE}{text}")),
            Mode::Lines => (self.print)(text),
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.overwrites() && !self.last.is_empty() {
            self.write("");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    thread_local! {
        static PRINTED: RefCell<String> = const { RefCell::new(String::new()) };
    }

    fn printed(mode: Mode, work: impl FnOnce(&mut Progress)) -> String {
        work(&mut Progress::new(mode, |text| PRINTED.with_borrow_mut(|all| all.push_str(text))));
        PRINTED.take().replace(CLEAR_LINE, "|")
    }

    #[test]
    fn only_changes_are_printed_and_they_are_escaped() {
        for (mode, expected) in [
            (Mode::Quiet, ""),
            (Mode::Lines, "a\nnote\nb\\u001b\n"),
            (Mode::Overwrite, "|a|note\n|a|b\\u001b|"),
        ] {
            let text = printed(mode, |progress| {
                progress.update("a");
                progress.update("a");
                progress.note("note");
                progress.update("a");
                progress.update("b\u{1b}");
            });
            assert_eq!(text, expected, "{mode:?}");
        }
    }

    #[test]
    fn a_line_that_is_overwritten_never_wraps() {
        let text = printed(Mode::Overwrite, |progress| progress.update(&"x".repeat(100)));
        assert_eq!(text, format!("|{}|", "x".repeat(LINE_CHARS_MAX)));
    }

    #[test]
    fn a_counter_is_shown_only_after_its_interval() {
        let text = printed(Mode::Lines, |progress| {
            progress.counted_at += 3_600 * COUNT_INTERVAL;
            progress.count(|| "early".to_owned());
            progress.counted_at = Instant::now() - COUNT_INTERVAL;
            progress.count(|| "due".to_owned());
        });
        assert_eq!(text, "due\n");
    }
}
