//! The keys of a state log.
//!
//! ```text
//! an entry:           step name | '/' | store, one digit | '/' and the key, unless it is null
//! a part of one:      "/part/" | number | '/' | the entry's key
//! of a sorter:        see `held`
//! of the task itself: any other that begins with '/'
//! ```

use std::borrow::Cow;

use crate::{Plan, StepState, held};

/// The task's watermark in milliseconds since 1970, as text. A task begins with it if none of its
/// inputs has one, as after an upgrade that has put a moved topic before its steps.
pub const WATERMARK_KEY: &[u8] = b"/watermark";

/// The watermarks that the task's steps have handed on: a list of names and times in postcard.
pub const HOLDS_KEY: &[u8] = b"/holds";

/// Ends the name of an entry of [`HOLDS_KEY`] whose time is not a watermark: a bounded run has
/// closed the operator's results before that time.
pub const ENDED_SUFFIX: &str = "/ended";

/// A value of exactly this size continues under the [`part_key`] with the next number.
pub const PART_BYTES: usize = 4 << 20;

/// The key of a part of an entry. Part 0 has the entry's own key.
pub fn part_key(key: &[u8], number: usize) -> Cow<'_, [u8]> {
    match number {
        0 => key.into(),
        _ => [format!("/part/{number}/").as_bytes(), key].concat().into(),
    }
}

/// The entry's key and the number in a [`part_key`].
pub fn split_part(key: &[u8]) -> (&[u8], usize) {
    let parse = || {
        let (number, entry) = split(key.strip_prefix(b"/part/")?, b'/')?;
        Some((entry, str::from_utf8(number).ok()?.parse().ok()?))
    };
    parse().unwrap_or((key, 0))
}

/// What a record of a state log belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The task that wrote it.
    Task,
    /// The events with this key, which is `None` if it is null.
    Key(Option<Vec<u8>>),
}

/// `None` if the plan does not tell, because a program of 0.1.1 wrote the step last.
pub fn owner(plan: &Plan, key: &[u8]) -> Option<Owner> {
    match entry(plan, key) {
        Some((_, key)) => Some(Owner::Key(key)),
        None => split_step(key)?.0.is_empty().then_some(Owner::Task),
    }
}

/// The step that an entry belongs to, and the key of its events as in [`Owner::Key`].
pub fn entry<'a>(plan: &'a Plan, key: &[u8]) -> Option<(&'a StepState, Option<Vec<u8>>)> {
    let (step, rest) = split_step(key)?;
    let state = plan.state.get(str::from_utf8(step).ok()?)?;
    let store = rest.first()?.checked_sub(b'0')?;
    let key = rest.get(2..);
    if !state.paired_stores.as_ref()?.contains(&store) {
        return Some((state, key.map(Vec::from)));
    }
    Some((state, second_of_pair(key?)))
}

/// The operator whose state or sorter a record belongs to. `None` for a record of the task itself.
pub fn operator(key: &[u8]) -> Option<&str> {
    match held::Entry::parse(split_part(key).0) {
        Some(held::Entry::Block { operator, .. } | held::Entry::Released { operator }) => {
            Some(operator)
        }
        None => str::from_utf8(split_step(key)?.0)
            .ok()
            .filter(|name| !name.is_empty()),
    }
}

fn split_step(key: &[u8]) -> Option<(&[u8], &[u8])> {
    split(split_part(key).0, b'/')
}

fn split(bytes: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    let at = bytes.iter().position(|byte| *byte == separator)?;
    Some((&bytes[..at], &bytes[at + 1..]))
}

/// A pair is its parts with `,` between them, `\` before a `,` or `\` in a part, and `\N` for null.
fn second_of_pair(pair: &[u8]) -> Option<Vec<u8>> {
    let (mut part, mut bytes) = (Some(Vec::new()), pair.iter().copied());
    while let Some(byte) = bytes.next() {
        match (byte, (byte == b'\\').then(|| bytes.next()).flatten()) {
            (b',', _) => part = Some(Vec::new()),
            (_, Some(b'N')) => part = None,
            (byte, escaped) => part.get_or_insert_default().push(escaped.unwrap_or(byte)),
        }
    }
    part
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operator_has_its_entries_and_those_of_its_sorter() {
        for key in ["a/0/b", "a/1", "/part/1/a/0/b", "/held/a/7", "/released/a"] {
            assert_eq!(operator(key.as_bytes()), Some("a"), "{key}");
        }
        for key in ["/holds", "/marks/a", "/watermark"] {
            assert_eq!(operator(key.as_bytes()), None, "{key}");
        }
    }

    #[test]
    fn each_form_of_key_has_its_owner() {
        let step = |paired_stores| StepState {
            paired_stores,
            ..StepState::default()
        };
        let steps = [("new", step(Some([1].into()))), ("old", step(None))];
        let plan = Plan {
            state: steps.map(|(name, state)| (name.to_owned(), state)).into(),
            ..Plan::default()
        };
        let key = |text: &str| Some(Owner::Key(Some(text.into())));
        for (stored, expected) in [
            (r"new/0/a,b/c", key("a,b/c")),
            (r"new/0/", key("")),
            (r"new/0", Some(Owner::Key(None))),
            (r"new/1/7,a\,\\N", key(r"a,\N")),
            (r"new/1/x\,y,z", key("z")),
            (r"new/1/7,\N", Some(Owner::Key(None))),
            (r"/part/2/new/1/7,a", key("a")),
            (r"/marks/topic", Some(Owner::Task)),
            (r"old/0/a", None),
        ] {
            assert_eq!(owner(&plan, stored.as_bytes()), expected, "{stored}");
        }
    }
}
