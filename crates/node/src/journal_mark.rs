//! Keeps the note of how far the journal is synced up to date.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::task::spawn_blocking;
use highwater_storage::Store;

use super::tasks::every;

/// A disk can lose this much of the journal's end unnoticed. Each period with writes costs a sync.
const PERIOD: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub(super) async fn run(store: Arc<Store>) {
    let mut period = every(PERIOD);
    loop {
        period.tick().await;
        let store = Arc::clone(&store);
        // Only a panic, which has been logged, makes it fail.
        drop(spawn_blocking(move || store.mark_journal_end()).await);
    }
}
