//! What threads share state and wait with, here and in the crates `consensus` and `partition`.
//!
//! These are the types of `std` and `arc-swap`. With the feature `shuttle` they are those of
//! a scheduler that tests control (`docs/internals/threads.md`), and work in such tests only.
//! A lock that is held while one of these is used must be one of these too.

#[cfg(feature = "shuttle")]
mod scheduled;

pub use std::sync::atomic::Ordering;

#[cfg(not(feature = "shuttle"))]
pub use native::*;
#[cfg(feature = "shuttle")]
pub use scheduled::*;

#[cfg(not(feature = "shuttle"))]
mod native {
    pub use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize};
    pub use std::sync::{Condvar, Mutex, MutexGuard, mpsc};
    pub use std::thread;

    pub use arc_swap::{ArcSwap, ArcSwapOption};

    /// Blocks the thread on `future`, by the means that its type has for that.
    pub fn wait_for<F: Future>(future: F, block: impl FnOnce(F) -> F::Output) -> F::Output {
        block(future)
    }
}
