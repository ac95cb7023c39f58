//! The order of a point's steps, for the director, the brokers and the simulator.
//!
//! A point is exact if every partition and coordinator is captured while no transaction is being
//! committed. So the coordinators pause their commits first. They and the queues are captured
//! before the partitions, so that no group is ahead of its records or their results.

use highwater_proto::internal::v1::PointStep;

/// The steps before anything is written. All brokers take each before any takes the next.
pub const CAPTURING: [PointStep; 5] = [
    PointStep::Prepare,
    PointStep::Pause,
    PointStep::CaptureGroups,
    PointStep::CapturePartitions,
    PointStep::Resume,
];

/// Whether a broker may take `step` after the one that it has `taken`. An attempt that is given up
/// resumes without the steps between.
pub fn follows(taken: PointStep, step: PointStep) -> bool {
    let rank = |step: PointStep| {
        let first = [PointStep::Unspecified].into_iter();
        let mut all = first.chain(CAPTURING).chain([PointStep::Write]);
        all.position(|it| it == step)
    };
    let (before, next) = (rank(taken), rank(step));
    next == before.map(|it| it + 1) || step == PointStep::Resume && before < next
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_end_of_the_pause_may_leave_steps_out() {
        let mut taken = PointStep::Unspecified;
        for step in CAPTURING {
            assert!(follows(taken, step) && follows(taken, PointStep::Resume));
            assert!(!follows(taken, PointStep::Write) && !follows(step, step));
            taken = step;
        }
        assert!(follows(taken, PointStep::Write));
        assert!(!follows(PointStep::Write, PointStep::Resume));
        assert!(!follows(PointStep::Pause, PointStep::CapturePartitions));
    }
}
