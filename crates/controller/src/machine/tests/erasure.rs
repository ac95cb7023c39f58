//! The rounds of an erasure, its limits, and the restore points that it drops.

use highwater_proto::description::ErasureStep;

use super::*;
use crate::erasure::{ErasedTopic, Erasure, ErasureCommand, Report};

fn request(salt: u128, keys: usize) -> Erasure {
    let topic = ErasedTopic {
        id: topic_id(1),
        name: "a".to_owned(),
        end_offsets: vec![5, 5],
    };
    Erasure {
        salt: Uuid::from_u128(salt),
        digests: vec![0; 16 * keys].into(),
        topics: Arc::new(vec![topic]),
        ..Erasure::default()
    }
}

impl Controller {
    fn erasing(brokers: u32, erasure: Erasure) -> Self {
        let mut controller = Self::of(brokers);
        controller.raise_to(10);
        controller.done(create("a", 1));
        controller.done(ErasureCommand::Request(erasure).into());
        controller
    }

    /// Reports on the current round of an erasure, and returns its step afterwards.
    fn report_erasure(&mut self, id: u64, broker: u32, has_match: bool) -> ErasureStep {
        let report = Report {
            id,
            round: self.image().erasures().get(id).unwrap().progress.round,
            broker: BrokerId(broker),
            has_match,
            at_ms: 9,
        };
        self.done(ErasureCommand::Report(report).into());
        let decoded = ClusterImage::decode(&self.image().snapshot()).unwrap();
        assert_eq!(decoded.erasures(), self.image().erasures());
        decoded.erasures().get(id).unwrap().progress.step
    }
}

#[test]
fn an_erasure_is_complete_after_a_round_in_which_no_broker_finds_a_record() {
    let mut controller = Controller::erasing(2, request(1, 1));
    for (broker, has_match, step) in [
        (1, false, ErasureStep::Rewrite),
        (2, false, ErasureStep::Confirm),
        (1, false, ErasureStep::Confirm),
        (2, true, ErasureStep::Rewrite),
        (2, false, ErasureStep::Rewrite),
        (1, false, ErasureStep::Confirm),
        (2, false, ErasureStep::Confirm),
        (1, false, ErasureStep::Complete),
    ] {
        assert_eq!(controller.report_erasure(1, broker, has_match), step);
    }
}

#[test]
fn a_round_during_which_replicas_have_changed_is_repeated() {
    let mut controller = Controller::erasing(1, request(1, 1));
    controller.report_erasure(1, 1, false);
    // It gives each partition a new epoch, as a move does.
    let cluster_id = Uuid::from_u128(98);
    controller.done(Command::ChangeClusterId { cluster_id });
    assert_eq!(controller.report_erasure(1, 1, false), ErasureStep::Confirm);
    assert_eq!(
        controller.report_erasure(1, 1, false),
        ErasureStep::Complete
    );
}

#[test]
fn older_points_are_dropped_only_for_an_exact_new_one() {
    let dropping = Erasure {
        drops_backups: true,
        ..request(1, 1)
    };
    let mut controller = Controller::erasing(1, dropping);
    let identity = Uuid::from_u128(5);
    controller.done(Command::BindBucket { identity });
    controller.take_point(true, 9);
    controller.report_erasure(1, 1, false);
    assert_eq!(controller.report_erasure(1, 1, false), ErasureStep::Backups);
    controller.take_point(false, 9);
    assert_eq!(controller.kept(), [1, 2]);
    controller.take_point(true, 9);
    assert_eq!(controller.kept(), [2, 3]);
}

#[test]
fn complete_erasures_make_room_and_pending_ones_do_not() {
    let mut controller = Controller::erasing(1, request(1, 100_000));
    let second = Command::from(ErasureCommand::Request(request(2, 100_000)));
    let refusal = controller.refusal_of(second.clone());
    assert_eq!(refusal, Error::TooManyErasures { pending: 1 });
    controller.report_erasure(1, 1, false);
    controller.report_erasure(1, 1, false);
    controller.done(second.clone());
    let repeated = controller.handle(second).unwrap();
    assert!(matches!(repeated, Decision::Answer { .. }));
    let ids = controller.image().erasures().all().iter().map(|it| it.id);
    assert_eq!(Vec::from_iter(ids), [2]);
}
