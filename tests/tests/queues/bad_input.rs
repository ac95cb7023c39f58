//! A malformed or oversized Take or Settle gets its error, and changes nothing.

use highwater_client::{QueueState, Reason};
use highwater_proto::{ApiError, v1};
use tonic::transport::Channel;
use v1::queues_service_client::QueuesServiceClient;

use crate::queues::stage::{GROUP, LOCK, MAX_PARTITIONS, Stage, TOPIC};

/// Spoils a request.
type Flaw = fn(&mut v1::TakeRequest);

/// A queue of four records, of which a member holds the first two.
struct Scene {
    stage: Stage,
    service: QueuesServiceClient<Channel>,
    /// It would accept the first record, and take one more.
    sound: v1::TakeRequest,
    before: QueueState,
}

impl Scene {
    async fn new() -> Self {
        let stage = Stage::new(&[(LOCK, "600000")]).await;
        stage.fill(4).await;
        let _opener = stage.jobs().await;
        stage.state().await;
        let mut service = stage.service().await;
        let mut sound = v1::TakeRequest {
            group_id: GROUP.to_owned(),
            member_id: "holder".to_owned(),
            partitions: vec![partition(0)],
            max_records: 2,
            ..Default::default()
        };
        let taken = service.take(sound.clone()).await.unwrap().into_inner();
        sound.partitions[0].acknowledgements = vec![v1::Acknowledgement {
            grant: taken.partitions[0].deliveries[1].grant,
            verdict: v1::Verdict::Accept.into(),
            ..Default::default()
        }];
        sound.max_records = 1;
        Self {
            before: stage.state().await,
            stage,
            service,
            sound,
        }
    }

    fn spoilt(&self, flaw: Flaw) -> v1::TakeRequest {
        let mut request = self.sound.clone();
        flaw(&mut request);
        request
    }

    async fn settle(&mut self, flaw: Flaw) -> Result<v1::SettleResponse, ApiError> {
        let take = self.spoilt(flaw);
        let request = v1::SettleRequest {
            group_id: take.group_id,
            member_id: take.member_id,
            partitions: take.partitions,
        };
        Ok(self.service.settle(request).await?.into_inner())
    }

    /// The queue is as before, and the request without a flaw works.
    async fn assert_unchanged(mut self) {
        assert_eq!(self.stage.state().await, self.before);
        self.service.take(self.sound).await.unwrap();
        let state = self.stage.state().await;
        assert_eq!((state.accepted, state.locked), (1, 2));
    }
}

fn partition(partition: u32) -> v1::QueuePartitionRequest {
    v1::QueuePartitionRequest {
        partition: Some(v1::TopicPartition {
            topic: TOPIC.to_owned(),
            partition,
            ..Default::default()
        }),
        acknowledgements: Vec::new(),
    }
}

fn acknowledgements(request: &mut v1::TakeRequest) -> &mut Vec<v1::Acknowledgement> {
    &mut request.partitions[0].acknowledgements
}

fn repeat_acknowledgement(request: &mut v1::TakeRequest, offsets: impl Iterator<Item = u64>) {
    let first = acknowledgements(request)[0].clone();
    let at = |offset| v1::Acknowledgement {
        offset,
        ..first.clone()
    };
    *acknowledgements(request) = offsets.map(at).collect();
}

fn name_too_many_partitions(request: &mut v1::TakeRequest) {
    let others = (1..).take(MAX_PARTITIONS);
    request.partitions.extend(others.map(partition));
}

#[tokio::test]
async fn a_request_that_is_wrong_as_a_whole_is_refused() {
    use Reason::{InvalidGroupId, InvalidRequest, LimitExceeded};
    let mut scene = Scene::new().await;
    let of_both: [(Flaw, Reason); 7] = [
        (|it| it.group_id.clear(), InvalidGroupId),
        (|it| it.member_id.clear(), InvalidRequest),
        (|it| it.partitions.push(partition(0)), InvalidRequest),
        (|it| acknowledgements(it)[0].verdict = 0, InvalidRequest),
        (|it| acknowledgements(it)[0].verdict = 99, InvalidRequest),
        (|it| it.member_id = "m".repeat(5 << 20), LimitExceeded),
        (name_too_many_partitions, LimitExceeded),
    ];
    let of_take: [(Flaw, Reason); 3] = [
        (|it| it.max_records = 0, InvalidRequest),
        (|it| it.max_bytes = u32::MAX, InvalidRequest),
        (|it| it.max_wait_ms = u32::MAX, InvalidRequest),
    ];
    for (row, (flaw, reason)) in of_both.into_iter().enumerate() {
        let refused = scene.settle(flaw).await.unwrap_err();
        assert_eq!(refused.reason, reason, "Settle {row}: {refused}");
    }
    for (row, (flaw, reason)) in of_both.into_iter().chain(of_take).enumerate() {
        let request = scene.spoilt(flaw);
        let refused = ApiError::from(scene.service.take(request).await.unwrap_err());
        assert_eq!(refused.reason, reason, "Take {row}: {refused}");
    }
    scene.assert_unchanged().await;
}

#[tokio::test]
async fn acknowledgements_that_are_wrong_get_an_error_in_their_partition() {
    use Reason::{InvalidRecordState, InvalidRequest, QueueNotOpen};
    let mut scene = Scene::new().await;
    let flaws: [(Flaw, Reason); 10] = [
        (|it| it.partitions[0].partition = None, InvalidRequest),
        (
            |it| it.partitions[0].partition = partition(1).partition,
            Reason::UnknownTopicOrPartition,
        ),
        (|it| it.group_id = "other".to_owned(), QueueNotOpen),
        (|it| it.member_id = "other".to_owned(), InvalidRecordState),
        (|it| acknowledgements(it)[0].grant += 1, InvalidRecordState),
        (
            |it| acknowledgements(it)[0].count = u32::MAX,
            InvalidRequest,
        ),
        (
            |it| acknowledgements(it)[0].offset = u64::MAX,
            InvalidRequest,
        ),
        (
            |it| repeat_acknowledgement(it, [0, 0].into_iter()),
            InvalidRequest,
        ),
        (
            |it| repeat_acknowledgement(it, [1, 0].into_iter()),
            InvalidRequest,
        ),
        (|it| repeat_acknowledgement(it, 0..100_001), InvalidRequest),
    ];
    for (row, (flaw, reason)) in flaws.into_iter().enumerate() {
        let mut answer = scene.settle(flaw).await.unwrap().partitions.remove(0);
        let of_one = answer.failed.pop().and_then(|failed| failed.error);
        let refused = ApiError::from(answer.settle_error.or(of_one).unwrap());
        assert_eq!(refused.reason, reason, "{row}: {refused}");
    }
    scene.assert_unchanged().await;
}
