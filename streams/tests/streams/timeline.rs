//! Draws events and their windows, as the guide shows them.

use std::fmt::Debug;
use std::time::Duration;

use highwater_streams::{Time, Windowed};

use crate::fixture::show;

/// The guide must contain each picture. If one changes, the test prints what to put there.
const GUIDE: &str = include_str!("../../../docs/build/streams.md");
const COLUMNS_PER_UNIT: i64 = 5;
/// Columns for the names of the rows.
const MARGIN: usize = 9;

/// The events that a test sent, and the windows that came out.
pub(crate) struct Timeline<A> {
    pub(crate) events: Vec<(&'static str, Time)>,
    pub(crate) windows: Vec<Windowed<A>>,
}

impl<A: Clone + Debug> Timeline<A> {
    pub(crate) fn results(&self) -> Vec<String> {
        self.windows.iter().cloned().map(show).collect()
    }

    /// `unit` is a second or a minute.
    pub(crate) fn assert_in_guide(&self, title: &str, unit: Duration) {
        assert_in_guide(&format!("{title}\n{}\n", self.draw(unit)));
    }

    fn draw(&self, unit: Duration) -> String {
        let unit_ms = i64::try_from(unit.as_millis()).unwrap();
        let first = self.windows[0].start.as_millis();
        let last = self.windows.last().unwrap().end.as_millis();
        let column = |ms: i64| usize::try_from((ms - first) * COLUMNS_PER_UNIT / unit_ms).unwrap();

        let mut axis = if unit_ms == 1000 { "second" } else { "minute" }.to_owned();
        for tick in first / unit_ms..=last / unit_ms {
            put(&mut axis, column(tick * unit_ms), &(tick % 60).to_string());
        }
        let (mut events, mut sorted) = ("events".to_owned(), self.events.clone());
        sorted.sort_by_key(|(_, time)| *time);
        for (name, time) in sorted {
            put(&mut events, column(time.as_millis()), name);
        }
        // A window goes into the first row that has room for it.
        let mut rows = vec!["windows".to_owned()];
        for window in &self.windows {
            let [start, end] = [window.start, window.end].map(|time| column(time.as_millis()));
            let free = rows.iter().position(|row| row.len() <= MARGIN + start);
            let row = free.unwrap_or(rows.len());
            rows.resize(rows.len().max(row + 1), String::new());
            let value = format!("{:?}", window.value).replace(['"', '[', ']', ','], "");
            let width = end - start - 2;
            put(&mut rows[row], start, &format!("[{value:^width$})"));
        }
        format!("{axis}\n{events}\n{}", rows.join("\n"))
    }
}

/// Appends `text` at a column, or right after what is already there.
fn put(row: &mut String, column: usize, text: &str) {
    *row = format!("{row:0$}{text}", MARGIN + column);
}

pub(crate) fn assert_in_guide(picture: &str) {
    assert!(
        GUIDE.contains(picture),
        "docs/build/streams.md lacks\n{picture}"
    );
}
