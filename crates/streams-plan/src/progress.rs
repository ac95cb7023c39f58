//! What tools need of the metadata that an app commits with each offset.
//!
//! It is `w1`, three words about time, and any further words. `e<epoch>` names the last
//! [`Fill`](crate::Fill) that the task has finished, and `f<place>` says how far it is in the next.

/// The metadata for an offset that a tool sets in place of one with `metadata`. Time begins anew,
/// and a fill goes on. It is empty unless an app has committed the old offset.
pub fn after_seek(metadata: &str) -> String {
    let Some(words) = further_words(metadata) else {
        return String::new();
    };
    let kept = words.filter(|word| word.starts_with(['e', 'f']));
    let start = format!("w1 {0} {0} false", i64::MIN);
    kept.fold(start, |all, word| all + " " + word)
}

/// The epoch of the last fill that the task has finished. `None` unless an app has committed it.
pub fn filled_epoch(metadata: &str) -> Option<u64> {
    let epoch = further_words(metadata)?.find_map(|word| word.strip_prefix('e')?.parse().ok());
    Some(epoch.unwrap_or(0))
}

fn further_words(metadata: &str) -> Option<impl Iterator<Item = &str>> {
    Some(metadata.strip_prefix("w1 ")?.split(' ').skip(3))
}
