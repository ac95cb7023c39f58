use super::*;
use crate::testing::{Schemas, batch, encoded};

fn settings(is_backward: bool) -> ScanSettings {
    ScanSettings {
        partition: 0,
        is_backward,
        decodes: true,
        preferred_message: None,
        skips_unreadable: false,
        max_records: usize::MAX,
        max_bytes: u64::MAX,
        max_record_bytes: u64::MAX,
        max_decompressed_bytes: 1 << 20,
    }
}

fn scanner(settings: ScanSettings, offsets: Range<u64>) -> Scanner {
    let mut filter = Filter::default();
    filter.require("_key = 'a'").unwrap();
    Scanner::new(filter, settings, offsets)
}

fn offsets_of(response: &v1::SearchResponse) -> Vec<u64> {
    let records = response.records.iter();
    records.map(|record| record.offset).collect()
}

#[test]
fn calls_with_any_limit_return_each_match_once_and_always_advance() {
    let batches = vec![
        batch(0, &["a", "a", "b", "a", "a"]),
        batch(5, &["b"]),
        batch(20, &["b", "a", "a", "a"]),
    ];
    let limits = [(1, u64::MAX), (2, u64::MAX), (99, 1), (99, 300), (99, 9999)];
    for (is_backward, is_late) in [(false, false), (false, true), (true, false), (true, true)] {
        for (max_records, max_bytes) in limits {
            let mut left = 1..23;
            let mut found = Vec::new();
            while !left.is_empty() {
                let settings = ScanSettings {
                    max_records,
                    max_bytes,
                    ..settings(is_backward)
                };
                let mut scanner = scanner(settings, left.clone());
                let mut batches = batches.clone();
                batches.retain(|batch| {
                    let header = BatchHeader::parse(batch).unwrap();
                    header.base_offset.0 < left.end && header.next_offset().0 > left.start
                });
                let scanned = scanner.scan(batches, left.clone(), &Schemas, || is_late);
                scanned.unwrap();
                assert_ne!(scanner.left(), left);
                left = scanner.left();
                let (response, bytes) = scanner.finish();
                assert!(response.records.len() <= max_records);
                assert!(bytes.saturating_sub(200) < max_bytes);
                found.extend(offsets_of(&response));
            }
            if is_backward {
                found.reverse();
            }
            assert_eq!(found, [1, 3, 4, 21, 22]);
        }
    }
}

#[test]
fn keys_are_decoded_and_those_that_cannot_be_get_a_note() {
    let keys = [encoded(1, "a"), encoded(9, "a"), encoded(2, "a")];
    let mut scanner = scanner(settings(false), 0..3);
    let scanned = scanner.scan(vec![batch(0, &keys)], 0..3, &Schemas, || false);
    assert!(matches!(scanned, Err(Interruption::StaleSchemas)));
    assert_eq!(scanner.left(), 2..3);
    let (response, _) = scanner.finish();
    assert_eq!(offsets_of(&response), [0]);
    assert_eq!(response.records[0].key.as_deref(), Some(&keys[0][..]));
    let notes = response.notes.unwrap().to_sentences();
    assert_eq!(
        notes[0],
        "some keys are not decoded: no such schema (1 record)"
    );
}

#[test]
fn an_unreadable_batch_stops_the_scan_unless_it_may_be_skipped() {
    let mut corrupt = batch(1, &["a"]).to_vec();
    *corrupt.last_mut().unwrap() ^= 1;
    let batches = vec![batch(0, &["a"]), corrupt.into(), batch(2, &["a"])];
    for (is_backward, left, found) in [(false, 1..3, [0, 2]), (true, 0..2, [2, 0])] {
        let mut strict = scanner(settings(is_backward), 0..3);
        let scanned = strict.scan(batches.clone(), 0..3, &Schemas, || false);
        assert!(matches!(scanned, Err(Interruption::BadBatch(_))));
        assert_eq!(strict.left(), left);

        let settings = ScanSettings {
            skips_unreadable: true,
            ..settings(is_backward)
        };
        let mut lenient = scanner(settings, 0..3);
        let scanned = lenient.scan(batches.clone(), 0..3, &Schemas, || false);
        scanned.unwrap();
        let (response, _) = lenient.finish();
        assert_eq!(offsets_of(&response), found);
        let notes = response.notes.unwrap().to_sentences();
        assert!(notes[0].contains("batch at offset 1"), "{notes:?}");
    }
}

#[test]
fn skipping_a_record_that_is_too_large_loses_no_other() {
    let large = "a".repeat(1000);
    let settings = ScanSettings {
        skips_unreadable: true,
        max_records: 1,
        max_record_bytes: 1000,
        ..settings(true)
    };
    let mut scanner = Scanner::new(Filter::default(), settings, 0..2);
    let scanned = scanner.scan(vec![batch(0, &["a", &large])], 0..2, &Schemas, || false);
    scanned.unwrap();
    let (response, _) = scanner.finish();
    assert_eq!(offsets_of(&response), [0]);
    let notes = response.notes.unwrap().to_sentences();
    assert!(notes[0].contains("offset 1 takes too much"), "{notes:?}");
}
