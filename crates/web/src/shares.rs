//! What one user may hold of the listener. Requests keep their turn and their memory while a quota
//! delays them, so a user without a limit of its own would keep all others out.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use highwater_access::{Login, Method, Principal};
use highwater_config::WebListenerConfig;
use highwater_net::budget::Budget;

use crate::memory::Memory;
use crate::turns::Turns;

/// Commands at once. Further ones wait, because each may hold a list of all topics.
const COMMANDS_AT_ONCE: usize = 64;

/// The shares of the users who have asked lately.
pub(crate) struct Shares {
    /// Clients without a login cannot be told apart, and may use all of it.
    whole: Rc<Share>,
    users: RefCell<HashMap<Principal, Rc<Share>>>,
}

/// What requests draw on.
pub(crate) struct Share {
    pub(crate) memory: Memory,
    pub(crate) tails: Turns,
    pub(crate) scans: Turns,
    pub(crate) commands: Turns,
}

impl Shares {
    pub(crate) fn new(config: &WebListenerConfig, budget: Budget) -> Self {
        let whole = Share {
            memory: Memory::new(budget),
            tails: Turns::new(config.max_tails),
            scans: Turns::new(config.max_scans),
            commands: Turns::new(COMMANDS_AT_ONCE),
        };
        Self {
            whole: Rc::new(whole),
            users: RefCell::default(),
        }
    }

    pub(crate) fn of(&self, login: &Login) -> Rc<Share> {
        if login.method == Method::None {
            return Rc::clone(&self.whole);
        }
        let mut users = self.users.borrow_mut();
        let share = users.entry(login.principal.clone()).or_insert_with(|| {
            Rc::new(Share {
                memory: self.whole.memory.for_one_user(),
                tails: self.whole.tails.for_one_user(),
                scans: self.whole.scans.for_one_user(),
                commands: self.whole.commands.for_one_user(),
            })
        });
        Rc::clone(share)
    }

    /// Drops those that nothing draws on. An answer holds memory beyond its request.
    pub(crate) fn sweep(&self) {
        let mut users = self.users.borrow_mut();
        users.retain(|_, share| Rc::strong_count(share) > 1 || share.memory.is_in_use());
    }
}
