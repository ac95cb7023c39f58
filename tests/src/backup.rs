//! Waiting for points and restores.

use highwater_client::{Admin, Point};
use highwater_kit::{eventually, until};

/// Has points taken until one is exact.
pub async fn take_point(admin: &Admin) -> Point {
    loop {
        let after = eventually(async || admin.request_point().await.ok()).await;
        let newest = async || admin.backup_status().await.ok()?.points.pop();
        let point = eventually(async || newest().await.filter(|it| it.number > after)).await;
        if point.is_exact {
            return point;
        }
    }
}

/// Waits until all restored partitions have a leader.
pub async fn until_restored(admin: &Admin) {
    until("the restore", async || {
        let all = admin.backup_status().await.map(|it| it.restores);
        all.is_ok_and(|all| all.iter().all(|it| it.ready_partitions == it.partitions))
    })
    .await;
}
