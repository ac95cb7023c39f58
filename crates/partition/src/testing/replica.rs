//! A partition with one replica on a simulated disk, without Raft. Records are written as
//! `key=value`; an empty side is null.

use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::machine::{CommittedEntry, Decision, EntryKind, Machine, Role, Timestamp};
use highwater_consensus::{GroupId, Rewritable};
use highwater_proto::batch::{self, BatchBuilder, BatchHeader, Compression, NewRecord, Records};
use highwater_proto::transaction::{Marker, Outcome, Producer};
use highwater_storage::fs::SimFs;
use highwater_storage::{
    AppliedState, Config, FrameKind, HardState, Log, LogId, LogSpec, NewFrame, Offset, RaftIndex,
    SplitMix64, Store, Term,
};
use highwater_topic::{CleanupPolicy, TopicConfig};

use crate::compaction::{Activity, Error, Pass, PassLimits, Step, Survey};
use crate::remote::{Cut, Name, Object, SimBucket, page};
use crate::retention::SegmentAges;
use crate::{
    Command, FirstSequence, Limits, PartitionLog, PartitionReplica, PartitionShared, Tier,
    Verification, testing,
};

const SEGMENT_BYTES: u64 = 8 << 10;

pub(crate) struct Replica {
    pub(crate) fs: SimFs,
    pub(crate) log: Log,
    pub(crate) shared: Arc<PartitionShared>,
    pub(crate) ages: SegmentAges,
    pub(crate) limits: PassLimits,
    pub(crate) codec: Compression,
    pub(crate) now_ms: i64,
    pub(crate) is_clock_trusted: bool,
    term: Term,
    store: Arc<Store>,
    machine: PartitionReplica,
}

impl Replica {
    pub(crate) fn new(configure: impl FnOnce(&mut TopicConfig)) -> Self {
        let mut config = testing::config();
        config.cleanup = CleanupPolicy {
            compact: true,
            delete: false,
        };
        (config.compaction.min_dirty_ratio, config.segment_bytes) = (0.0, 1000);
        configure(&mut config);
        Self::open(SimFs::new(1), Arc::new(config), 0)
    }

    pub(crate) fn open(fs: SimFs, config: Arc<TopicConfig>, seed: u64) -> Self {
        Self::open_with(fs, config, seed, Limits::default())
    }

    pub(crate) fn open_with(
        fs: SimFs,
        config: Arc<TopicConfig>,
        seed: u64,
        limits: Limits,
    ) -> Self {
        let storage = Config {
            journal_file_bytes: 64 << 10,
            first_segment_bytes: SEGMENT_BYTES,
            reserve_bytes: 0,
            ..Config::default()
        };
        let mut random = SplitMix64::new(seed);
        let mut opened = Store::open(
            Arc::new(fs.clone()),
            Box::new(move || random.next_u64()),
            storage,
        )
        .unwrap();
        let store = opened.store;
        let (log, applied) = match opened.logs.pop() {
            Some(found) => (found.log, found.applied),
            None => (create_log(&store), AppliedState::default()),
        };
        assert_eq!(log.damage(), None);
        let shared = Arc::new(PartitionShared::new(config, Arc::default()));
        let mut replica = Self {
            machine: PartitionReplica::new(
                &applied.snapshot,
                limits,
                Arc::default(),
                Arc::clone(&shared),
            )
            .unwrap(),
            limits: PassLimits {
                key_map_bytes: 1 << 20,
                max_decompressed_bytes: 1 << 20,
                step_bytes: 300,
            },
            ages: SegmentAges::default(),
            codec: Compression::None,
            now_ms: 0,
            is_clock_trusted: true,
            term: log.hard_state().term.max(Term(1)),
            fs,
            log,
            shared,
            store,
        };
        replica.machine.log_opened(replica.log.log_start());
        replica.machine.publish();
        (applied.index.0 + 1..=replica.log.last_index().0)
            .for_each(|index| replica.apply(RaftIndex(index)));
        replica
    }

    pub(crate) fn partition_log(&self, tier: Option<Arc<dyn Tier>>) -> PartitionLog {
        PartitionLog::new(Arc::clone(&self.shared), self.log.reader(), tier)
    }

    /// Serves in a term, in which its next entries are written.
    pub(crate) fn lead(&mut self, term: Term) {
        self.term = term;
        let serving = true;
        self.machine.role_changed(Role::Leader { term, serving });
    }

    /// The name of its next object.
    pub(crate) fn next_name(&self) -> Name {
        let number = self.shared.remote().next_number(self.term);
        Name {
            folder: "cluster/topics/t/0".into(),
            group: GroupId(7),
            term: self.term,
            number,
            random: 0xabc + number,
        }
    }

