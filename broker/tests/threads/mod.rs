//! What a broker leaves in the process that it ran in: nothing.

#![cfg(target_os = "linux")]

use std::process::Command;
use std::time::{Duration, Instant};

use highwater_broker::Broker;
use highwater_kit::PATIENCE;

const BROKERS: usize = 50;

/// The threads of this process that belong to brokers. Those of tokio's pool for blocking calls
/// stay for a while, and serve all brokers.
fn broker_threads() -> usize {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap();
    tasks
        .filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok())
        .filter(|name| {
            ["shard-", "journal", "checkpoint", "stop"]
                .iter()
                .any(|ours| name.starts_with(ours))
        })
        .count()
}

fn open_files() -> usize {
    std::fs::read_dir("/proc/self/fd").unwrap().count()
}

async fn start(in_memory: bool, directory: &std::path::Path) -> Broker {
    let builder = match in_memory {
        true => Broker::builder().in_memory(),
        false => Broker::builder().data_dir(directory),
    };
    builder.start().await.unwrap()
}

/// The threads and files of other tests would be counted too, so the count runs in a child process.
#[test]
fn brokers_that_ended_leave_no_threads_and_files() {
    let child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "threads::count_threads_and_files", "--ignored"])
        .output()
        .unwrap();
    let has_run = String::from_utf8_lossy(&child.stdout).contains("1 passed");
    assert!(child.status.success() && has_run, "{child:?}");
}

#[tokio::test]
#[ignore = "a child process of other tests"]
async fn count_threads_and_files() {
    let directory = tempfile::tempdir().unwrap();
    // What the runtime opens for itself is there after the first one.
    start(true, directory.path()).await.shutdown().await;
    let files_before = open_files();
    assert_eq!(broker_threads(), 0);

    let mut running = Vec::new();
    for number in 0..BROKERS {
        let directory = directory.path().join(number.to_string());
        running.push(start(number % 2 == 0, &directory).await);
    }
    assert!(broker_threads() >= 3 * BROKERS);
    for (number, broker) in running.into_iter().enumerate() {
        if number % 3 == 0 {
            broker.shutdown().await;
        } else {
            drop(broker);
        }
    }
    let since = Instant::now();
    while broker_threads() > 0 || open_files() > files_before {
        assert!(
            since.elapsed() < PATIENCE,
            "{} threads and {} files are left",
            broker_threads(),
            open_files().saturating_sub(files_before)
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
