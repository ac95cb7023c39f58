//! Ctrl-C and SIGTERM, for commands that have something to finish before they end.

use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::exit_status::ExitStatus;
use crate::failure::Failure;

/// How long a command may take to write what it has, after a signal.
const FLUSH_LIMIT: Duration = Duration::from_secs(3);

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

    /// Begins to listen, for a command that may be blocked by a pipe which nobody reads. If it has
    /// not ended soon after a signal, or at a second one, another thread ends the process.
    pub fn listen_even_if_blocked() -> Result<Self, Failure> {
        let cannot = |error| Failure::new("cannot listen for signals", error);
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build().map_err(cannot)?;
        let mut signals = {
            let _entered = runtime.enter();
            Self::listen()?
        };
        let watch = move || {
            let status = runtime.block_on(async {
                let first = signals.next().await;
                let second = tokio::time::timeout(FLUSH_LIMIT, signals.next()).await;
                second.unwrap_or(first)
            });
            std::process::exit(u8::from(status).into())
        };
        std::thread::Builder::new().spawn(watch).map_err(cannot)?;
        Self::listen()
    }

    /// Waits for the next of them, and says how the process ends for it.
    pub async fn next(&mut self) -> ExitStatus {
        tokio::select! {
            _ = self.interrupt.recv() => ExitStatus::Interrupted,
            _ = self.terminate.recv() => ExitStatus::Terminated,
        }
    }
}