    /// The next chunk, if a stable record waits.
    pub(crate) fn cut(&self, chunk_bytes: u64) -> Option<(Object, Bytes)> {
        let (shared, upto) = (&self.shared, Offset(u64::MAX));
        let from = shared.remote().next_place(shared.log_start());
        let cut = Cut::read(shared, &self.log.reader(), from, upto, chunk_bytes);
        Some(cut.unwrap()?.encode(self.next_name()).unwrap())
    }

    /// Whether the state takes the object.
    pub(crate) fn record(&mut self, object: &Object) -> bool {
        let before = self.shared.remote();
        self.execute(Command::RecordObject(Box::new(object.clone())));
        self.shared.remote() != before
    }

    /// Records all stable records, in chunks of that size and pages of three.
    pub(crate) fn upload(&mut self, bucket: &SimBucket, chunk_bytes: u64) {
        self.lead(self.term);
        loop {
            let remote = self.shared.remote();
            let page = remote.full_run(3).map(|run| page(self.next_name(), run));
            let Some((object, bytes)) = page.or_else(|| self.cut(chunk_bytes)) else {
                return;
            };
            bucket.set(&object, Some(bytes));
            assert!(self.record(&object), "{object}");
        }
    }

    /// Deletes the segments that chunks cover.
    pub(crate) fn evict(&mut self) {
        self.roll();
        self.log.set_log_start(self.shared.remote().end());
        self.machine.log_opened(self.log.log_start());
        self.checkpoint();
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp(self.now_ms)
    }

    pub(crate) fn write(&mut self, records: &str) {
        self.produce(None, records);
    }

    /// Each producer has one transaction with one batch.
    pub(crate) fn write_in_transaction(&mut self, producer: i64, records: &str) {
        self.produce(Some(producer), records);
    }

    pub(crate) fn end(&mut self, producer: i64, outcome: Outcome) {
        let marker = Marker {
            producer: Producer::new(producer, 0),
            number: 0,
            outcome,
            ends_epoch: false,
        };
        self.execute(Command::EndTransaction(marker));
    }

    pub(crate) fn note_cleaned(&mut self, everywhere: u64) {
        self.execute(Command::NoteCleaned {
            clean_offset: Offset(everywhere),
            trusted: self.now(),
        });
    }

    /// Skips offsets, as a leader does after a power loss.
    pub(crate) fn skip(&mut self, offset_count: u32) {
        let (index, base_offset) = (self.log.last_index().next(), self.log.next_offset());
        let frame = NewFrame {
            index,
            term: self.term,
            kind: FrameKind::Lost,
            offset_count,
            max_timestamp_ms: -1,
            payload: Bytes::new(),
        };
        let mut turn = self.store.turn();
        self.log.append(&mut turn, &[frame]).unwrap();
        let hard_state = HardState {
            commit: index,
            ..self.log.hard_state()
        };
        self.log.set_hard_state(&mut turn, hard_state);
        self.store.submit(turn);
        self.store.sync().unwrap();
        self.machine
            .apply_lost(index, base_offset, offset_count)
            .unwrap();
        self.machine.publish();
    }

    pub(crate) fn roll(&mut self) {
        self.log.roll();
    }

    pub(crate) fn survey(&mut self) -> Survey {
        let now = self.is_clock_trusted.then_some(self.now());
        Survey::of(&self.shared, &self.log.reader(), &mut self.ages, now)
    }

    /// Cleans until no pass is due, and says why none is.
    pub(crate) fn clean(&mut self) -> Activity {
        loop {
            match self.begin_pass() {
                Ok(mut pass) => while self.step(&mut pass) {},
                Err(Error::NotDue(activity)) => return activity,
                Err(error) => panic!("{error}"),
            }
        }
    }

    pub(crate) fn begin_pass(&mut self) -> Result<Pass, Error> {
        let as_of = self.log.last_index();
        let rewritable = Rewritable {
            as_of,
            snapshot: self.machine.snapshot(),
            below: as_of.next(),
        };
        Pass::new(
            self.log.reader(),
            self.survey(),
            &rewritable,
            self.limits,
            7,
        )
    }

    /// False when the pass is done.
    pub(crate) fn step(&mut self, pass: &mut Pass) -> bool {
        match pass.step().unwrap() {
            Step::Read(_) => {}
            Step::Begin(indexes) => pass
                .begun(self.log.begin_rewrite(indexes).unwrap())
                .unwrap(),
            Step::Install(rewritten) => self.log.install_rewritten(*rewritten).unwrap(),
            Step::Done => return false,
        }
        true
    }

