//! What the brokers' disks hold, for plans that move replicas.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use highwater_consensus::GroupId;
use highwater_controller::wire::encode_cluster_id;
use highwater_controller::{Absence, BalancePlan, ClusterImage, ClusterView, Disks};
use highwater_machines::{Hosted, HostedPartition};
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::spawn_blocking;
use highwater_proto::{ApiError, BrokerId, CollectTree as _, Reason, boxed};
use highwater_storage::{Offset, Store};
use wire::disk_service_client::DiskServiceClient;

use crate::peer::Peers;

/// How long a broker may take to describe its disk.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Enough for a million replicas.
const ANSWER_BYTES: usize = 16 << 20;

/// Describes this broker's disk, and asks for those of the others.
#[derive(Clone)]
pub struct DiskSurvey {
    pub store: Arc<Store>,
    pub hosted: Arc<Hosted>,
    pub cluster: Arc<ClusterView>,
    pub peers: Peers,
}

impl DiskSurvey {
    /// Plans the moves that balance the cluster, on a spare thread. No disk should be fuller than
    /// `percent`.
    ///
    /// # Errors
    /// `BROKER_NOT_AVAILABLE` if a broker that is up does not describe its disk.
    #[boxed]
    pub async fn plan(
        &self,
        image: &Arc<ClusterImage>,
        absence: Absence,
        percent: u32,
    ) -> Result<BalancePlan, ApiError> {
        let disks = self.survey(image, &absence, percent).await?;
        let image = Arc::clone(image);
        blocking(move || image.plan_balance(&absence, &disks)).await
    }

    /// Asks the brokers that are up for their disks.
    ///
    /// # Errors
    /// As [`plan`](Self::plan).
    #[boxed]
    pub async fn survey(
        &self,
        image: &ClusterImage,
        absence: &Absence,
        percent: u32,
    ) -> Result<Disks, ApiError> {
        let up = image.brokers().filter(|it| !absence.down.contains(&it.id));
        let asking = Vec::from_iter(up.map(|broker| self.ask(broker.id)));
        let answers = try_join_all(asking).await?;
        let finds_bucket = |id: &BrokerId| match *id == self.peers.me().broker {
            true => self.peers.reads_bucket(),
            false => self.peers.peer_reads_bucket(*id),
        };
        let (ids, mut disks) = (image.brokers().map(|it| it.id), Disks::default());
        disks.without_bucket = ids.filter(|id| !finds_bucket(id)).collect_tree();
        blocking(move || {
            for (broker, disk) in answers {
                let logs = disk.group_ids.into_iter().map(GroupId).zip(disk.log_bytes);
                disks.add(broker, disk.free_bytes, logs, percent);
            }
            disks
        })
        .await
    }

    async fn ask(
        &self,
        broker: BrokerId,
    ) -> Result<(BrokerId, wire::DescribeDiskResponse), ApiError> {
        let me = self.peers.me().broker;
        if broker == me {
            return Ok((me, self.describe().await?));
        }
        let request = wire::DescribeDiskRequest {
            cluster_id: encode_cluster_id(self.peers.cluster_id().unwrap_or_default()),
            asking_broker_id: me.0,
        };
        let client = DiskServiceClient::new(self.peers.channel(broker)?);
        let mut client = client.max_decoding_message_size(ANSWER_BYTES);
        let cause = match tokio::time::timeout(ANSWER_LIMIT, client.describe_disk(request)).await {
            Ok(Ok(disk)) => return Ok((broker, disk.into_inner())),
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => "no response in time".to_owned(),
        };
        let message = format!("broker {broker} does not say how full its disk is: {cause}");
        Err(ApiError::new(Reason::BrokerNotAvailable, message).with("broker_id", broker))
    }

    async fn describe(&self) -> Result<wire::DescribeDiskResponse, ApiError> {
        let (store, hosted) = (Arc::clone(&self.store), self.hosted.load());
        blocking(move || {
            let (space, mut uploaded_bytes) = (store.space(), 0);
            let logs = hosted.replicas().map(|here| {
                let (all, uploaded) = (here.log.size().bytes, uploaded_on_disk(here));
                uploaded_bytes += uploaded;
                (here.group.0, all.saturating_sub(uploaded))
            });
            let (group_ids, log_bytes) = logs.unzip();
            let room_bytes = space.free_bytes + space.spare_bytes + uploaded_bytes;
            wire::DescribeDiskResponse {
                free_bytes: room_bytes.saturating_sub(space.floor_bytes),
                group_ids,
                log_bytes,
            }
        })
        .await
    }
}

/// Bytes that count as free: a disk that runs short evicts them, and a new replica copies none.
fn uploaded_on_disk(here: &HostedPartition) -> u64 {
    let uploaded = Offset(0)..here.shared.remote().end();
    match !uploaded.is_empty() && here.shared.config().is_tiered(true) {
        true => here.reader.estimated_bytes(uploaded),
        false => 0,
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    spawn_blocking(work).await.map_err(|error| {
        let problem = format!("the moves could not be planned: {error}");
        ApiError::new(Reason::UnknownServerError, problem)
    })
}

impl DiskSurvey {
    pub(super) async fn describe_disk(
        &self,
        _request: wire::DescribeDiskRequest,
    ) -> Result<wire::DescribeDiskResponse, ApiError> {
        self.describe().await
    }
}
