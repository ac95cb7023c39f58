//! Progress bars for long work: on stderr, and only if that is a terminal.

use std::borrow::Cow;
use std::cell::{Cell, OnceCell};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::human_bytes;

/// Work that is over sooner than this shows no bar: it would only flash.
const APPEARS_AFTER: Duration = Duration::from_secs(1);

/// A progress indicator. Counting costs next to nothing; drawing happens in [`Progress::draw`].
#[derive(Debug)]
pub struct Progress {
    started_at: Instant,
    total: Total,
    position: Cell<u64>,
    bar: OnceCell<ProgressBar>,
}

/// Shape of a bar whose end is known. The message is cut where the terminal ends.
const WITH_END: &str = "[{bar:12}] {percent:>3}% {wide_msg}";
/// The template for work of unknown length.
const OPEN_ENDED: &str = "{spinner} {elapsed} {wide_msg}";

/// Whether this process has drawn a bar.
static WAS_DRAWN: AtomicBool = AtomicBool::new(false);

/// What is counted, and where the work ends.
#[derive(Debug, Clone, Copy)]
enum Total {
    Items(u64),
    Bytes(u64),
    Unknown,
}

impl Total {
    /// `message` with the numbers, the least important last. The rate is the average so far.
    fn describe(self, position: u64, elapsed: Duration, message: &str) -> String {
        let elapsed_ms = u64::try_from(elapsed.as_millis())
            .unwrap_or(u64::MAX)
            .max(1);
        let left = |total: u64| {
            let work = total.saturating_sub(position).saturating_mul(elapsed_ms);
            let left_ms = (position > 0).then(|| work.div_ceil(position));
            left_ms.map_or(String::new(), |ms| {
                format!(", {} s left", ms.div_ceil(1_000))
            })
        };
        match self {
            Self::Items(total) => format!("{position}/{total} {message}{}", left(total)),
            Self::Bytes(total) => {
                let rate = human_bytes(position.saturating_mul(1_000) / elapsed_ms);
                format!("{message}{}, {rate}/s", left(total))
            }
            Self::Unknown => message.to_owned(),
        }
    }
}

impl Progress {
    /// Progress over `total` items.
    pub fn of_items(total: u64) -> Self {
        Self::new(Total::Items(total))
    }

    /// Progress through a file of `total` bytes.
    pub fn of_bytes(total: u64) -> Self {
        Self::new(Total::Bytes(total))
    }

    /// Whether any bar of this process has appeared, so that the user knows what takes time.
    pub fn was_any_drawn() -> bool {
        WAS_DRAWN.load(Ordering::Relaxed)
    }

    /// Progress of work of unknown length.
    pub fn open_ended() -> Self {
        Self::new(Total::Unknown)
    }

    /// Work that is not shown.
    pub fn hidden() -> Self {
        let hidden = Self::new(Total::Unknown);
        hidden.bar.get_or_init(ProgressBar::hidden);
        hidden
    }

    fn new(total: Total) -> Self {
        Self {
            started_at: Instant::now(),
            total,
            position: Cell::new(0),
            bar: OnceCell::new(),
        }
    }

    /// Counts, and draws nothing.
    pub fn advance(&self, by: u64) {
        self.position.set(self.position.get() + by);
    }

    /// How far the work is.
    pub fn position(&self) -> u64 {
        self.position.get()
    }

    /// Shows where the work is, with a message, once it has taken long enough to be worth it.
    pub fn draw(&self, message: impl Into<Cow<'static, str>>) {
        if self.bar.get().is_none() && self.started_at.elapsed() < APPEARS_AFTER {
            return;
        }
        let bar = self.bar.get_or_init(|| self.new_bar());
        let elapsed = self.started_at.elapsed();
        bar.set_message(
            self.total
                .describe(self.position(), elapsed, &message.into()),
        );
        bar.set_position(self.position.get());
        bar.tick();
    }

    fn new_bar(&self) -> ProgressBar {
        WAS_DRAWN.store(true, Ordering::Relaxed);
        let (total, form) = match self.total {
            Total::Items(total) | Total::Bytes(total) => (Some(total), WITH_END),
            Total::Unknown => (None, OPEN_ENDED),
        };
        let bar = ProgressBar::with_draw_target(total, ProgressDrawTarget::stderr());
        let style = ProgressStyle::with_template(form);
        bar.with_style(style.expect("the forms are constants, and a test reads them all"))
            .with_elapsed(self.started_at.elapsed())
    }

    /// Writes something to the terminal without tearing the bar.
    pub fn aside<T>(&self, write: impl FnOnce() -> T) -> T {
        match self.bar.get() {
            Some(bar) => bar.suspend(write),
            None => write(),
        }
    }

    /// Takes the bar away.
    pub fn finish(&self) {
        if let Some(bar) = self.bar.get() {
            bar.finish_and_clear();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.finish();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_are_templates() {
        for form in [WITH_END, OPEN_ENDED] {
            ProgressStyle::with_template(form).unwrap();
        }
    }

    #[test]
    fn rate_and_time_left_count_from_the_start_of_the_work() {
        for (total, position, text) in [
            (Total::Bytes(4_000), 1_000, "done, 6 s left, 500 B/s"),
            (Total::Bytes(4_000), 0, "done, 0 B/s"),
            (Total::Items(5_000), 4_999, "4999/5000 done, 1 s left"),
            (Total::Unknown, 7, "done"),
        ] {
            assert_eq!(
                total.describe(position, Duration::from_secs(2), "done"),
                text
            );
        }
    }

    #[test]
    fn short_work_shows_nothing() {
        let progress = Progress::of_bytes(100);
        progress.advance(60);
        progress.draw("a note");
        assert!(progress.bar.get().is_none());
        assert_eq!(progress.position(), 60);
    }

    #[test]
    fn what_is_written_aside_is_written_with_and_without_a_bar() {
        for progress in [Progress::of_items(3), Progress::open_ended()] {
            assert_eq!(progress.aside(|| 7), 7);
        }
    }
}
