//! Files that hold rules touch no clock, disk, network or randomness.

use crate::{before_tests, is_comment, sources};

/// Files and folders that hold rules only.
const PURE: &[&str] = &[
    "proto/src",
    "crates/filter/src",
    "crates/kafka-codec/src",
    "crates/auth/src/certificate.rs",
    "crates/auth/src/jwt/",
    "crates/auth/src/sasl.rs",
    "crates/auth/src/scram/",
    "storage/src/frame.rs",
    "storage/src/ids.rs",
    "crates/consensus/src/catch_up_scheduler.rs",
    "crates/consensus/src/group.rs",
    "crates/consensus/src/group/log_copy.rs",
    "crates/consensus/src/group/propose.rs",
    "crates/consensus/src/machine.rs",
    "crates/partition/src/compaction/",
    "crates/partition/src/evicted.rs",
    "crates/partition/src/machine.rs",
    "crates/partition/src/machine/admission.rs",
    "crates/partition/src/machine/command.rs",
    "crates/partition/src/marks.rs",
    "crates/partition/src/aborted.rs",
    "crates/partition/src/transactions.rs",
    "crates/partition/src/machine/topic_limits.rs",
    "crates/partition/src/machine/transactions.rs",
    "crates/coordinator/src/transaction/rules.rs",
    "crates/coordinator/src/transaction/table.rs",
    "crates/partition/src/state.rs",
    "crates/partition/src/pending.rs",
    "crates/partition/src/producer_limits.rs",
    "crates/partition/src/producers.rs",
    "crates/partition/src/request_ids.rs",
    "crates/partition/src/machine/remote.rs",
    "crates/partition/src/machine/queues.rs",
    "crates/partition/src/machine/time_notes.rs",
    "crates/partition/src/queue.rs",
    "crates/partition/src/queue/",
    "crates/partition/src/remote.rs",
    "crates/partition/src/remote/footer.rs",
    "crates/partition/src/remote/object.rs",
    "crates/partition/src/retention.rs",
    "crates/backup/src/order.rs",
    "crates/controller/src/machine.rs",
    "crates/controller/src/coordinators.rs",
    "crates/coordinator/src/assignor",
    "crates/coordinator/src/catalog.rs",
    "crates/coordinator/src/classic/",
    "crates/coordinator/src/command.rs",
    "crates/coordinator/src/commit.rs",
    "crates/coordinator/src/consumer/",
    "crates/coordinator/src/group_update.rs",
    "crates/coordinator/src/event.rs",
    "crates/coordinator/src/group.rs",
    "crates/coordinator/src/machine.rs",
    "crates/coordinator/src/machine/",
    "crates/coordinator/src/leader_notes.rs",
    "crates/coordinator/src/offsets.rs",
    "crates/coordinator/src/sessions.rs",
    "crates/coordinator/src/share/",
    "crates/coordinator/src/size.rs",
    "crates/coordinator/src/snapshot.rs",
    "crates/coordinator/src/state.rs",
    "crates/coordinator/src/subscription.rs",
    "crates/coordinator/src/view.rs",
    "crates/coordinator/src/wire.rs",
    "crates/controller/src/machine/",
    "crates/controller/src/encoding.rs",
    "crates/controller/src/event.rs",
    "crates/controller/src/feature.rs",
    "crates/controller/src/group_configs.rs",
    "crates/controller/src/image.rs",
    "crates/controller/src/image/",
    "crates/controller/src/partition.rs",
    "crates/controller/src/delta.rs",
    "crates/controller/src/placement.rs",
    "crates/controller/src/reconcile.rs",
    "crates/controller/src/registrations.rs",
    "crates/controller/src/snapshot.rs",
    "crates/net/src/health/first_found.rs",
    "crates/net/src/health/log_finding.rs",
    "crates/cluster/src/startup.rs",
    "crates/cluster/src/startup/",
    "crates/node/src/replica_repair/prospect.rs",
    "crates/node/src/replica_repair/repair_plan.rs",
    "crates/cluster/src/peer/liveness.rs",
    "crates/cluster/src/peer/wire.rs",
    "crates/topic/src/",
    "crates/schema/src/",
    "crates/registry/src/",
    "crates/access/src/",
    "streams/src/state/",
    "streams/src/steps/",
    "streams/src/task/",
    "streams/src/testing/",
    "streams/src/time/",
    "streams/src/topic/",
    "streams/src/topology/",
    "crates/cluster/src/trusted_clock/",
    "client/src/producer/partitioner.rs",
    "client/src/producer/accumulator.rs",
    "client/src/producer/core.rs",
    "client/src/producer/core/",
    "client/src/producer/pipeline.rs",
    "client/src/producer/pipeline/",
    "client/src/producer/plan.rs",
    "client/src/consumer/by_key/key_queues.rs",
    "client/src/consumer/core.rs",
    "client/src/consumer/core/failures.rs",
    "client/src/consumer/core/following.rs",
    "client/src/consumer/core/planning.rs",
    "client/src/consumer/core/stalls.rs",
    "client/src/consumer/core/flow_control.rs",
    "client/src/consumer/broker_subscription.rs",
    "client/src/group/beginning.rs",
    "client/src/group/membership.rs",
    "client/src/group/processed.rs",
    "client/src/consumer/plan.rs",
    "client/src/consumer/prefetched.rs",
    "client/src/consumer/partition_quota.rs",
    "client/src/queue/holdings.rs",
    "client/src/queue/routes.rs",
    "client/src/queue/setbacks.rs",
    "client/src/leader_probe.rs",
    "client/src/recovery.rs",
    "client/src/recovery/candidates.rs",
    "client/src/retry.rs",
    "client/src/admin/leadership.rs",
    "client/src/age.rs",
    "crates/diagnosis/src/bucket.rs",
    "crates/diagnosis/src/cause.rs",
    "crates/diagnosis/src/facts.rs",
    "crates/diagnosis/src/group.rs",
    "crates/diagnosis/src/line.rs",
    "crates/diagnosis/src/partition.rs",
    "crates/diagnosis/src/queue.rs",
    "crates/diagnosis/src/top/view.rs",
    "crates/diagnosis/src/top/sample.rs",
    "crates/terminal/src/amount.rs",
    "crates/terminal/src/near_names.rs",
    "crates/terminal/src/quantity.rs",
    "crates/terminal/src/table.rs",
    "crates/formats/src/csv_record.rs",
    "crates/formats/src/escape.rs",
    "crates/formats/src/format_string.rs",
    "crates/formats/src/input/json.rs",
    "crates/formats/src/input/rows.rs",
    "crates/formats/src/input/table.rs",
    "crates/formats/src/input/text.rs",
    "crates/formats/src/json_record.rs",
    "crates/formats/src/json_text.rs",
    "crates/formats/src/record.rs",
    "crates/formats/src/separator.rs",
    "crates/formats/src/time_spec.rs",
    "crates/bench/src/latencies.rs",
    "crates/bench/src/payload.rs",
    "crates/bench/src/report.rs",
    "crates/bench/src/schedule.rs",
    "crates/bench/src/tally.rs",
    "crates/bench/src/window.rs",
    "crates/mirror/src/checkpoint.rs",
    "crates/mirror/src/kafka_client/committed.rs",
    "crates/mirror/src/offset_map.rs",
    "crates/mirror/src/repack.rs",
    "cli/src/command/consume_group/reader.rs",
    "crates/commands/src/command/declared/file.rs",
    "crates/commands/src/command/declared/plan.rs",
    "crates/commands/src/command/declared/report.rs",
    "crates/commands/src/command/group/offsets_file.rs",
    "crates/commands/src/command/top/page.rs",
    "crates/commands/src/config_value.rs",
    "cli/src/early_timestamps.rs",
    "crates/commands/src/explain.rs",
    "crates/commands/src/failure.rs",
    "crates/commands/src/json_object.rs",
    "crates/commands/src/offset_spec.rs",
    "crates/commands/src/pair.rs",
    "crates/commands/src/profile/field.rs",
    "crates/commands/src/profile/mod.rs",
    "crates/commands/src/diagnosis_table.rs",
    "cli/src/consume_limits.rs",
];

