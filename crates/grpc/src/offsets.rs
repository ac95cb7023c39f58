//! Finding offsets: the first, the next, or that of a time.

use std::sync::Arc;

use highwater_net::access::Caller;
use highwater_operations::{
    ElectionWait, FoundOffset, Isolation, LOOKUPS_AT_ONCE, OffsetAt, Reader, within,
};
use highwater_proto::loss::Losses;
use highwater_proto::task::join_all;
use highwater_proto::wire::Wire as _;
use highwater_proto::{ApiError, v1};
use highwater_storage::Offset;
use tonic::{Request, Response, Status};
use v1::offset_spec::Spec;

use super::decode::{caller, invalid, isolation, partition};
use super::encode::item_error;

/// The offsets service.
#[derive(Clone)]
pub(crate) struct Offsets(pub(crate) Arc<Reader>);

impl Offsets {
    async fn find(
        &self,
        caller: &Caller,
        item: &v1::ListOffsetsItem,
        isolation: Isolation,
        accepts_gaps: bool,
        wait: &ElectionWait,
    ) -> Result<FoundOffset, ApiError> {
        let spec = item.spec.as_ref().and_then(|spec| spec.spec);
        let spec = spec.ok_or_else(|| {
            invalid(
                "`spec` is missing: ask for `earliest`, `latest`, `timestamp_ms`, `at_offset` or \
                 `older_than_ms`",
            )
        })?;
        let at = match spec {
            Spec::Earliest(_) => OffsetAt::Earliest,
            Spec::Latest(_) if accepts_gaps => OffsetAt::Latest,
            Spec::Latest(_) => OffsetAt::AfterLastRecord,
            Spec::TimestampMs(timestamp_ms) => OffsetAt::Timestamp(timestamp_ms),
            Spec::AtOffset(offset) => OffsetAt::Record(Offset(offset)),
            Spec::OlderThanMs(age_ms) => OffsetAt::OlderThan(age_ms),
        };
        let named = partition(item.partition.as_ref())?;
        self.0
            .find_offset(caller, named, None, at, isolation, wait)
            .await
    }

    pub(crate) async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        let caller = caller(&request)?;
        let isolation = isolation(request.get_ref().isolation)?;
        let accepts_gaps = request.get_ref().accepts_gaps;
        let items = request.into_inner().items;
        let most = self.0.config.offsets.max_items;
        within(items.len(), "offsets", "offsets.max_items", most)?;
        let (mut outcomes, wait) = (Vec::new(), ElectionWait::default());
        for some in items.chunks(LOOKUPS_AT_ONCE) {
            let mut round = Vec::new();
            for item in some {
                round.push(self.find(&caller, item, isolation, accepts_gaps, &wait));
            }
            outcomes.extend(join_all(round).await);
        }
        let mut offsets = Vec::with_capacity(items.len());
        for (item, outcome) in items.into_iter().zip(outcomes) {
            let listed = match outcome {
                Ok(found) => v1::ListedOffset {
                    offset: found.offset.map(|offset| offset.0),
                    timestamp_ms: found.timestamp_ms.unwrap_or(-1),
                    leader_epoch: found.leader_epoch,
                    losses: Losses::encode(&found.losses),
                    ..v1::ListedOffset::default()
                },
                Err(error) => v1::ListedOffset {
                    error: Some(item_error(&self.0.metrics, "ListOffsets", error)),
                    timestamp_ms: -1,
                    ..v1::ListedOffset::default()
                },
            };
            offsets.push(v1::ListedOffset {
                partition: item.partition,
                ..listed
            });
        }
        Ok(Response::new(v1::ListOffsetsResponse { offsets }))
    }
}
