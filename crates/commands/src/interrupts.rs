//! Ctrl-C and SIGTERM, for commands that have something to finish before they end.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::exit_status::ExitStatus;
use crate::failure::Failure;

/// Listens for termination signals. Once this is created, they no longer end the process.
#[derive(Debug)]
pub struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
}

impl Interrupts {
    /// Begins to listen.
    pub fn listen() -> Result<Self, Failure> {
        let signals = signal(SignalKind::interrupt())
            .and_then(|interrupt| Ok((interrupt, signal(SignalKind::terminate())?)));
        match signals {
            Ok((interrupt, terminate)) => Ok(Self {
                interrupt,
                terminate,
            }),
            Err(error) => Err(Failure::new("cannot listen for signals", error)),
        }
    }

    /// Waits for the next of them, and says how the process ends for it.
    pub async fn next(&mut self) -> ExitStatus {
        tokio::select! {
            _ = self.interrupt.recv() => ExitStatus::Interrupted,
            _ = self.terminate.recv() => ExitStatus::Terminated,
        }
    }
}
