//! Why partitions do or do not move, for people.

use highwater_diagnosis::Line;
use highwater_terminal::Table;

/// One row for each line.
pub(crate) fn diagnosis_table(lines: &[Line]) -> Table {
    let mut table = Table::new(["TOPIC", "PARTITION", "PROGRESS", "CAUSE", "EXPLANATION"]);
    for line in lines {
        let partition = line.partition;
        table.row([
            &line.topic.as_deref().unwrap_or("-"),
            &partition.map_or("-".to_owned(), |partition| partition.to_string()),
            &line.progress.name(),
            &line.cause,
            &line.explanation,
        ]);
    }
    table
}