/// What a pure file does not name outside its tests.
const IMPURE: &[&str] = &[
    "std::fs",
    "std::net",
    "std::thread",
    "std::process",
    "SystemTime::now",
    "Instant::now",
    "tokio::",
    "rand::",
    "random::number",
    "thread_rng",
    "Uuid::new_v4",
];

/// These tests draw their programs from seeds, and drive their calls on a runtime of their own.
const GENERATED_TESTS: [&str; 2] = [
    "streams/src/testing/simulation/tests/determinism",
    "streams/src/testing/simulation/tests/interruptions",
];

/// It hands the work of other crates to the runtime, and holds no rule.
const SPAWNING: &str = "proto/src/task.rs";

/// Whether `word` begins a name in `line`. `Operand::` does not name `rand::`.
fn names(line: &str, word: &str) -> bool {
    let mut matches = line.match_indices(word);
    matches.any(|(start, _)| !line[..start].ends_with(char::is_alphanumeric))
}

#[test]
fn pure_files_touch_no_clock_disk_network_or_randomness() {
    let sources = sources();
    let mut wrong = Vec::new();
    for pure in PURE {
        assert!(
            sources.iter().any(|(name, _)| name.starts_with(pure)),
            "{pure} is gone: PURE must follow"
        );
        let is_pure = |name: &str| {
            let is_generated_test = GENERATED_TESTS.iter().any(|test| name.starts_with(test));
            name.starts_with(pure) && !is_generated_test && name != SPAWNING
        };
        for (name, text) in sources.iter().filter(|(name, _)| is_pure(name)) {
            for (line, content) in before_tests(text) {
                if !is_comment(content) && IMPURE.iter().any(|word| names(content, word)) {
                    wrong.push(format!("{name}:{line}: {}", content.trim()));
                }
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "pure files reach outside:\n{}",
        wrong.join("\n")
    );
}
