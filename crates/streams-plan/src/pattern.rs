//! Names of topics with `*` in them.

/// Whether a name stands for several topics.
pub fn is_pattern(name: &str) -> bool {
    name.contains('*')
}

/// Whether `name` is the pattern with any text for each `*`. Without one they must be equal.
pub fn matches(pattern: &str, name: &str) -> bool {
    let Some((first, others)) = pattern.split_once('*') else {
        return pattern == name;
    };
    let (between, last) = others.rsplit_once('*').unwrap_or(("", others));
    let middle = name
        .strip_prefix(first)
        .and_then(|it| it.strip_suffix(last));
    let after = |rest| between.split('*').try_fold(rest, after_first);
    middle.and_then(after).is_some()
}

fn after_first<'a>(text: &'a str, part: &str) -> Option<&'a str> {
    Some(text.split_once(part)?.1)
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, name, expected) in [
            ("orders-*", "orders-eu", true),
            ("orders-*", "orders-", true),
            ("orders-*", "orders", false),
            ("*.v*.log", "a.v1.log", true),
            ("*.v*.log", "a.log", false),
            ("ab*ba", "aba", false),
            ("orders", "orders-eu", false),
        ] {
            assert_eq!(matches(pattern, name), expected, "{pattern} {name}");
        }
    }
}
