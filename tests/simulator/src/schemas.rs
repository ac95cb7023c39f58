//! The schema registry, in the runs that ask for it.
//!
//! Each broker keeps a copy with the product's `Follower`, decides with its `Decider`, and appends
//! on the condition that the log still ends where it has read. The log is compacted, and its
//! tombstones go at once. Brokers look at it often or seldom, and give up in the middle of a round.
//! `answers` judges what they tell.
//!
//! Left out: imports, references, settings, and formats other than Avro.

mod answers;

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use highwater_consensus::GroupId;
use highwater_machines as machines;
use highwater_partition::{Command, Response};
use highwater_proto::batch::{BatchBuilder, BatchHeader, Compression, NewRecord, Records};
use highwater_registry::{
    Decider, Decision, Error, Follower, Limits, Models, Record, Registration, Registry,
};
use highwater_schema::{Definition, Format};
use highwater_storage::{FrameKind, Offset};

use self::answers::Answers;
use super::bug::Bug;
use super::counts::Counter;
use super::link::{Actor, Link, Step};
use super::plan::NodeId;
use super::schedule::{MS, SECOND};
use super::session::Session;
use super::violation::{Check, Checked, broken};
use super::world::World;

/// The registry's log.
pub(super) const SCHEMA_GROUP: GroupId = GroupId(5);
/// How often a change is decided before its broker gives up.
const ATTEMPTS: usize = 4;

/// The registry of one broker, and the client that uses it.
struct Broker {
    link: Link,
    node: NodeId,
    bug: Option<Bug>,
    answers: Rc<RefCell<Answers>>,
    loaded: Loaded,
}

/// What one process knows of the registry.
#[derive(Default)]
struct Loaded {
    life: u64,
    registry: Registry,
    follower: Follower,
    models: Models,
}

/// What one read of the log brings.
struct Piece {
    batches: Vec<Bytes>,
    next_offset: u64,
    high_watermark: u64,
}

impl World {
    pub(super) fn begin_schemas(&mut self) {
        if self.plan.schemas.is_none() {
            return;
        }
        let answers = Rc::<RefCell<Answers>>::default();
        let brokers = (0..self.plan.nodes).map(|at| {
            let broker = Broker {
                link: self.actors.link.clone(),
                node: NodeId(at),
                bug: self.bug,
                answers: Rc::clone(&answers),
                loaded: Loaded::default(),
            };
            Box::pin(broker.run()) as Actor
        });
        let actors = Vec::from_iter(brokers);
        self.spawn("a broker cannot read the schema registry", actors);
    }

    /// `None` also where the log is damaged.
    fn read_piece(&self, id: NodeId, offset: u64, bytes: u64) -> Option<Piece> {
        let hosted = self.hosted_at(id.0, SCHEMA_GROUP)?;
        let end = hosted.shared.high_watermark();
        let frames = match Offset(offset) < end {
            true => hosted.reader.read(Offset(offset), end, bytes).ok()?.frames,
            false => Vec::new(),
        };
        let next_offset = frames.last().map_or(end, |last| last.next_offset()).0;
        let batches = frames.into_iter().filter(|it| it.kind == FrameKind::Batch);
        Some(Piece {
            batches: batches.map(|frame| frame.payload).collect(),
            next_offset,
            high_watermark: end.0,
        })
    }
}

impl Broker {
    async fn run(mut self) -> Checked {
        while !self.link.is_calm() {
            let most = if self.is_idle() { 8 * SECOND } else { 300 * MS };
            let pause = self.link.chance().within(0..=most);
            self.link.sleep(pause).await;
            let choice = self.link.chance().place(4);
            match choice {
                _ if self.is_idle() => drop(self.catch_up().await?),
                0 => drop(self.catch_up().await?),
                1 => self.register_for_good().await?,
                _ => self.register_and_delete().await?,
            }
        }
        while self.catch_up().await?.is_none() {}
        Ok(())
    }

    /// One broker only reads, and so seldom that compaction removes what it has not seen.
    fn is_idle(&self) -> bool {
        self.node == NodeId(0)
    }

    async fn register_for_good(&mut self) -> Checked {
        let subject = format!("lasting-{}", self.link.chance().place(3));
        if let Some(version) = self.register(subject).await? {
            self.answers.borrow_mut().lasting.push(version);
        }
        Ok(())
    }

    /// The subject is new, so nobody else registers in it.
    async fn register_and_delete(&mut self) -> Checked {
        let subject = format!("brief-{}", self.link.new_id());
        self.register(subject.clone()).await?;
        for is_permanent in [false, true] {
            let pause = self.link.chance().within(0..=SECOND);
            self.link.sleep(pause).await;
            let deleting = self.change(|decider| decider.delete(&subject, None, is_permanent));
            if deleting.await?.is_some() && is_permanent {
                self.link.count(Counter::DeletedSubjects);
                self.answers.borrow_mut().deleted.push(subject.clone());
            }
        }
        Ok(())
    }

