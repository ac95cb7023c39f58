//! The protos of the last release, compiled: its programs, brokers and stored messages
//! work with the current protos.

use highwater_proto::FILE_DESCRIPTOR_SET;
use prost::Message as _;
use prost_types::FileDescriptorSet;

use super::breaks::breaks;
use super::releases;

const FILE: &str = "protos.binpb";

#[test]
fn who_knows_the_protos_of_a_release_understands_those_of_today() {
    let mut today = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).unwrap();
    if let Some(folder) = releases::to_write() {
        for file in &mut today.file {
            // Comments and places of lines: three quarters of all bytes.
            file.source_code_info = None;
        }
        std::fs::write(folder.join(FILE), today.encode_to_vec()).unwrap();
    }
    let folder = releases::last();
    let released = std::fs::read(folder.join(FILE)).unwrap();
    let released = FileDescriptorSet::decode(released.as_slice()).unwrap();
    assert!(!released.file.is_empty());
    let found = breaks(&released, &today);
    assert!(
        found.is_empty(),
        "whoever has the protos of {} is not understood any more:\n{}",
        folder.display(),
        found.join("\n")
    );
}
