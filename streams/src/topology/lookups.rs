//! Warns of lookups whose table is made in an order that does not suit them.

use super::needs::{loaded_first, sources};
use super::planner::Placed;
use super::{Node, Rows};

const VERSIONED: &str = "a lookup in its `versioned` rows";

/// The kinds of lookups that get the rows of a step.
#[derive(Clone, Copy, Default)]
struct Readers {
    plain: bool,
    versioned: bool,
}

pub(super) fn warnings(placed: &[Placed]) -> Vec<String> {
    let (mut readers, mut warnings) = (vec![Readers::default(); placed.len()], Vec::new());
    let (is_moved, is_loaded_first) = (behind_moved_topics(placed), loaded_first(placed));
    for (index, Placed { node, .. }) in placed.iter().enumerate().rev() {
        let own = readers[index];
        warnings.extend(warning(node, own, is_moved[index], is_loaded_first[index]));
        let takes_rows = matches!(node.rows, Rows::Passes | Rows::Delays | Rows::Derives);
        let passes_rows = takes_rows || node.can_sort || !node.is_keyed;
        for (input, source) in sources(placed, index) {
            let is = |lookup: Rows| node.rows == lookup && input == 1;
            readers[source].plain |= is(Rows::LooksUp) || (passes_rows && own.plain);
            readers[source].versioned |=
                is(Rows::LooksUpVersions) || (passes_rows && own.versioned);
        }
    }
    warnings
}

fn warning(node: &Node, readers: Readers, is_moved: bool, is_loaded_first: bool) -> Option<String> {
    let (lookup, remedy) = match (node.can_sort, node.in_time_order) {
        (true, true) if readers.plain => {
            return Some(format!(
                "step `{}` has `in_time_order`, so its rows wait for the watermark, and a lookup \
                 finds older ones meanwhile. Look them up in a `versioned` table",
                node.name
            ));
        }
        (true, false) if readers.versioned => (VERSIONED, "give it `in_time_order`"),
        (true, false) if readers.plain && is_moved && !is_loaded_first => (
            "in a backlog a lookup in its rows",
            "give it `in_time_order`, and look them up in a `versioned` table",
        ),
        (false, _) if readers.versioned && is_moved && node.rows == Rows::Aggregates => {
            (VERSIONED, "put `sort_by_time` before it")
        }
        _ => return None,
    };
    Some(format!(
        "step `{}` takes its input as it arrives, so {lookup} can find another row than that of \
         the event's time. For exact rows, {remedy}",
        node.name
    ))
}

/// For each node, whether only steps without state lie between a moved topic and it.
fn behind_moved_topics(placed: &[Placed]) -> Vec<bool> {
    let mut all: Vec<bool> = Vec::new();
    for Placed { node, .. } in placed {
        let mut inputs = node.inputs.iter().map(|edge| edge.from.node);
        all.push(match node.reading() {
            Some(reading) => reading.moved_format.is_some(),
            None => inputs.any(|source| all[source] && !placed[source].node.is_keyed),
        });
    }
    all
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::runtime::Settings;
    use crate::topology::Plan;
    use crate::{App, Stream, Table, Topic};

    type Numbers = Table<u32, u64>;

    /// The warnings for a plain lookup in a table, and those for one in its versions.
    fn warnings(table: fn(&Stream<u32, u64>, &Numbers) -> Numbers) -> [String; 2] {
        [false, true].map(|is_versioned| {
            let app = App::new("app");
            let events = app.stream(&Topic::json("events"));
            let mut table = table(&events, &app.table(&Topic::json("rows"))).map(|_, row| *row);
            if is_versioned {
                table = table.versioned(Duration::from_hours(1));
            }
            events.with_table(&table, |_, row| row.copied());
            let topics = ["events", "rows"].map(|name| (name.to_owned(), 2)).into();
            let (graph, tolerance) = (app.take_graph(), Settings::new("app").tolerance);
            let plan = Plan::new("app", &graph, &topics, &Default::default(), tolerance);
            plan.unwrap().warnings.join("\n")
        })
    }

    fn joined(rows: &Numbers) -> Numbers {
        rows.join_on(rows, |_| 0, |row, _| Some(*row))
    }

    #[test]
    fn versions_of_a_step_that_goes_by_arrival_get_a_warning_with_its_remedy() {
        let [plain, versioned] = warnings(|_, rows| {
            let first = joined(rows).named("first");
            first.join(rows, |row, _| *row).in_time_order()
        });
        assert!(
            plain.contains("`table_join` has `in_time_order`"),
            "{plain}"
        );
        assert!(versioned.starts_with("step `first` takes"), "{versioned}");
        assert_eq!(versioned.lines().count(), 1, "{versioned}");

        let [plain, versioned] = warnings(|events, _| events.key_by(|_| 0).count());
        assert!(plain.is_empty() && versioned.ends_with("`sort_by_time` before it"));
    }

    #[test]
    fn a_plain_lookup_gets_one_for_a_join_behind_a_moved_topic() {
        let [plain, _] = warnings(|_, rows| joined(rows));
        assert!(plain.contains("so in a backlog a lookup"), "{plain}");
    }

    #[test]
    fn tables_that_suit_their_lookups_get_none() {
        assert_eq!(warnings(|_, rows| rows.join(rows, |row, _| *row))[0], "");
        assert_eq!(warnings(|_, rows| joined(rows).in_time_order())[1], "");
        assert_eq!(warnings(|events, _| events.count()), ["", ""]);
        let sorted = warnings(|events, _| events.key_by(|_| 0).sort_by_time().count());
        assert_eq!(sorted[1], "");
    }
}
