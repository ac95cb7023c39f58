//! Two groups that read the topic all the time: one whose members run this build's client crate,
//! and the released command line.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use highwater_kit::PATIENCE;
use highwater_tests::group_diary::{Happening, Ownership};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::TOPIC;
use super::scene::Scene;

pub(crate) const GROUPS: [&str; 2] = [TODAY, RELEASED];
const TODAY: &str = "today";
const RELEASED: &str = "released";
/// Members of the first group.
const MEMBERS: u32 = 2;
/// What the command line ends with after SIGTERM.
const TERMINATED: i32 = 143;
/// The members' default: longer than brokers take to fail over, so that no live member is removed.
const SESSION: Duration = Duration::from_secs(30);
/// Between two looks at what members wrote down.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(20);

/// See the module. Dropping it ends the processes.
pub(crate) struct Readers {
    _folder: TempDir,
    members: Vec<Child>,
    command_line: Child,
    diary: Lines,
    ownership: Ownership,
    printed: Lines,
    /// Where the command line is, by partition.
    positions: BTreeMap<u32, u64>,
}

impl Readers {
    pub(crate) fn start(scene: &Scene) -> Self {
        let brokers = &scene.addresses();
        let folder = tempfile::tempdir().unwrap();
        let diary = folder.path().join("diary");
        let printed = folder.path().join("printed");
        File::create(&diary).unwrap();
        let members = (0..MEMBERS)
            .map(|number| {
                let mut member = Command::new(env!("CARGO_BIN_EXE_test-client"));
                member.arg("group-member");
                let arguments = [&number.to_string(), brokers, TODAY, TOPIC];
                let member = member.args(arguments).arg(SESSION.as_millis().to_string());
                member.arg(&diary).stdin(Stdio::null()).spawn().unwrap()
            })
            .collect();
        let command_line = Command::new(scene.command_line())
            .args(["--brokers", brokers, "consume", TOPIC])
            .args(["--group", RELEASED, "--template", r"%p %o\n"])
            .stdin(Stdio::null())
            .stdout(File::create(&printed).unwrap())
            .spawn();
        Self {
            diary: Lines::of(&diary),
            printed: Lines::of(&printed),
            _folder: folder,
            members,
            command_line: command_line.unwrap(),
            ownership: Ownership::default(),
            positions: BTreeMap::new(),
        }
    }

    /// Waits until each group has read so many records since the beginning.
    pub(crate) fn catch_up(&mut self, records: u64) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            self.read();
            let read = [
                self.ownership.done.len() as u64,
                self.positions.values().sum(),
            ];
            if read.iter().all(|read| *read >= records) {
                return;
            }
            let waits = Instant::now() < deadline;
            assert!(waits, "{GROUPS:?} have read {read:?} of {records} records");
            std::thread::sleep(LOOK_AGAIN_AFTER);
        }
    }

    fn read(&mut self) {
        for line in self.diary.next() {
            self.ownership.follow(line.parse().unwrap());
        }
        let (violations, story) = (&self.ownership.violations, &self.ownership.story);
        assert!(violations.is_empty(), "{violations:#?}\n{story:#?}");
        let mut lost = story
            .iter()
            .filter(|line| matches!(line.what, Happening::Lost(_)));
        assert_eq!(lost.next(), None, "nobody was removed");
        for line in self.printed.next() {
            let (partition, offset) = line.split_once(' ').unwrap();
            let position = self
                .positions
                .entry(partition.parse().unwrap())
                .or_default();
            let offset: u64 = offset.parse().unwrap();
            // Some may come again, if the group continued without it.
            assert!(offset <= *position, "{position} of {partition} is left out");
            *position = (*position).max(offset + 1);
        }
    }

    /// All leave their groups, and commit what they have read.
    pub(crate) fn leave(&mut self) {
        for process in self.processes() {
            kill_process(Pid::from_child(process), Signal::TERM).unwrap();
        }
        for member in &mut self.members {
            assert!(member.wait().unwrap().success());
        }
        let status = self.command_line.wait().unwrap();
        assert_eq!(status.code(), Some(TERMINATED));
    }

    fn processes(&mut self) -> impl Iterator<Item = &mut Child> {
        self.members.iter_mut().chain([&mut self.command_line])
    }
}

impl Drop for Readers {
    fn drop(&mut self) {
        for process in self.processes() {
            // Those that have left are gone already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// The lines of a file that grows.
struct Lines {
    file: File,
    /// The beginning of a line whose end was not written yet.
    rest: String,
}

impl Lines {
    fn of(path: &Path) -> Self {
        let file = File::open(path).unwrap();
        let rest = String::new();
        Self { file, rest }
    }

    /// Those that came since the last call.
    fn next(&mut self) -> Vec<String> {
        self.file.read_to_string(&mut self.rest).unwrap();
        let end = self.rest.rfind('\n').map_or(0, |at| at + 1);
        let whole: String = self.rest.drain(..end).collect();
        whole.lines().map(str::to_owned).collect()
    }
}
