//! Patterns in RE2's syntax, which subscriptions and Kafka's clients use.

/// Translates an RE2 pattern into one for the crate `regex` that must match a whole name.
///
/// That crate lacks `\Q…\E`, and its `\w` covers all of Unicode: a few of them would exceed any
/// sensible limit on the compiled size. RE2's classes are ASCII.
pub fn whole_name_pattern(re2: &str) -> String {
    let mut pattern = String::from("^(?:");
    let mut rest = re2;
    while let Some((plain, escape)) = rest.split_once('\\') {
        pattern += plain;
        let length = escape.chars().next().map_or(0, char::len_utf8);
        let letter;
        (letter, rest) = escape.split_at(length);
        match letter {
            "Q" => {
                let quoted;
                (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
                let literal = |one: char| format!(r"\x{{{:x}}}", u32::from(one));
                pattern.extend(quoted.chars().map(literal));
            }
            "w" => pattern += "[[:word:]]",
            "W" => pattern += "[[:^word:]]",
            "d" => pattern += "[[:digit:]]",
            "D" => pattern += "[[:^digit:]]",
            "s" => pattern += "[[:space:]]",
            "S" => pattern += "[[:^space:]]",
            _ => pattern.extend(["\\", letter]),
        }
    }
    pattern + rest + ")$"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_and_quotes_are_translated_and_other_escapes_stay() {
        for (re2, translated) in [
            (r"a\.\d[\w-]", r"a\.[[:digit:]][[[:word:]]-]"),
            (r"\\w\é", r"\\w\é"),
            (r"\Q.\\E+\Q*", r"\x{2e}\x{5c}+\x{2a}"),
            ("a\\", "a\\"),
        ] {
            assert_eq!(whole_name_pattern(re2), format!("^(?:{translated})$"));
        }
    }
}
