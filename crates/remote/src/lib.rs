//! A broker's object storage.
//!
//! [`Bucket`] writes and checks objects, on threads of its own. [`Cache`] loads their parts for
//! readers. What the objects are, and which of them count, is the matter of
//! [`highwater_partition::remote`].
//!
//! Nothing here deletes an object.

mod bucket;
mod cache;
mod http_client;
mod slots;
mod store;

pub use bucket::{Bucket, Error, unavailable};
pub use cache::Cache;
pub use store::Unusable;
