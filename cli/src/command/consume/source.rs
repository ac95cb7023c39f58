//! The two ways in which `consume` without a group gets its records.

use highwater_client::ConsumerBuilder;
use highwater_terminal::Progress;

use super::output::{self, Output, Selection};
use super::search::Searches;

/// Where the records come from.
pub(super) enum Source<'a> {
    /// All records are fetched, and any filter runs in this process.
    Consumer(ConsumerBuilder),
    Searches(Searches<'a>),
}

impl Source<'_> {
    pub(super) async fn print_all(
        &mut self,
        topic: &str,
        selection: &mut Selection,
        output: &mut Output<'_>,
        progress: &Progress,
    ) -> Result<(), output::Error> {
        match self {
            Self::Consumer(builder) => {
                let consumer = builder.clone().build().await;
                let consumer = consumer.map_err(output::Error::Read)?;
                output.print_all(consumer, topic, selection).await
            }
            Self::Searches(searches) => searches.print_all(output, progress).await,
        }
    }

    pub(super) fn last_notes(&self, selection: &Selection) -> Vec<String> {
        match (self, &selection.filter) {
            (Self::Searches(searches), _) => searches.notes.to_sentences(),
            (Self::Consumer(_), Some(filter)) => filter.take_last_notes(),
            (Self::Consumer(_), None) => Vec::new(),
        }
    }
}
