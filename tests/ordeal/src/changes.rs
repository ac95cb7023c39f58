//! What administrators do meanwhile.

use std::time::Instant;

use anyhow::{Result, ensure};

use super::naming::Named;
use super::operator::Operator;
use super::stage::{PATIENCE, Stage, Suffered};

/// Records of a topic that comes and goes.
const LINES: usize = 200;

pub(super) fn leaders_moved(stage: &mut Stage) -> Result<Suffered> {
    let back_since = Instant::now();
    let mut moved = Vec::new();
    let topic = stage.load.era.topic();
    for place in stage.load.places.clone() {
        let to = stage.holders(&topic, place)?[0].to_string();
        let partition = place.partition.to_string();
        let transfer = [
            "cluster",
            "transfer-leader",
            &topic,
            &partition,
            "--to",
            &to,
        ];
        stage.operator.insist(&transfer, PATIENCE)?;
        moved.push(to);
    }
    Ok(Suffered {
        what: format!("to brokers {}", moved.join(", ")),
        named: Named::Nothing,
        back_since,
    })
}

pub(super) fn topics_changed(stage: &mut Stage) -> Result<Suffered> {
    const TOPICS: usize = 5;
    let back_since = Instant::now();
    // The names come again, and mean other topics then.
    for _ in 0..2 {
        let topics = (0..TOPICS).map(|number| PassingTopic::create(stage, &format!("t-{number}")));
        for topic in topics.collect::<Result<Vec<_>>>()? {
            topic.end(&stage.operator)?;
        }
    }
    Ok(Suffered {
        what: format!("{TOPICS} topics, twice"),
        named: Named::Nothing,
        back_since,
    })
}

/// A topic that is made before a fault and deleted after it, when its records were found in it.
pub(super) struct PassingTopic {
    name: String,
}

impl PassingTopic {
    pub(super) fn create(stage: &Stage, name: &str) -> Result<Self> {
        let operator = &stage.operator;
        let create = ["topic", "create", name, "-p", "2", "-r", "3"];
        operator.ask(&create)?;
        let lines = stage.folder().join("lines");
        let text: String = (0..LINES).map(|line| format!("{line}\n")).collect();
        std::fs::write(&lines, text)?;
        let produced = operator.run(&["produce", name, &lines.to_string_lossy()])?;
        ensure!(produced.is_success, "produce: {}", produced.stderr);
        Ok(Self {
            name: name.to_owned(),
        })
    }

    pub(super) fn end(self, operator: &Operator) -> Result<()> {
        let consumed = operator.run(&["consume", &self.name, "-e", "-f", "%v\n"])?;
        ensure!(consumed.is_success, "consume: {}", consumed.stderr);
        let mut lines: Vec<_> = consumed.stdout.lines().map(str::to_owned).collect();
        lines.sort_by_key(|line| line.parse::<usize>().ok());
        let is_whole = lines
            .iter()
            .zip(0..LINES)
            .all(|(line, at)| *line == at.to_string());
        ensure!(
            is_whole && lines.len() == LINES,
            "topic {} holds {lines:?}",
            self.name
        );
        operator.ask(&["topic", "delete", &self.name, "--yes"])?;
        Ok(())
    }
}
