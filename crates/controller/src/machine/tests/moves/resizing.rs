//! Moves that change the number of replicas of single partitions.

use super::*;

#[test]
fn a_new_partition_has_no_fewer_replicas_than_all_others() {
    let mut controller = with_topic(3, 2, 1);
    for (partition, brokers) in [(0, &[1, 2][..]), (1, &[1, 2, 3])] {
        let Command::MoveReplicas(command) = move_to("a", partition, brokers) else {
            unreachable!()
        };
        controller.done(Command::MoveReplicas(MoveReplicas {
            allow_resize: true,
            ..command
        }));
    }
    end_all(&mut controller);
    controller.done(Command::AddPartitions(add("a", 3)));
    assert_eq!(controller.brokers(2).len(), 2);
}
