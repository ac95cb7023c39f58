//! The page that documents every key, generated from the declarations.

use std::fmt::Write as _;

use toml::Value;

use super::check::{Allowed, Bound, By, Check};
use super::keys::{self, Key};
use super::setting::Kind;
use super::{Config, live_key};

/// What stands before the tables.
const OPENING: &str = "\
# Configuration

<!-- Generated from crates/config by `highwater-broker config reference`; a test compares. -->

A broker takes the value of each key from the first of these sources that sets the key:

1. the cluster-wide settings, for the keys marked **Live**: [`highwater cluster config \
        set`](../run/settings.md)
2. a flag: `--listen`, `--data-dir` and others (see `highwater-broker --help`), or `--set \
        KEY=VALUE` for any key
3. an environment variable: `HIGHWATER_` followed by the key in upper case with `_` in place of \
        `.`, such as `HIGHWATER_FETCH_MAX_BYTES` for `fetch.max_bytes`
4. the TOML file given by `--config FILE` or `HIGHWATER_CONFIG`
5. the default

On SIGHUP, a broker reloads its live keys. A change to any other key requires a restart.

The broker rejects an unknown key or `HIGHWATER_` variable, so that a misspelt limit is never \
        silently ignored. The variables that Kubernetes sets for a service called `highwater` are \
        not treated as keys. `HIGHWATER_LOG` is short for `HIGHWATER_LOG_LEVEL`.

Write numbers as integers without a unit. The last word of the key gives the unit: `_ms` for \
        milliseconds and `_bytes` for bytes. If a key has no unit, its value is a count of what \
        the key names.

Two commands help you inspect a configuration. Both accept the same flags as the broker.

- `highwater-broker config check --config FILE` reports every problem, with the key, where the \
        key was set, and the allowed values. The exit status is 0 if there is no problem.
- `highwater-broker config print` shows the effective values and the source of each value, as \
        TOML that you can use as a configuration file. With `--format json`, the output is an \
        array of `{key, value, default, source, place}`.
";

/// The text of `docs/reference/configuration.md`: every key with its default, unit, range and
/// reason.
#[must_use]
pub fn reference() -> String {
    let defaults = keys::table_of(&Config::default());
    let mut check = Check::default();
    Config::default().check(&mut check);
    let mut page = OPENING.to_owned();
    for (section, documentation) in keys::sections() {
        if keys::in_section(section).next().is_none() {
            continue;
        }
        let heading = match section {
            "" => "\n## The broker\n".to_owned(),
            section => format!("\n## `[{section}]`\n\n{documentation}\n"),
        };
        page.push_str(&heading);
        page.push_str(
            "\n| key | default | unit | allowed | what it is for |\n|---|---|---|---|---|\n",
        );
        for key in keys::in_section(section) {
            let default = keys::value(&defaults, key);
            let documentation = key.documentation.replace('|', "\\|");
            let live = live_key(key.name).map_or("", |_| "**Live.** ");
            writeln!(
                page,
                "| `{}` | {} | {} | {} | {live}{documentation} |",
                key.name,
                show_default(key, default),
                key.unit(),
                allowed(key, &check)
            )
            .expect("writing to a String cannot fail");
        }
    }
    page
}

fn show_default(key: Key, value: &Value) -> String {
    match value {
        Value::String(text) if text.is_empty() => "empty".to_owned(),
        Value::Integer(number) => show_number(key, number.unsigned_abs()),
        value => format!("`{value}`"),
    }
}

fn allowed(key: Key, check: &Check) -> String {
    let allowed: Vec<_> = check
        .allowed(key.name)
        .iter()
        .map(|allowed| match allowed {
            Allowed::Range(least, most) => {
                format!("{} to {}", show_bound(key, least), show_bound(key, most))
            }
            Allowed::Described(sentence) => (*sentence).to_owned(),
        })
        .collect();
    match key.kind {
        _ if !allowed.is_empty() => allowed.join("; "),
        Kind::Choice(words) => words.join(", "),
        Kind::Switch => "true, false".to_owned(),
        _ => "any text".to_owned(),
    }
}

fn show_bound(key: Key, bound: &Bound) -> String {
    match bound.by {
        Some(By { key, relation }) => format!("{relation}`{key}`"),
        None => show_number(key, bound.value),
    }
}

/// A number as it is to be written, with what it means where that is easier to read.
fn show_number(key: Key, number: u64) -> String {
    let units: &[(u64, &str)] = match key.unit() {
        "bytes" => &[
            (1 << 40, "TiB"),
            (1 << 30, "GiB"),
            (1 << 20, "MiB"),
            (1 << 10, "KiB"),
        ],
        "milliseconds" => &[
            (86_400_000, "d"),
            (3_600_000, "h"),
            (60_000, "min"),
            (1_000, "s"),
        ],
        _ => &[],
    };
    let round = units
        .iter()
        .find(|(size, _)| number >= *size && number.is_multiple_of(*size));
    match round {
        Some((size, name)) => format!("{number} ({} {name})", number / size),
        None => number.to_string(),
    }
}
