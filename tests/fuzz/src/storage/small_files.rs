//! The small files of a data directory: whose it is, how often it has started, how its last run
//! ended, the last time that it saw, and the id that it is to take.

use std::path::Path;
use std::sync::LazyLock;

use highwater_storage::{Detail, Store, inspect};

use super::directory::{Directory, open};

static DIRECTORY: LazyLock<Directory> = LazyLock::new(Directory::with_small_files);

const FILES: [&str; 5] = ["identity", "starts", "run", "time", "succession"];

/// The input is the number of a file, and its content.
pub(crate) fn small_file(input: &[u8]) -> bool {
    let Some((number, content)) = input.split_first() else {
        return false;
    };
    let name = FILES[usize::from(*number) % FILES.len()];
    let fs = DIRECTORY.with(Path::new(name), &sealed(name, content));
    let mut report = String::new();
    let inspected = inspect(&*fs, Detail::Everything, &mut report);
    assert!(inspected.is_err() || report.contains("identity"));
    let Ok(opened) = open(&fs) else {
        return false;
    };
    let noted = |store: &Store| {
        let whose = (store.identity().cluster, store.identity().incarnation);
        (whose, store.last_time_ms(), store.new_cluster_id().ok())
    };
    let (first, logs) = (noted(&opened.store), opened.logs.len());
    let starts = opened.store.begin_start().expect("the disk has room");
    drop(opened);
    let again = open(&fs).expect("a directory that was opened opens again");
    assert_eq!((noted(&again.store), again.logs.len()), (first, logs));
    let next = again.store.begin_start().expect("the disk has room");
    assert!(next.number >= starts.number, "the starts went back");
    matches!(first, (_, Some(_), Some(_))) && starts.number > 0
}

/// The content with its checksum, if that has room.
fn sealed(name: &str, content: &[u8]) -> Vec<u8> {
    let (at, covers_head) = if name == "identity" {
        (12, true)
    } else {
        (4, false)
    };
    let mut file = content.to_vec();
    if let Some(rest) = content.get(at + 4..) {
        let head = if covers_head { &content[..at] } else { &[] };
        let crc = crc32fast::hash(&[head, rest].concat());
        file[at..at + 4].copy_from_slice(&crc.to_le_bytes());
    }
    file
}

pub(crate) fn small_file_seeds() -> Vec<Vec<u8>> {
    let seed = |(number, name)| [&[number], DIRECTORY.last(name).1].concat();
    (0..).zip(FILES).map(seed).collect()
}
