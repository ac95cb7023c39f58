//! Keeps the system's allocator from returning request buffers to the kernel between requests.

use std::hint::black_box;

/// glibc then keeps up to twice as much free memory in a heap: a connection's default window.
const BLOCK_BYTES: usize = 16 << 20;

/// Makes glibc keep freed buffers for the next requests. Otherwise it shrinks its heaps whenever a
/// few MiB are free, and large requests cost a page fault for each 4 KiB. This affects the whole
/// process, so it is for a program to call, and [`Broker`](crate::Broker) does not.
///
/// Freeing one large block raises glibc's dynamic thresholds, as `mallopt(3)` describes. Unlike a
/// call of `mallopt`, that leaves an operator's `MALLOC_TRIM_THRESHOLD_` in force and needs no
/// particular allocator. The block is never touched, so it takes no memory.
pub fn keep_freed_buffers() {
    drop(black_box(Vec::<u8>::with_capacity(BLOCK_BYTES)));
}
