//! What bounds the work on a schema or a record.

/// Bytes of a schema's text.
pub const MAX_SCHEMA_BYTES: usize = 1 << 20;
/// Schemas that one refers to, directly or through others.
pub const MAX_IMPORTS: usize = 100;
/// Bytes of their texts together.
pub const MAX_IMPORTED_BYTES: usize = 4 << 20;
/// Levels of nesting in a schema, and in a record.
pub const MAX_DEPTH: usize = 64;
/// Comparisons in a check of two schemas. Schemas that need more count as incompatible.
pub const MAX_CHECK_STEPS: usize = 1_000_000;
/// Problems that a check reports.
pub const MAX_PROBLEMS: usize = 20;
/// Bytes of JSON that a record is decoded to.
pub const MAX_DECODED_BYTES: usize = 16 << 20;
/// Bytes of a record that is validated against a JSON Schema, in up to twenty times that memory.
pub const MAX_VALIDATED_JSON_BYTES: usize = 4 << 20;
