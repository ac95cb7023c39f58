//! A file as a `FileDescriptorProto`. The field numbers are those of
//! `google/protobuf/descriptor.proto`, which `builtin.txt` has.

mod read;
mod write;

pub(super) use read::read;
pub(super) use write::write;

const LABEL_OPTIONAL: i32 = 1;
const LABEL_REQUIRED: i32 = 2;
const LABEL_REPEATED: i32 = 3;
const TYPE_GROUP: i32 = 10;
const TYPE_MESSAGE: i32 = 11;
const TYPE_ENUM: i32 = 14;
