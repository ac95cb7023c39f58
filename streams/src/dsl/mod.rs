//! The types that a program describes its work with. Each method adds nodes to the app's graph.

mod app;
mod everywhere;
mod found;
mod join;
mod keyed;
mod stream;
mod table;
mod windowing;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use self::app::{App, OnUnreadable};
pub use self::everywhere::Everywhere;
pub use self::found::Found;
pub use self::join::Join;
pub use self::stream::Stream;
pub use self::table::{Regrouped, Table};
pub use self::windowing::Windowing;
use crate::topology::Graph;

/// The graph while it is being built.
#[derive(Clone, Default)]
struct SharedGraph(Arc<Mutex<Graph>>);

impl SharedGraph {
    fn lock(&self) -> MutexGuard<'_, Graph> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn refuse(&self, problem: Option<String>) {
        self.lock().problems.extend(problem);
    }

    fn require_same(&self, other: &Self) {
        let problem = || "it combines streams or tables of two apps".to_owned();
        self.refuse((!Arc::ptr_eq(&self.0, &other.0)).then(problem));
    }
}
