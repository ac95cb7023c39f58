//! Tests that span several modules.

mod collector_memory;
