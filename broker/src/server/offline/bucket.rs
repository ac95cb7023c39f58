//! What `inspect` shows of object storage: objects, and the logs that have some.

use std::path::Path;

use anyhow::{Context as _, anyhow};
use bytes::Bytes;
use highwater_operations::Root;
use highwater_partition::remote::{Footer, Object, Span};
use highwater_partition::{Limits, PartitionMachine};
use highwater_storage::{Detail, Frame, Offset};

/// What the stored start of a log means, if its state names objects.
pub(super) fn tiers(stored_start: Offset, snapshot: &[u8]) -> Option<String> {
    // The snapshot of another machine is refused, or names none.
    let machine = PartitionMachine::new(snapshot, Limits::default()).ok()?;
    let (start, remote) = (machine.state().log_start, &machine.state().remote);
    if remote.objects().is_empty() {
        return None;
    }
    let (kind, start) = match remote.is_eviction(stored_start) && stored_start > start {
        true => ("an", start),
        false => ("no", start.max(stored_start)),
    };
    Some(format!(
        "that is {kind} eviction: the partition starts at offset {start}, and the bucket has its \
         records below offset {}",
        remote.end()
    ))
}

/// Checks a file with a root, a chunk, a page or a pack of chunks, and describes it.
pub(super) fn describe(path: &Path, detail: Detail) -> anyhow::Result<Vec<String>> {
    let name = path.display();
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {name}"))?;
    match Root::decode(&bytes) {
        Ok(root) => Ok(of_root(&root)),
        Err(as_root) => of_objects(bytes.into(), detail).map_err(|as_chunk| {
            if let Some(part) = part_of_point(path) {
                return anyhow!(
                    "{name} is not checked: by its name it holds {part} of a restore point, and \
                     the checksum is in that restore point's root. To check it in the bucket: \
                     highwater remote restore --dry-run for an image, highwater remote verify for \
                     entries"
                );
            }
            anyhow!(
                "{name} is corrupt, or another kind of file. As a chunk or a page: {as_chunk}. As \
                 the root of a restore point: {as_root}"
            )
        }),
    }
}

/// What a file that a root lists holds. Such a file has no mark but its name.
fn part_of_point(path: &Path) -> Option<&'static str> {
    match path.file_name()?.to_str()?.split_once('-')?.0 {
        "image" => Some("the controller's image"),
        "entries" => Some("the partitions' entries"),
        _ => None,
    }
}

fn of_root(root: &Root) -> Vec<String> {
    let exact = if root.flaws.is_empty() {
        "consistent"
    } else {
        "inconsistent"
    };
    let mut lines = vec![
        format!("root of {}: {exact}", root.id),
        format!(
            "  taken {} ms after 1970, with one every {} ms",
            root.time_ms, root.interval_ms
        ),
    ];
    lines.extend(root.flaws.iter().map(|flaw| format!("  {flaw}")));
    let part = |(path, bytes): (&str, u64)| format!("  lists {path}: {bytes} bytes");
    lines.extend(root.listed().map(part));
    lines
}

/// A pack has several, each of which ends with its footer.
fn of_objects(mut bytes: Bytes, detail: Detail) -> Result<Vec<String>, String> {
    let mut found = Vec::new();
    while found.is_empty() || !bytes.is_empty() {
        let (object, start) = Object::at_end_of(&bytes)?;
        let (frames, footer) = object.open(&bytes.split_off(start))?;
        let shown = match detail {
            Detail::Everything => frames.as_slice(),
            Detail::Summary => &frames[..0],
        };
        found.push(of_object(&object, &footer, shown));
    }
    Ok(found.into_iter().rev().flatten().collect())
}

fn of_object(object: &Object, footer: &Footer, frames: &[Frame]) -> Vec<String> {
    let mut lines = vec![format!("{object}: {}", of_span(&object.span))];
    let listed = |it: &Object| format!("  lists {it}: {}", of_span(&it.span));
    lines.extend(footer.objects.iter().map(listed));
    let block = |span: &Span| format!("  block: {}", of_span(span));
    lines.extend(footer.blocks.iter().map(block));
    let aborted = footer.aborted.overlapping(object.span.offsets.clone());
    lines.extend(aborted.iter().map(|it| {
        format!(
            "  aborted: producer {}, from offset {} to its marker at {}",
            it.producer_id.0, it.first_offset, it.marker_offset
        )
    }));
    lines.extend(frames.iter().map(|it| {
        format!(
            "  term {}, {:?}, offset {}, {} offsets, {} bytes",
            it.term,
            it.kind,
            it.base_offset,
            it.offset_count,
            it.payload.len()
        )
    }));
    lines
}

fn of_span(span: &Span) -> String {
    format!(
        "offsets {} to {}, terms {} to {}, {} frames in {} bytes",
        span.offsets.start,
        span.offsets.end,
        span.first_term,
        span.last_term,
        span.frames,
        span.size()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_of_a_point_is_named_and_not_called_damaged() {
        let folder = tempfile::tempdir().unwrap();
        for (name, words) in [
            ("image-1", "the controller's image"),
            ("entries-1", "the partitions' entries"),
            ("other-1", "is corrupt"),
        ] {
            let path = folder.path().join(name);
            std::fs::write(&path, b"part").unwrap();
            let said = describe(&path, Detail::Summary).unwrap_err().to_string();
            assert!(said.contains(words), "{said}");
        }
    }
}
