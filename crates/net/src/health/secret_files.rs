//! Files with secrets that other users of the machine can read. They are used all the same, because
//! secrets that are mounted into a container often come that way.

use std::fs::{Permissions, read_dir, set_permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_auth::file::is_open_to_others;
use highwater_proto::FindingReason;
use highwater_proto::task::spawn_blocking;
use highwater_storage::mutex::lock;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::{Health, HealthFinding, HealthState, finding};

/// Paths, each after the setting that names it.
#[derive(Clone, Debug)]
pub struct SecretFiles(pub Vec<(&'static str, PathBuf)>);

impl SecretFiles {
    /// One finding for each that is open.
    pub fn findings(&self) -> Vec<HealthFinding> {
        let open = self.0.iter().filter(|(_, path)| is_open_to_others(path));
        let found = open.map(|(key, path)| {
            let path = path.display();
            let message = format!(
                "{key} names {path}, which holds secrets and is open to all users of this machine. \
                 Close it: chmod o-rwx {path}"
            );
            finding(HealthState::Warning, FindingReason::SecretExposed, message)
        });
        found.collect()
    }

    /// Keeps the findings in `health` current until `stop`.
    pub async fn watch(self, health: Arc<Health>, every: Duration, stop: CancellationToken) {
        while !self.0.is_empty() && !stop.is_cancelled() {
            let files = self.clone();
            if let Ok(found) = spawn_blocking(move || files.findings()).await {
                let mut known = lock(&health.secret_files);
                for new in found.iter().filter(|finding| !known.contains(finding)) {
                    warn!(problem = new.message, "other users can read a secret");
                }
                *known = found;
            }
            stop.run_until_cancelled(tokio::time::sleep(every)).await;
        }
    }
}

/// Closes a new data directory that somebody else has made, such as a volume, as the broker closes
/// one that it makes itself. The mode of a directory in use is left to the operator.
pub fn close_if_empty(directory: &Path) {
    let close = || {
        if is_open_to_others(directory) && read_dir(directory)?.next().is_none() {
            let mode = directory.metadata()?.permissions().mode();
            set_permissions(directory, Permissions::from_mode(mode & !0o007))?;
        }
        std::io::Result::Ok(())
    };
    if let Err(error) = close() {
        debug!(%error, "cannot close the data directory; a health finding will say so");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_data_directory_is_closed_and_one_in_use_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let files = SecretFiles(vec![("data_dir", directory.path().to_owned())]);
        let start = || {
            set_permissions(&directory, Permissions::from_mode(0o755)).unwrap();
            close_if_empty(directory.path());
            Vec::from_iter(files.findings().into_iter().map(|found| found.reason))
        };
        assert!(start().is_empty());
        std::fs::write(directory.path().join("journal"), "").unwrap();
        assert_eq!(start(), [FindingReason::SecretExposed]);
    }
}
