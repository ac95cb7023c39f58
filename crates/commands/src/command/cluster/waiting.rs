//! `--wait` for commands that ask a question about the cluster.

use std::time::Duration;

use clap::Args;
use highwater_terminal::Time;
use tokio::time::Instant;

use crate::context::CommandContext;
use crate::failure::Failure;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The options of a command that can wait for a good answer.
#[derive(Debug, Args)]
pub(crate) struct Waiting {
    /// Ask again until the answer is good, also while no broker answers
    #[arg(long)]
    pub(super) wait: bool,

    /// How long to wait, such as 30s or 1h
    #[arg(long, value_name = "TIME", default_value = "10m", requires = "wait")]
    timeout: Time,
}

impl Waiting {
    /// For a command that waits without being told to.
    pub(crate) fn at_most(timeout: Time) -> Self {
        Self {
            wait: true,
            timeout,
        }
    }

    /// The first answer in which `lack` finds nothing, or else the last outcome. Tells what it
    /// waits for whenever that changes.
    pub(crate) async fn until<T>(
        &self,
        context: &CommandContext,
        ask: impl AsyncFn() -> Result<T, Failure>,
        lack: impl Fn(&T) -> Option<String>,
    ) -> Result<T, Failure> {
        let (began, mut told) = (Instant::now(), None);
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
            if told.as_ref() != Some(&lacking) {
                context.note(&format!("waiting: {lacking}"));
                told = Some(lacking);
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }
}