    /// Registers one of a hundred schemas that are compatible with each other.
    async fn register(&mut self, subject: String) -> Checked<Option<highwater_schema::Version>> {
        let field = self.link.chance().place(100);
        let field = format!(r#"{{"name":"f{field}","type":"int","default":0}}"#);
        let text = format!(r#"{{"type":"record","name":"R","fields":[{field}]}}"#);
        let asked = Registration {
            subject,
            definition: Definition::new(Format::Avro, text),
            ..Registration::default()
        };
        let Some((version, schema)) = self.change(|decider| decider.register(&asked)).await? else {
            return Ok(None);
        };
        self.link.count(Counter::RegisteredSchemas);
        self.answers.borrow_mut().named(&schema)?;
        Ok(Some(version))
    }

    /// The answer to a change, if it is acknowledged.
    async fn change<T>(
        &mut self,
        decide: impl Fn(&Decider<'_>) -> Result<Decision<T>, Error>,
    ) -> Checked<Option<T>> {
        for _ in 0..ATTEMPTS {
            let Some(end) = self.catch_up().await? else {
                break;
            };
            let decided = decide(&Decider {
                registry: &self.loaded.registry,
                models: &self.loaded.models,
                limits: Limits::NONE,
                is_out_of_time: &|| false,
                random: 0,
            });
            let Decision { records, answer } = match decided {
                Ok(decision) => decision,
                // An earlier step failed, or was made although its answer was lost.
                Err(
                    Error::Missing(_) | Error::SoftDeleted { .. } | Error::NotSoftDeleted { .. },
                ) => {
                    break;
                }
                Err(error) => return broken(Check::ExpectedErrors, error.to_string()),
            };
            if records.is_empty() {
                return Ok(Some(answer));
            }
            let step = Step::Partition(SCHEMA_GROUP, append(&records, end));
            match self.link.send(step).await {
                Some(Ok(machines::Response::Partition(Response::LogEndsElsewhere))) => {
                    self.link.count(Counter::OvertakenSchemaChanges);
                }
                Some(Ok(_)) => return Ok(Some(answer)),
                _ => break,
            }
        }
        Ok(None)
    }

    /// Reads the log to its end, and answers where that is.
    async fn catch_up(&mut self) -> Checked<Option<u64>> {
        let due = self.answers.borrow().due();
        let Some(session) = Session::open(&self.link, self.node).await else {
            return Ok(None);
        };
        if session.life != self.loaded.life {
            self.loaded = Loaded::default();
            self.loaded.life = session.life;
        }
        while let Some(piece) = self.read(&session).await {
            let (loaded, end) = (&mut self.loaded, piece.high_watermark);
            for batch in piece.batches {
                let taken = take(&mut loaded.follower, batch);
                taken.or_else(|error| broken(Check::NoPhantom, error.to_string()))?;
            }
            if let Some(changes) =
                (loaded.follower).end_piece(piece.next_offset, end, &loaded.registry)
            {
                changes.apply_to(&mut loaded.registry);
                let answers = &mut self.answers.borrow_mut();
                answers.shown(self.node, &loaded.registry, end, due)?;
                return Ok(Some(end));
            }
            if piece.next_offset >= end {
                self.link.count(Counter::RereadRegistries);
            }
            // The caller gives up, and the next one continues the round.
            if !self.link.is_calm() && self.link.percent(if self.is_idle() { 40 } else { 3 }) {
                break;
            }
        }
        Ok(None)
    }

    async fn read(&self, session: &Session) -> Option<Piece> {
        let (id, offset) = (self.node, self.loaded.follower.next_offset());
        let bytes = *self.link.chance().pick(&[1 << 10, 4 << 10, 1 << 20]);
        if self.bug == Some(Bug::SchemasFromOwnReplica) {
            let own = session.until(move |world| Some(world.read_piece(id, offset, bytes)));
            if let Some(piece) = own.await? {
                return Some(piece);
            }
        }
        let read = move |world: &World, leader: NodeId| {
            let role = world.hosted_at(leader.0, SCHEMA_GROUP)?.shared.role();
            let piece = world.read_piece(leader, offset, bytes);
            piece.filter(|_| role.is_serving())
        };
        session.at_leader(SCHEMA_GROUP, read).await
    }
}

fn take(follower: &mut Follower, batch: Bytes) -> Result<(), Box<dyn std::error::Error>> {
    let most = batch.len();
    for record in Records::open(batch, most)? {
        let record = record?;
        let key = record.key.unwrap_or_default().to_vec();
        let value = record.value.map(|value| value.to_vec());
        follower.take(record.offset.0, &Record { key, value })?;
    }
    Ok(())
}

/// Appends the records if the log ends at `end`.
fn append(records: &[Record], end: u64) -> Command {
    let mut builder = BatchBuilder::new();
    for Record { key, value } in records {
        let record = NewRecord {
            key: Some(key),
            value: value.as_deref(),
            ..NewRecord::default()
        };
        builder.append(&record).expect("small records fit");
    }
    let batch = builder.finish(Compression::None, None);
    let batch = batch.expect("it has a record");
    Command::ProduceAt {
        header: BatchHeader::parse(&batch).expect("the builder writes headers"),
        batch,
        offset: Offset(end),
    }
}
