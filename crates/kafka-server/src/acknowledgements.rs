//! The acknowledgements of a share group's member, from Kafka's batches to ranges of one verdict.

use std::ops::Range;
use std::sync::Arc;

use highwater_kafka::messages::AcknowledgementBatch;
use highwater_partition::queue::{Acknowledgement, Verdict};
use highwater_proto::ApiError;
use highwater_storage::Offset;

use super::items::invalid_request;

/// Decodes those of one partition, and joins neighbours that say the same. There are no more of
/// them than the batches have types. `renews` is the request's `is_renew_ack`.
pub(super) fn decode(
    batches: &[AcknowledgementBatch],
    renews: bool,
) -> Result<Vec<Acknowledgement>, ApiError> {
    let mut all = Vec::new();
    for batch in batches {
        let offsets = offsets_of(batch)?;
        let (count, types) = (offsets.end - offsets.start, &batch.acknowledge_types);
        if let [of_all] = types[..] {
            push(&mut all, offsets, verdict(of_all, renews)?);
        } else if types.len() as u64 == count {
            for (offset, code) in offsets.zip(types) {
                push(&mut all, offset..offset + 1, verdict(*code, renews)?);
            }
        } else {
            return Err(invalid_request(format!(
                "{count} offsets are acknowledged with {} types: send one for all, or one for each",
                types.len()
            )));
        }
    }
    Ok(all)
}

fn offsets_of(batch: &AcknowledgementBatch) -> Result<Range<u64>, ApiError> {
    let (first, last) = (batch.first_offset, batch.last_offset);
    if first < 0 || last < first {
        let problem = format!("there are no offsets from {first} to {last} to acknowledge");
        return Err(invalid_request(problem));
    }
    Ok(first.unsigned_abs()..last.unsigned_abs() + 1)
}

fn verdict(code: i8, renews: bool) -> Result<Verdict, ApiError> {
    match code {
        0 => Ok(Verdict::Gap),
        1 => Ok(Verdict::Accept),
        2 => Ok(Verdict::Release(None)),
        3 => Ok(Verdict::Reject(Arc::default())),
        4 if renews => Ok(Verdict::Renew),
        4 => Err(invalid_request(
            "a request that renews a lock must set `is_renew_ack`",
        )),
        _ => Err(invalid_request(format!(
            "there is no acknowledge type {code}"
        ))),
    }
}

fn push(all: &mut Vec<Acknowledgement>, offsets: Range<u64>, verdict: Verdict) {
    let offsets = Offset(offsets.start)..Offset(offsets.end);
    match all.last_mut() {
        Some(last) if last.offsets.end == offsets.start && last.verdict == verdict => {
            last.offsets.end = offsets.end;
        }
        _ => all.push(Acknowledgement {
            offsets,
            grant: None,
            verdict,
        }),
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::Reason;

    use super::*;

    fn batch(first_offset: i64, last_offset: i64, types: &[i8]) -> AcknowledgementBatch {
        AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: types.to_vec(),
        }
    }

    #[test]
    fn neighbours_with_one_verdict_become_one_range() {
        let batches = [
            batch(0, 4, &[1]),
            batch(5, 9, &[1, 1, 2, 2, 4]),
            batch(11, i64::MAX, &[4]),
        ];
        let all = decode(&batches, true).unwrap().into_iter();
        let all = all.map(|one| (one.offsets.start.0..one.offsets.end.0, one.verdict));
        let expected = [
            (0..7, Verdict::Accept),
            (7..9, Verdict::Release(None)),
            (9..10, Verdict::Renew),
            (11..1 << 63, Verdict::Renew),
        ];
        assert_eq!(Vec::from_iter(all), expected);
    }

    #[test]
    fn a_malformed_batch_is_an_invalid_request() {
        for malformed in [
            batch(-1, 0, &[1]),
            batch(1, 0, &[1]),
            batch(0, 0, &[]),
            batch(0, i64::MAX, &[1, 1]),
            batch(0, 1, &[1, 5]),
            batch(0, 0, &[-1]),
            batch(0, 0, &[4]),
        ] {
            let decoded = decode(std::slice::from_ref(&malformed), false);
            let reason = decoded.map_err(|error| error.reason);
            assert_eq!(reason, Err(Reason::InvalidRequest), "{malformed:?}");
        }
    }
}
