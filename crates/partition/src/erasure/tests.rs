use highwater_proto::batch::Compression;
use highwater_proto::transaction::Outcome;
use highwater_storage::Offset;
use highwater_topic::CleanupPolicy;

use super::{Keys, Pass, Selection, Step};
use crate::Command;
use crate::remote::{ErasureChecked, SimBucket};
use crate::testing::Replica;

const SALT: [u8; 16] = [7; 16];

fn uncompacted() -> Replica {
    Replica::new(|config| config.cleanup = CleanupPolicy::default())
}

fn erase(replica: &mut Replica, keys: &[&str], end: u64) {
    let selection = Selection {
        keys: Keys::new(&SALT, keys),
        end: Offset(end),
    };
    let mut pass = Pass::new(replica.log.reader(), selection, Offset(0), Offset(end));
    loop {
        match pass.step().unwrap() {
            Step::Read(_) => {}
            Step::Match(segment) if !segment.sealed => replica.roll(),
            Step::Match(segment) => {
                let indexes = segment.first_index..segment.next_index;
                pass.begun(replica.log.begin_rewrite(indexes).unwrap());
            }
            Step::Install(rewritten) => replica.log.install_rewritten(*rewritten).unwrap(),
            Step::Done => return,
        }
    }
}

#[test]
fn the_digests_are_pinned() {
    // A test vector of SipHash-2-4 with 128 bits: the empty message, and the key 0, 1, ... 15.
    let salt = std::array::from_fn(|at| u8::try_from(at).unwrap());
    let expected = 0xa381_7f04_ba25_a8e6_6df6_7214_c755_0293_u128.to_be_bytes();
    assert_eq!(Keys::new(&salt, ["", ""]).digests()[..], expected);
}

#[test]
fn only_the_selected_records_go_whatever_the_codec_and_the_transaction() {
    for codec in [Compression::None, Compression::Zstd, Compression::Gzip] {
        let mut replica = uncompacted();
        replica.codec = codec;
        replica.write("a=1 b=1 =x a=");
        replica.write("a=2");
        replica.roll();
        replica.write_in_transaction(1, "a=3 aa=1");
        replica.end(1, Outcome::Abort);
        replica.write_in_transaction(2, "c=1 a=4 a=5");
        erase(&mut replica, &["a", "c"], 10);
        assert_eq!(replica.stored(), "1:b=1 2:=x 6:aa=1 7:abort 10:a=5");
    }
}

#[test]
fn an_erased_log_is_still_uploaded_and_can_be_compacted() {
    let mut replica = Replica::new(|_| {});
    replica.write("a=1 b=1");
    replica.write("a=2");
    replica.write("b=2");
    erase(&mut replica, &["a"], 4);
    assert!(replica.log.reader().is_as_proposed(Offset(0)));
    replica.upload(&SimBucket::default(), 1 << 20);
    assert_eq!(replica.shared.remote().end(), Offset(4));
    replica.clean();
    assert_eq!(replica.stored(), "3:b=2");
    assert!(!replica.log.reader().is_as_proposed(Offset(0)));
}

#[test]
fn readers_learn_that_the_last_records_are_gone() {
    for (last, end) in [("b=2 a=1", 2), ("a=1", 1)] {
        let mut replica = uncompacted();
        replica.write("b=1");
        replica.write(last);
        erase(&mut replica, &["a"], 3);
        let found = replica.partition_log(None).readable_end(true, 1 << 20);
        assert_eq!(found.unwrap(), Offset(end));
    }
}

#[test]
fn a_check_ends_the_uploads_in_flight_and_counts_only_for_the_chunks_that_it_has_seen() {
    let mut replica = uncompacted();
    replica.write("a=1");
    replica.upload(&SimBucket::default(), 1 << 20);
    replica.write("a=2");
    let (in_flight, _) = replica.cut(1 << 20).unwrap();
    for (round, uploaded_end) in [(1, Offset(0)), (2, Offset(1))] {
        replica.execute(Command::NoteErasureChecked(ErasureChecked {
            round,
            term: in_flight.name.term,
            uploaded_end,
        }));
    }
    let remote = replica.shared.remote();
    assert!(!remote.is_checked(1) && remote.is_checked(2));
    assert!(!replica.record(&in_flight));
    let (next, _) = replica.cut(1 << 20).unwrap();
    assert!(replica.record(&next));
}