    pub(crate) fn checkpoint(&mut self) {
        let mut checkpoint = self.store.begin_checkpoint().unwrap();
        checkpoint.sync_segments().unwrap();
        let applied = AppliedState {
            index: self.log.last_index(),
            term: self.term,
            snapshot: self.machine.snapshot(),
            ..AppliedState::default()
        };
        checkpoint.finish(vec![self.log.capture(applied)]).unwrap();
    }

    /// All that the log holds, as `offset:record`.
    pub(crate) fn stored(&self) -> String {
        let records = self.records(|_| true).into_iter();
        records
            .map(|(offset, record)| format!("{offset}:{record}"))
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// The records of the wanted batches, with their offsets.
    pub(crate) fn records(&self, is_wanted: impl Fn(&BatchHeader) -> bool) -> Vec<(u64, String)> {
        let text =
            |bytes: Option<Bytes>| String::from_utf8(bytes.unwrap_or_default().into()).unwrap();
        let read = self
            .log
            .reader()
            .read(Offset(0), self.log.next_offset(), u64::MAX)
            .unwrap();
        let batches = read
            .frames
            .into_iter()
            .filter(|frame| frame.kind == FrameKind::Batch);
        let batches = batches.map(|frame| Records::open(frame.payload, 1 << 20).unwrap());
        let mut all = Vec::new();
        for records in batches.filter(|records| is_wanted(records.header())) {
            if records.header().control {
                all.push((records.header().base_offset.0, "abort".to_owned()));
            }
            for record in records.map(Result::unwrap) {
                all.push((
                    record.offset.0,
                    format!("{}={}", text(record.key), text(record.value)),
                ));
            }
        }
        all
    }

    fn produce(&mut self, producer: Option<i64>, records: &str) {
        let mut builder = BatchBuilder::new();
        for record in records.split(' ') {
            let (key, value) = record.split_once('=').unwrap();
            let [key, value] =
                [key, value].map(|text| (!text.is_empty()).then_some(text.as_bytes()));
            builder
                .append(&NewRecord {
                    key,
                    value,
                    ..NewRecord::default()
                })
                .unwrap();
        }
        let mut batch = builder.finish(self.codec, None).unwrap().to_vec();
        if let Some(stamp) = producer.and_then(|id| testing::stamp(id, 0, 0)) {
            batch::set_transactional(&mut batch, stamp).unwrap();
        }
        self.execute(Command::Produce {
            header: BatchHeader::parse(&batch).unwrap(),
            batch: batch.into(),
            first_sequence: FirstSequence::Zero,
            transaction: producer.map(|_| Verification {
                number: 0,
                shares_epoch: false,
            }),
        });
    }

    pub(crate) fn execute(&mut self, command: Command) {
        let decision =
            self.machine
                .decide(command, self.log.last_index().next(), self.now(), &mut ());
        let Decision::Propose { entries, .. } = decision.unwrap() else {
            return;
        };
        let mut turn = self.store.turn();
        for entry in entries {
            let (kind, offset_count, max_timestamp_ms) = match entry.kind {
                EntryKind::Batch(facts) => {
                    (FrameKind::Batch, facts.offset_count, facts.max_timestamp_ms)
                }
                EntryKind::Events => (FrameKind::Events, 0, 0),
                EntryKind::Lost { offset_count } => (FrameKind::Lost, offset_count, -1),
            };
            let index = self.log.last_index().next();
            let frame = NewFrame {
                index,
                term: self.term,
                kind,
                offset_count,
                max_timestamp_ms,
                payload: entry.data,
            };
            self.log.append(&mut turn, &[frame]).unwrap();
            self.log.set_hard_state(
                &mut turn,
                HardState {
                    term: self.term,
                    vote: 1,
                    commit: index,
                },
            );
            self.apply(index);
        }
        self.store.submit(turn);
        self.store.sync().unwrap();
    }

    fn apply(&mut self, index: RaftIndex) {
        let frame = self.log.read(index, index.next(), 0).unwrap().remove(0);
        let kind = match frame.kind {
            FrameKind::Events => EntryKind::Events,
            _ => EntryKind::Batch((&BatchHeader::parse(&frame.payload).unwrap()).into()),
        };
        self.machine
            .apply(&CommittedEntry {
                index,
                term: self.term,
                kind,
                base_offset: frame.base_offset,
                data: frame.payload,
            })
            .unwrap();
        self.machine.publish();
    }
}

fn create_log(store: &Store) -> Log {
    let spec = LogSpec {
        directory: "topics/t".to_owned(),
        max_segment_bytes: SEGMENT_BYTES,
        write_caching: false,
    };
    let mut turn = store.turn();
    let log = store
        .create_log(&mut turn, LogId(1), spec, AppliedState::default())
        .unwrap();
    store.submit(turn);
    log
}
