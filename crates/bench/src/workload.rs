//! The benchmark workloads.

use clap::Subcommand;
use futures::future::LocalBoxFuture;

use crate::answer::Answer;
use crate::error::Error;
use crate::target::{self, Target};
use crate::topic::Topic;
use crate::{consume, latency, produce, transactions};

/// The benchmarks of a broker, with their options.
#[derive(Debug, Subcommand)]
pub enum Workload {
    /// Measure produce throughput and acknowledgement latency
    Produce(produce::Options),
    /// Measure consume throughput, including the decoding of records
    Consume(consume::Options),
    /// Measure the produce latency of single records, and end-to-end latency at a fixed rate
    Latency(latency::Options),
    /// Measure transaction throughput and commit latency
    Transactions(transactions::Options),
}

impl Workload {
    /// Whether it is for a broker that is started for it: [`Target::embedded`].
    #[must_use]
    pub fn is_embedded(&self) -> bool {
        self.target().embedded
    }

    /// Finds or makes the topic.
    ///
    /// # Errors
    /// The broker refuses, or cannot be reached.
    pub async fn topic(&self, target: &Target) -> Result<Topic, Error> {
        let options = match self {
            Self::Produce(options) => &options.topic,
            Self::Consume(options) => &options.topic,
            Self::Latency(options) => &options.topic,
            Self::Transactions(options) => &options.topic,
        };
        Topic::new(&target.client, options).await
    }

    /// Measures. May be dropped at any time; the topic and the broker are still there then.
    ///
    /// # Errors
    /// Nothing could be measured. If single records failed, [`Answer::check`] says so.
    pub fn measure<'a>(
        &'a self,
        target: &'a Target,
        topic: &'a Topic,
    ) -> LocalBoxFuture<'a, Result<Answer, Error>> {
        // Boxed, so that the workloads are compiled with this crate, beside the caller's.
        match self {
            Self::Produce(options) => Box::pin(produce::run(options, target, topic)),
            Self::Consume(options) => Box::pin(consume::run(options, target, topic)),
            Self::Latency(options) => Box::pin(latency::run(options, target, topic)),
            Self::Transactions(options) => Box::pin(transactions::run(options, target, topic)),
        }
    }

    pub(crate) fn target(&self) -> &target::Options {
        match self {
            Self::Produce(options) => &options.target,
            Self::Consume(options) => &options.target,
            Self::Latency(options) => &options.target,
            Self::Transactions(options) => &options.target,
        }
    }
}
