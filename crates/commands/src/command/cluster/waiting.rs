//! `--wait` for commands that ask a question about the cluster.

use std::time::Duration;

use clap::Args;
use highwater_terminal::Time;
use tokio::time::Instant;

use crate::context::CommandContext;
use crate::failure::Failure;

/// The pause between two looks. It grows with the wait, so that a short one ends soon.
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// The options of a command that can wait for a good answer.
#[derive(Debug, Args)]
pub(crate) struct Waiting {
    /// Retry until the check passes, even while no broker responds
    #[arg(long)]
    pub(super) wait: bool,

    /// How long to wait, such as 30s or 1h
    #[arg(long, value_name = "TIME", default_value = "10m", requires = "wait")]
    timeout: Time,

    /// The least time before the first note, and between two.
    #[arg(skip)]
    quiet: Duration,
}

impl Waiting {
    /// For a command that waits without being told to.
    pub(crate) fn at_most(timeout: Time) -> Self {
        Self {
            wait: true,
            timeout,
            quiet: Duration::ZERO,
        }
    }

    /// For a wait that is usual: it tells of it only after so long, and no more often.
    pub(crate) fn quiet_for(self, quiet: Duration) -> Self {
        Self { quiet, ..self }
    }

    /// The first answer in which `lack` finds nothing, or else the last outcome. Tells what it
    /// waits for whenever that changes.
    pub(crate) async fn until<T>(
        &self,
        context: &CommandContext,
        ask: impl AsyncFn() -> Result<T, Failure>,
        lack: impl Fn(&T) -> Option<String>,
    ) -> Result<T, Failure> {
        self.until_telling(|note| context.note(note), ask, lack)
            .await
    }

    /// The same for a command that has its own way to `tell`, as beside a progress bar.
    pub(crate) async fn until_telling<T>(
        &self,
        tell: impl Fn(&str),
        ask: impl AsyncFn() -> Result<T, Failure>,
        lack: impl Fn(&T) -> Option<String>,
    ) -> Result<T, Failure> {
        let began = Instant::now();
        let (mut told, mut told_at) = (None::<String>, began);
        loop {
            let outcome = ask().await;
            let lacking = match &outcome {
                Ok(answer) => lack(answer),
                Err(failure) => failure.to_string().lines().next().map(str::to_owned),
            };
            let goes_on = self.wait && began.elapsed() < self.timeout.0;
            let Some(lacking) = lacking.filter(|_| goes_on) else {
                return outcome;
            };
            if told.as_ref() != Some(&lacking) && told_at.elapsed() >= self.quiet {
                tell(&format!("waiting: {lacking}"));
                (told, told_at) = (Some(lacking), Instant::now());
            }
            let pause = (began.elapsed() / 4).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
            tokio::time::sleep(pause).await;
        }
    }
}
