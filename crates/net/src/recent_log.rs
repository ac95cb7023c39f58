//! The last lines of this process's log, for those who cannot reach its stderr.

use std::collections::VecDeque;
use std::io;
use std::sync::Mutex;

use highwater_storage::mutex::lock;

const MAX_BYTES: usize = 1 << 20;
/// A longer line is cut, so that a few cannot push all others out.
const MAX_LINE_BYTES: usize = 8 << 10;

/// A process has one log, whatever number of brokers it runs.
static LINES: Mutex<Lines> = Mutex::new(Lines {
    kept: VecDeque::new(),
    bytes: 0,
});

#[derive(Default)]
struct Lines {
    kept: VecDeque<String>,
    bytes: usize,
}

/// Takes one line with each write.
#[derive(Debug)]
pub struct RecentLog;

impl RecentLog {
    /// The oldest first.
    pub fn lines() -> Vec<String> {
        lock(&LINES).kept.iter().cloned().collect()
    }
}

impl io::Write for RecentLog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(&line[..line.len().min(MAX_LINE_BYTES)]);
        let text = without_colours(text.trim_end());
        lock(&LINES).push(text);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Lines {
    fn push(&mut self, line: String) {
        self.bytes += line.len();
        self.kept.push_back(line);
        while self.bytes > MAX_BYTES {
            self.bytes -= self.kept.pop_front().map_or(0, |oldest| oldest.len());
        }
    }
}

fn without_colours(line: &str) -> String {
    let mut parts = line.split("\x1b[");
    let first = parts.next().unwrap_or_default();
    let others = parts.map(|part| part.split_once('m').map_or("", |(_, text)| text));
    std::iter::once(first).chain(others).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_lines_are_kept_without_colours() {
        let mut lines = Lines::default();
        for number in 0..2000 {
            lines.push(format!("{number:1024}"));
        }
        assert_eq!((lines.kept.len(), lines.kept[0].trim()), (1024, "976"));
        assert_eq!(without_colours("\x1b[32m INFO\x1b[0m made"), " INFO made");
    }
}
