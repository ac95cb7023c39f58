//! Renders the tables of configs in docs/reference/kafka-administration.md.

use highwater_testscript::pages::assert_section;

use super::{Configuration, Key, Overrides};
use crate::{ShareConfig, TopicConfig};

const PAGE: &str = "docs/reference/kafka-administration.md";
const HEADER: &str = "| config | default | allowed values | description |\n|---|---|---|---|\n";

/// Checks the tables of the honoured and the stored-only configs of `C`.
fn assert_tables<C: Configuration + PartialEq>() {
    let mut keys: Vec<&Key<C>> = C::keys().collect();
    keys.sort_by_key(|key| key.name);
    for (is_honoured, label) in [(true, "honoured"), (false, "stored-only")] {
        let listed = keys.iter().copied();
        let listed = listed.filter(|key| key.is_honoured() == is_honoured);
        let rows: String = listed.map(row).collect();
        let marker = format!("{label} {} configs", C::SUBJECT);
        assert_section(PAGE, &marker, &format!("{HEADER}{rows}"));
    }
}

fn row<C: Configuration + PartialEq>(key: &Key<C>) -> String {
    format!(
        "| `{}` | {} | {} | {} |\n",
        key.name,
        default_cell(key),
        key.kind,
        key.documentation
    )
}

fn default_cell<C: Configuration + PartialEq>(key: &Key<C>) -> String {
    let value = key.default_value();
    let overrides = Overrides::from([(key.name.to_owned(), value.clone())]);
    if C::resolve(&overrides) != C::default() {
        // Leaving this config unset differs from setting its nominal default.
        "see description".to_owned()
    } else if value.is_empty() {
        "empty".to_owned()
    } else {
        format!("`{value}`")
    }
}

#[test]
fn the_manual_lists_every_config() {
    assert_tables::<TopicConfig>();
    assert_tables::<ShareConfig>();
}
