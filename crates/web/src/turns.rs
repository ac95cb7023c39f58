//! A limit on what runs at once, divided among users.
//!
//! A user gets a [`fair_share`], and a free turn goes to the waiting user who has the fewest. That
//! is not enough where there are fewer turns than users whom a quota delays, so a user who has none
//! recalls one.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use highwater_net::fair_share;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// How long a turn is safe from a recall.
const SLICE: Duration = Duration::from_secs(1);
/// How often a user without a turn looks for one to recall.
const RECALL_INTERVAL: Duration = Duration::from_millis(100);

/// One user's way to the turns.
pub(crate) struct Turns {
    pool: Rc<Pool>,
    /// The number of turns that it has.
    held: Rc<Cell<usize>>,
    leaves_some: bool,
}

struct Pool {
    most: usize,
    /// In the order of their requests.
    tickets: RefCell<Vec<Rc<Ticket>>>,
    changed: Notify,
}

struct Ticket {
    of_user: Rc<Cell<usize>>,
    leaves_some: bool,
    /// `None` while it waits.
    since: Cell<Option<Instant>>,
    recall: CancellationToken,
}

/// Given back when it is dropped.
pub(crate) struct Turn {
    pool: Rc<Pool>,
    ticket: Rc<Ticket>,
}

impl Turns {
    /// For a user who may take all of them.
    pub(crate) fn new(most: usize) -> Self {
        let pool = Pool {
            most,
            tickets: RefCell::default(),
            changed: Notify::new(),
        };
        Self {
            pool: Rc::new(pool),
            held: Rc::default(),
            leaves_some: false,
        }
    }

    /// The same turns for another user, who leaves some to the others.
    pub(crate) fn for_one_user(&self) -> Self {
        Self {
            pool: Rc::clone(&self.pool),
            held: Rc::default(),
            leaves_some: true,
        }
    }

    pub(crate) fn try_take(&self) -> Option<Turn> {
        Some(self.ask()).filter(Turn::has_begun)
    }

    pub(crate) async fn take(&self) -> Turn {
        let turn = self.ask();
        while !turn.has_begun() {
            if self.held.get() == 0 {
                self.pool.recall();
            }
            drop(timeout(RECALL_INTERVAL, self.pool.changed.notified()).await);
        }
        turn
    }

    /// Does `work` in its turn, to its end.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let _turn = self.take().await;
        work.await
    }

    fn ask(&self) -> Turn {
        let ticket = Rc::new(Ticket {
            of_user: Rc::clone(&self.held),
            leaves_some: self.leaves_some,
            since: Cell::new(None),
            recall: CancellationToken::new(),
        });
        self.pool.tickets.borrow_mut().push(Rc::clone(&ticket));
        self.pool.hand_out();
        let pool = Rc::clone(&self.pool);
        Turn { pool, ticket }
    }
}

impl Pool {
    fn hand_out(&self) {
        let tickets = self.tickets.borrow();
        let waiting = || tickets.iter().filter(|it| it.since.get().is_none());
        let mut free = self.most - (tickets.len() - waiting().count());
        while let Some(next) =
            (waiting().filter(|it| it.may_take_of(free))).min_by_key(|it| it.of_user.get())
        {
            next.since.set(Some(Instant::now()));
            next.of_user.update(|held| held + 1);
            free -= 1;
            self.changed.notify_waiters();
        }
    }

    /// Recalls the oldest turn of the user who has the most, unless one is on its way back.
    fn recall(&self) {
        let tickets = self.tickets.borrow();
        let begun = tickets
            .iter()
            .filter_map(|it| Some((it, it.since.get()?.elapsed())));
        let ripe = begun.filter(|(_, age)| *age >= SLICE);
        let first = ripe.max_by_key(|(it, age)| (it.recall.is_cancelled(), it.of_user.get(), *age));
        if let Some((ticket, _)) = first {
            ticket.recall.cancel();
        }
    }
}

impl Ticket {
    fn may_take_of(&self, free: usize) -> bool {
        let (held, free) = (self.of_user.get() as u64, free as u64);
        free > 0 && (!self.leaves_some || held < fair_share(held + free))
    }
}

impl Turn {
    /// Cancelled when another user should have it. Work that can stop halfway does.
    pub(crate) fn recall(&self) -> &CancellationToken {
        &self.ticket.recall
    }

    fn has_begun(&self) -> bool {
        self.ticket.since.get().is_some()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if self.has_begun() {
            self.ticket.of_user.update(|held| held - 1);
        }
        (self.pool.tickets.borrow_mut()).retain(|it| !Rc::ptr_eq(it, &self.ticket));
        self.pool.hand_out();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn all_of(user: &Turns) -> Vec<Turn> {
        Vec::from_iter(std::iter::from_fn(|| user.try_take()))
    }

    #[test]
    fn each_user_leaves_a_quarter_of_what_it_finds() {
        let whole = Turns::new(64);
        let taken = [(); 5].map(|()| all_of(&whole.for_one_user()));
        assert_eq!(taken.each_ref().map(Vec::len), [48, 12, 3, 1, 0]);
        drop(taken);
        assert_eq!(all_of(&whole).len(), 64);
    }

    #[tokio::test]
    async fn a_user_without_a_turn_gets_one_from_the_user_who_has_the_most() {
        let whole = Turns::new(4);
        let [ada, bob, eve] = [(); 3].map(|()| whole.for_one_user());
        let (of_bob, mut of_ada) = (bob.take().await, all_of(&ada));
        let of_other = whole.for_one_user().take().await;
        let recalled_if_begun = |since: Instant| {
            let all = || of_ada.iter().chain([&of_bob, &of_other]);
            all().for_each(|it| it.ticket.since.set(Some(since)));
            assert!(eve.take().now_or_never().is_none());
            all().filter(|it| it.recall().is_cancelled()).count()
        };
        assert_eq!(recalled_if_begun(Instant::now() + 1000 * SLICE), 0);
        assert_eq!(recalled_if_begun(Instant::now() - SLICE), 1);
        assert_eq!(recalled_if_begun(Instant::now() - SLICE), 1);

        let (earlier, asking) = (ada.ask(), eve.ask());
        of_ada.retain(|it| !it.recall().is_cancelled());
        assert!(asking.has_begun() && !earlier.has_begun());
    }
}
