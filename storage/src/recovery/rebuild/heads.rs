//! Rebuilds the heads of a log, whose frames are in the checkpoint and the journal alone.

use super::{Rebuilder, of_new_file};
use crate::RaftIndex;
use crate::config::BLOCK_BYTES;
use crate::cursor::Cursor;
use crate::error::{Error, Result};
use crate::log::{Head, take_frame};
use crate::recovery::build::Build;
use crate::recovery::evidence::Reach;
use crate::recovery::replay::SegmentReplay;
use crate::segment::{self, SealedSegment, SegmentSpec};

impl Rebuilder<'_> {
    /// Adds what a head has in the checkpoint and in the journal.
    pub(super) fn add_head(&mut self, build: &mut Build, segment: SegmentReplay) -> Result<Reach> {
        let SegmentReplay {
            spec,
            limit,
            durable,
            head,
            chains,
            ..
        } = segment;
        let mut head = head.unwrap_or_else(|| Head::new(spec));
        if durable.next_index > spec.first_index {
            let reach = (self.evidence).reach(build, spec.first_index, spec.base_offset);
            if reach != Reach::Joined {
                return Ok(reach);
            }
        }
        for chain in chains.into_iter().filter(|chain| chain.first_index < limit) {
            if chain.position != head.end().position {
                build.add_head(std::mem::replace(&mut head, Head::new(spec)), limit);
                let (generation, first_index) = (build.take_generation(), chain.first_index);
                head = Head::new(SegmentSpec {
                    generation,
                    first_index,
                    base_offset: chain.base_offset,
                    ..spec
                });
            }
            if head.frames().is_empty() {
                match self.evidence.reach_chain(build, &chain) {
                    Reach::Joined => {}
                    Reach::Repeated => continue,
                    Reach::Cut => return Ok(Reach::Cut),
                }
            }
            for piece in &chain.pieces {
                let mut cursor = Cursor::new(self.source.read(*piece)?.into());
                while cursor.remaining() > 0 {
                    let frame = take_frame(&mut cursor, spec.salt).filter(|frame| head.push(frame));
                    frame.ok_or_else(|| Error::Corrupt {
                        path: build.directory.display().to_string(),
                        reason: "frames in the journal changed while they were read".to_owned(),
                    })?;
                }
            }
        }
        build.add_head(head, limit);
        Ok(Reach::Joined)
    }

    /// Ends the heads before a file that begins at `first_index`, because heads follow all files.
    ///
    /// A new file takes over the frames of all heads, so there are usually none. But a capture may
    /// have dropped them for a checkpoint that was not finished or is lost. They get files now.
    pub(super) fn end_heads(&mut self, build: &mut Build, first_index: RaftIndex) -> Result<()> {
        if first_index != build.next_index || self.evidence.damaged_group.is_some() {
            build.give_up_heads();
        }
        for head in std::mem::take(&mut build.heads) {
            let spec = SegmentSpec {
                generation: build.take_generation(),
                file_bytes: head.end().position.next_multiple_of(BLOCK_BYTES),
                ..*head.spec()
            };
            let written = self.write_head(build, spec, &head);
            let sealed = written.map_err(|error| of_new_file(build, error))?;
            build.sealed.push(sealed);
        }
        Ok(())
    }

    fn write_head(
        &mut self,
        build: &Build,
        spec: SegmentSpec,
        head: &Head,
    ) -> segment::Result<SealedSegment> {
        let mut active = (self.files).reopen(build.log, &build.directory, spec, spec.start())?;
        active.append(&head.encoded())?;
        self.seal(build, active)
    }
}
