//! What a fuzzer checks of each parser: a [`Target`] takes any bytes, and panics if a promise is
//! broken. `tests/fuzz/run` searches for such bytes; the tests replay what it has found.

mod arguments;
mod batch;
pub mod corpus;
mod credentials;
mod filters;
mod grpc;
mod kafka;
mod letters;
mod machines;
mod mirror;
mod parts;
mod peer;
mod records;
mod registry;
mod remote;
mod rules;
mod schema;
mod storage;
mod streams;

// These files of `highwater-mirror` name each other from the root of their crate.
#[allow(dead_code, unreachable_pub, reason = "only what is read is fuzzed")]
#[path = "../../../crates/mirror/src/checkpoint.rs"]
mod checkpoint;
#[allow(dead_code, reason = "only what is read is fuzzed")]
#[path = "../../../crates/mirror/src/offset_map.rs"]
mod offset_map;
#[allow(dead_code, reason = "only what is read is fuzzed")]
#[path = "../../../crates/mirror/src/skipped.rs"]
mod skipped;

// The reader of dead letters names this file of `highwater-commands` from the root of its crate.
#[allow(dead_code, reason = "only what is read is fuzzed")]
#[path = "../../../crates/commands/src/dead_record.rs"]
mod dead_record;

pub use streams::is_refusal;

/// A parser with its promises.
#[derive(Debug)]
pub struct Target {
    /// Its name for `tests/fuzz/run`, and that of its corpus.
    pub name: &'static str,
    /// Checks the promises for an input, and returns whether the parser took it.
    pub check: fn(&[u8]) -> bool,
    /// Inputs that the parser takes.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// What the check may hold at a time, whatever an input of a few KiB says.
    pub memory_mib: u64,
}

impl Target {
    /// Checks an input within the cap on memory.
    ///
    /// # Panics
    /// If a promise is broken.
    pub fn run(&self, input: &[u8]) {
        within(self.memory_mib << 20, || (self.check)(input));
    }
}

/// Does `work`, and panics if it held more than `cap_bytes` at a time.
fn within<T>(cap_bytes: u64, work: impl FnOnce() -> T) -> T {
    let mut result = None;
    let held = allocation_counter::measure(|| result = Some(work())).bytes_max;
    assert!(held <= cap_bytes, "it held {held} of {cap_bytes} bytes");
    result.expect("the work was done")
}

macro_rules! targets {
    ($($module:ident::$check:ident, $seeds:ident, $memory_mib:literal;)*) => {
        /// All targets.
        pub const TARGETS: &[Target] = &[$(Target {
            name: stringify!($check),
            check: $module::$check,
            seeds: $module::$seeds,
            memory_mib: $memory_mib,
        }),*];
    };
}

targets! {
    batch::batch, batch_seeds, 32;
    batch::compression, compression_seeds, 32;
    kafka::kafka_request, request_seeds, 1;
    kafka::kafka_response, response_seeds, 1;
    grpc::grpc_request, seeds, 4;
    peer::peer_message, seeds, 4;
    machines::partition_state, partition_seeds, 4;
    machines::controller_state, controller_seeds, 8;
    machines::coordinator_state, coordinator_seeds, 8;
    machines::acknowledgement, acknowledgement_seeds, 4;
    machines::due_time, due_time_seeds, 4;
    letters::dead_letter, seeds, 1;
    credentials::sasl, sasl_seeds, 1;
    credentials::token, token_seeds, 1;
    credentials::certificate, certificate_seeds, 4;
    rules::access_rule, seeds, 1;
    storage::segment, segment_seeds, 16;
    storage::journal, journal_seeds, 16;
    storage::checkpoint, checkpoint_seeds, 16;
    storage::small_file, small_file_seeds, 16;
    remote::bucket_object, seeds, 4;
    remote::point, point_seeds, 16;
    mirror::import_checkpoint, seeds, 1;
    schema::avro, avro_seeds, 64;
    schema::protobuf, protobuf_seeds, 64;
    schema::json_schema, json_seeds, 64;
    registry::registry_record, seeds, 4;
    records::record_input, input_seeds, 16;
    records::record_output, output_seeds, 4;
    filters::filter, seeds, 8;
    arguments::argument, seeds, 4;
    streams::streams_state, state_seeds, 32;
    streams::streams_key, key_seeds, 1;
    streams::streams_metadata, metadata_seeds, 1;
}
