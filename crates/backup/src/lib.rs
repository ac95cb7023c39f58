//! The backup of a cluster in its bucket.
//!
//! A *point* is a picture of the cluster: the controller's image, and an [`Entry`] for each
//! partition and coordinator. An entry names the objects that its partition has recorded, and holds
//! the frames that those lack. Each broker [writes](Writer) the entries of what it leads, and the
//! active controller's broker then [completes](Draft::complete) the point with its [`Root`].
//! A restored replica begins with the [`Seed`] of an entry. The [`collector`] deletes what no kept
//! point names, and no later one can. A [`Repair`] writes lost objects again from a log.
//! [`erasure`] takes records out of chunks, and checks that no object has them any more.
//!
//! All of it blocks, and reaches the bucket through [`Objects`]. The caller captures, in the
//! [`order`] of the steps.

pub mod collector;
mod draft;
mod entry;
pub mod erasure;
pub mod later;
mod layout;
mod objects;
pub mod order;
mod repair;
mod root;
mod seed;
#[cfg(any(test, feature = "testing"))]
mod sim_bucket;
mod verify;
mod writer;

pub use draft::Draft;
pub use entry::{Contents, Entry, Piece, Records};
pub use layout::{claim_path, partition_folder};
pub use objects::{Error, Listed, Objects};
pub use repair::Repair;
pub use root::{Root, clusters, points_of};
pub use seed::{Seed, Sown};
pub use verify::{Lost, Position, Scope, Verified, damage_of, verify};
pub use writer::{Capture, Captured, Writer};

#[cfg(test)]
mod tests;
