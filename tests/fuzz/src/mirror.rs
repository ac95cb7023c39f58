//! The checkpoints of `import`, from which a copy goes on and translates the offsets of groups.

use crate::checkpoint::Checkpoint;
use crate::offset_map::OffsetMap;

/// The input is the value of a checkpoint's record.
pub(crate) fn import_checkpoint(input: &[u8]) -> bool {
    let Some(checkpoint) = Checkpoint::decode(input) else {
        return false;
    };
    let written = Checkpoint::decode(&checkpoint.encode());
    assert_eq!(written.as_ref(), Some(&checkpoint));
    assert!(checkpoint.stamp(checkpoint.map.first().target).sequence.0 >= 0);
    check_map(&checkpoint.map);
    true
}

/// A group keeps its place among the records, in either direction.
fn check_map(map: &OffsetMap) {
    let around = |at: u64| [at.saturating_sub(1), at, at.saturating_add(1)];
    let anchors = map.anchors().iter();
    let mut sources = Vec::from_iter(anchors.clone().flat_map(|at| around(at.source)));
    sources.sort_unstable();
    assert!(sources.iter().map(|at| map.to_target(*at)).is_sorted());
    let targets = anchors.flat_map(|at| around(at.target));
    for target in targets.filter(|target| *target >= map.first().target) {
        let source = map.to_source(target);
        assert!(source == u64::MAX || map.to_target(source) == target);
    }
    assert!(map.agrees_with(map, u64::MAX));
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let fields = [1; 58];
    let anchors = [0_u64, 0, 10, 4, 300, 5].map(u64::to_be_bytes).concat();
    let versions: [&[u8]; 3] = [&[1], &[2], &[3, 2, 0, 0, 0, 1]];
    let mut seeds = Vec::from(versions.map(|version| [version, &fields, &anchors].concat()));
    seeds.extend(Checkpoint::decode(&seeds[0]).map(|checkpoint| checkpoint.encode()));
    seeds
}
