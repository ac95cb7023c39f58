//! The thread that sends the heartbeats of a client's group members, so that a handler which blocks
//! the program's runtime does not cost a member its partitions.

use std::io;
use std::sync::{Mutex, PoisonError};

use tokio::runtime::{Builder, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::Error;

/// Starts with the first member, and ends when it is dropped.
#[derive(Default)]
pub(crate) struct HeartbeatThread(Mutex<Option<(Handle, DropGuard)>>);

impl HeartbeatThread {
    /// The runtime that the thread drives.
    pub(crate) fn runtime(&self) -> Result<Handle, Error> {
        let mut running = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((runtime, _)) = &*running {
            return Ok(runtime.clone());
        }
        let stop = CancellationToken::new();
        let runtime = start(stop.clone()).map_err(|error| {
            Error::config(
                "runtime",
                format!("cannot start a thread for heartbeats: {error}"),
            )
        })?;
        *running = Some((runtime.clone(), stop.drop_guard()));
        Ok(runtime)
    }
}

fn start(stop: CancellationToken) -> io::Result<Handle> {
    // The thread comes first: dropping a runtime here, should the thread not start, would panic.
    let (hand_over, handed) = std::sync::mpsc::sync_channel::<tokio::runtime::Runtime>(1);
    let thread = std::thread::Builder::new().name("highwater-heartbeats".to_owned());
    thread.spawn(move || {
        if let Ok(runtime) = handed.recv() {
            runtime.block_on(stop.cancelled());
        }
    })?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    hand_over.send(runtime).expect("the thread waits for it");
    Ok(handle)
}
