//! Golden scripts of transactions in a partition. A producer is written `id.epoch`. Proposals stay
//! pending until `apply` or `failover`. A `shared` batch is of version 1 of Kafka's protocol.

use std::path::Path;

use highwater_proto::transaction::Marker;
use highwater_proto::transaction::{Outcome, Producer};
use highwater_testscript as script;

use super::*;
use crate::transactions::{Announcement, OpenTransaction};

#[test]
fn every_script_ends_as_written() {
    script::run_all::<Leader>(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src/testscripts"));
}

#[test]
fn an_announcement_is_no_event_that_an_older_broker_would_stop_at() {
    let events = Events {
        announced: Some(Announcement {
            producer_id: ProducerId(3),
            number: 5,
        }),
        ..Events::default()
    };
    #[rustfmt::skip]
    assert_eq!(events.encode()[..], [
        0x08, 1,                    // version
        0x1a, 4, 0x08, 3, 0x10, 5,  // announced
    ]);
    assert_eq!(decode_events(&events.encode()), Ok(events));
}

impl Default for Leader {
    fn default() -> Self {
        Self::new()
    }
}

impl script::Stage for Leader {
    fn command(&mut self, line: &script::Command<'_>) -> Result<Vec<String>, String> {
        let said = match line.name {
            "apply" => {
                self.commit_all();
                self.describe()
            }
            "failover" => {
                self.change_leader(line.value("keep").unwrap().parse().unwrap());
                self.describe()
            }
            _ => {
                let command = self.parse(line);
                self.handle(command)
                    .map_or_else(|error| error.reason().to_string(), say)
            }
        };
        Ok(vec![format!(
            "{} => {said}",
            [&[line.name], &line.arguments[..]].concat().join(" ")
        )])
    }
}

impl Leader {
    fn parse(&mut self, line: &script::Command<'_>) -> Command {
        let value = |key| line.value(key).map(|text| text.parse::<u64>().unwrap());
        let (id, epoch) = line.arguments[0].split_once('.').unwrap_or(("0", "0"));
        let producer = Producer::new(id.parse().unwrap(), epoch.parse().unwrap());
        let sequence = value("sequence").unwrap_or(0).try_into().unwrap();
        let stamp = stamp(producer.id.0, producer.epoch.0, sequence);
        let marker = Marker {
            producer,
            number: value("number").unwrap_or(0),
            outcome: Outcome::commit_if(line.name.starts_with("commit")),
            ends_epoch: line.arguments.contains(&"bump"),
        };
        let orphan = || OpenTransaction {
            producer,
            first_offset: Offset(value("at").unwrap()),
            number: value("announced"),
        };
        match line.name {
            "plain" => produce(stamp, 1),
            "write" => {
                let mut bytes = BytesMut::from(batch(None, 1, 0).0);
                highwater_proto::batch::set_transactional(&mut bytes, stamp.unwrap()).unwrap();
                Command::Produce {
                    header: validate(&bytes, &BatchLimits::default()).unwrap(),
                    batch: bytes.freeze(),
                    first_sequence: FirstSequence::Zero,
                    transaction: value("number").map(|number| Verification {
                        number,
                        shares_epoch: line.arguments.contains(&"shared"),
                    }),
                }
            }
            "commit" | "abort" => Command::EndTransaction(marker),
            "probe" => Command::Probe {
                abort: marker,
                next_sequence: Sequence(sequence + 1),
            },
            "orphan" => Command::AbortOrphan(orphan()),
            "commit-orphan" => Command::CommitOrphan(orphan(), marker),
            "trim" => Command::Trim {
                to: TrimTo::Offset(Offset(value("to").unwrap())),
            },
            "expire" => {
                self.now.0 += value("after").unwrap().cast_signed();
                Command::ExpireProducers { trusted: self.now }
            }
            other => panic!("there is no command {other}"),
        }
    }

    /// The applied state, and the offsets that a reader of committed records gets.
    fn describe(&self) -> String {
        let state = self.machine.state();
        assert_eq!(&State::decode(&self.machine.snapshot()).unwrap(), state);
        let (stable, aborted) = (
            state.last_stable_offset(),
            &state.transactions.view().aborted,
        );
        let readable = self.log.iter().filter_map(|entry| {
            let (mut header, offset) = (BatchHeader::parse(&entry.data).ok()?, entry.base_offset);
            header.base_offset.0 = offset.0;
            let is_hidden = header.control
                || aborted
                    .overlapping(offset..offset.plus(1))
                    .contains(&header);
            ((state.log_start..stable).contains(&offset) && !is_hidden).then_some(offset.0)
        });
        let (end, readable) = (state.next_offset, Vec::from_iter(readable));
        format!(
            "end {end}, stable {stable}, {} aborted, readable {readable:?}",
            aborted.len()
        )
    }
}

fn say(decision: Decision<Response>) -> String {
    let (response, written) = match decision {
        Decision::Propose { response, .. } => (response, ""),
        Decision::Answer {
            response,
            after: None,
        } => (response, ", no write"),
        Decision::Answer { response, .. } => (response, ", no write, waits"),
    };
    match response {
        Response::Produced { base_offset, .. } => format!("offset {base_offset}{written}"),
        other => format!("{other:?}{written}"),
    }
}
