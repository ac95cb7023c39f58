//! Frees the checkpoint of a task that has moved away.
//!
//! Each keyspace that is created or deleted adds to fjall's table of settings for good. fjall then
//! writes that table anew, and keeps the old file until the database is opened again. So a keyspace
//! stays, without tables, for when its task returns.

use fjall::{AbstractTree, Database, SeqNo};

use super::opening::MAX_KEYSPACES_AT_OPEN;
use super::options;

/// Beyond this many, empty keyspaces could take the place of checkpoints at the next start.
pub(super) const MAX_KEPT_KEYSPACES: usize = MAX_KEYSPACES_AT_OPEN / 2;

/// Deletes the keyspace only if there are more than `most`. No store may have it open.
pub(super) fn free(database: &Database, name: &str, most: usize) -> fjall::Result<()> {
    let keyspace = database.keyspace(name, options)?;
    if database.keyspace_count() > most {
        return database.delete_keyspace(keyspace);
    }
    if keyspace.disk_space() > 0 {
        keyspace.tree.drop_range::<&[u8], _>(..)?;
        // The earlier versions hold the files until the next merge, and nothing reads them.
        let mut versions = keyspace.tree.get_version_history_lock();
        versions.maintenance(keyspace.path(), SeqNo::MAX)?;
    }
    Ok(())
}
