//! Runs disk operations concurrently: a disk syncs many files together in little more time than
//! one.

use std::sync::PoisonError;
use std::thread;

use crate::mutex::lock;
use crate::sync::{AtomicUsize, Mutex, Ordering};

/// Threads at work, the caller's included.
const THREADS: usize = 32;
/// One thread handles this many items faster than more threads can be started.
const ONE_THREAD_ITEMS: usize = 32;

/// Runs `work` on every item, in any order, and returns the first error.
///
/// # Errors
/// The first error of `work`. The remaining items are still processed.
pub(crate) fn try_for_each<T: Sync, E: Send>(
    items: &[T],
    work: impl Fn(&T) -> Result<(), E> + Sync,
) -> Result<(), E> {
    let failed = Mutex::new(None);
    for_each_index(items.len(), &|index| {
        if let Err(error) = work(&items[index]) {
            lock(&failed).get_or_insert(error);
        }
    });
    let failed = failed.into_inner().unwrap_or_else(PoisonError::into_inner);
    failed.map_or(Ok(()), Err)
}

/// Not generic, so that the code that starts threads is compiled once.
fn for_each_index(count: usize, work: &(dyn Fn(usize) + Sync)) {
    let next = AtomicUsize::new(0);
    let run = || {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            if index >= count {
                break;
            }
            work(index);
        }
    };
    let helpers = (count / ONE_THREAD_ITEMS).min(THREADS - 1);
    thread::scope(|scope| {
        for _ in 0..helpers {
            // If no thread can be started, the caller does all the work.
            drop(thread::Builder::new().spawn_scoped(scope, run));
        }
        run();
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_item_is_done_once_and_an_error_is_told() {
        for count in [0, 1, 31, 32, 1000] {
            let items: Vec<_> = (0..count).collect();
            let done = Mutex::new(vec![]);
            let result = try_for_each(&items, |item| {
                done.lock().unwrap().push(*item);
                if *item == 700 { Err(*item) } else { Ok(()) }
            });
            let mut done = done.into_inner().unwrap();
            done.sort_unstable();
            assert_eq!(done, items);
            assert_eq!(result, if count > 700 { Err(700) } else { Ok(()) });
        }
    }
}
