//! Decides which of the events that clients can cause at any rate get a line at once.

use std::collections::HashMap;

use super::{Event, MAX_EVENTS};

/// Different refusals of one client that are written in a window. Names are free to invent.
pub(super) const REFUSALS_OF_CLIENT: u64 = 100;
/// The same for each other kind of event.
const EVENTS_OF_CLIENT: u64 = 1_000;

/// The events of one window.
#[derive(Debug, Default)]
pub(super) struct Repetitions {
    /// How often each event recurred after its line.
    repeated: HashMap<Event, u64>,
    /// Each client's share of each kind of event, by the event that reports its excess.
    shares: HashMap<Event, Share>,
}

#[derive(Debug)]
struct Share {
    left: u64,
    omitted: u64,
}

impl Repetitions {
    /// Whether the event is to be written. Otherwise it is counted.
    pub(super) fn admit(&mut self, event: &Event) -> bool {
        if let Some(count) = self.repeated.get_mut(event) {
            *count += 1;
            return false;
        }
        if let Some(share) = self.share_of(event) {
            if share.left == 0 {
                share.omitted += 1;
                return false;
            }
            share.left -= 1;
        }
        if self.repeated.len() < MAX_EVENTS {
            self.repeated.insert(event.clone(), 0);
        }
        true
    }

    /// The events that were only counted, with their numbers.
    pub(super) fn into_counts(self) -> impl Iterator<Item = (Event, u64)> {
        let omitted = self.shares.into_iter();
        let omitted = omitted.map(|(event, share)| (event, share.omitted));
        let all = self.repeated.into_iter().chain(omitted);
        all.filter(|(_, count)| *count > 0)
    }

    /// `None` if too many clients have one.
    fn share_of(&mut self, event: &Event) -> Option<&mut Share> {
        let name = event.get("event")?;
        // Whoever fails to log in can claim any principal.
        let principal = event.get("principal").filter(|_| name != "login_failed");
        let excess = Event::new("omitted")
            .with("of", name)
            .with_some("principal", principal)
            .with_some("from", event.get("from"));
        let left = match name {
            "refused" | "login_failed" => REFUSALS_OF_CLIENT,
            _ => EVENTS_OF_CLIENT,
        };
        let has_room = self.shares.len() < MAX_EVENTS || self.shares.contains_key(&excess);
        let share = Share { left, omitted: 0 };
        has_room.then(|| self.shares.entry(excess).or_insert(share))
    }
}
