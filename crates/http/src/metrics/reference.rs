//! Keeps the documentation, the dashboard and the alerts in step with the metrics.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;

use highwater_net::metrics::{Catalog, Entry, Metrics};

use super::{MainPage, groups, queues, topics};

const PREAMBLE: &str = "\
# Metrics

A broker shows its metrics on its HTTP listener (`server.http.address`, `127.0.0.1:7412` by \
        default), in Prometheus' text format:

| page | what is there |
|---|---|
| `/metrics` | everything below but the last four sections |
| `/metrics/topics` | series per topic |
| `/metrics/groups` | the lag of the consumer groups that the broker coordinates, and the queues \
        in the partitions that it leads, as of the moment in which the page is asked for |
| `/metrics/users` | series per user, with `auth.methods`: the first 1,000 users since the \
        broker started, and all further ones as `other` |
| `/livez` | 200 while the process runs |
| `/readyz` | 200 while the broker serves clients, 503 while it starts, catches up after its \
        start, stops, or can write nothing; the body says what is wrong |
| `/may-stop` | 200 if the cluster can [do without this broker](../run/upgrade.md) now, 503 if \
        not; the body says why |

```yaml
scrape_configs:
  - job_name: highwater
    static_configs: [{ targets: [\"127.0.0.1:7412\"] }]
  - job_name: highwater-topics          # if wanted; less often where there are thousands of topics
    metrics_path: /metrics/topics
    scrape_interval: 1m
    static_configs: [{ targets: [\"127.0.0.1:7412\"] }]
  - job_name: highwater-groups          # if wanted, of all brokers
    metrics_path: /metrics/groups
    scrape_interval: 30s
    static_configs: [{ targets: [\"127.0.0.1:7412\"] }]
```

A dashboard for Grafana is in \
        [deploy/grafana/highwater.json](../../deploy/grafana/highwater.json), alert \
        rules for Prometheus are in
[deploy/prometheus/alerts.yml](../../deploy/prometheus/alerts.yml).

**No metric has a label for the partition**, but for those of the lag and of queues. A broker may \
        hold 10,000 of them, which would make as many series for each metric;
`highwater topic describe` shows a single one. The number of topics is not bounded either: what is \
        told per topic is on a page of
its own, read from numbers that the broker has anyhow, so that recording costs nothing per topic. \
        Labels of the main page are
methods, reasons of errors, listeners, shards and states, all few.

The lag of a group is shown by the broker that coordinates it, per group, topic and partition; \
        with more than 10,000 partitions on the page, not
per partition. The leaders of the partitions are asked while the page is made, so that it costs \
        nothing when nobody asks, and the numbers are as right
after a change of leaders as before; a partition without a leader is left out, and so is a group \
        without a coordinator. The lag in seconds is the
age of the oldest record that is not committed yet, by the record's own timestamp: it shows how \
        far behind a group is before it has read
anything at the present rate, and needs no history. Producers whose clocks are wrong, or that send \
        old events, make it wrong in the same way.

A queue is shown by the leader of its partition, from its state and the timestamp of its oldest \
        record. No other broker is asked, and an idle partition
stays idle. With more than 2,000 queues on the page, those of a group in a topic are added up, and \
        `partition` is empty.

Histograms have buckets from 10 us to 10 s. Recording takes a few atomic operations and no lock. \
        What is a level (sizes, queues,
health) is read when the page is asked for.

This page is made from the code: `HIGHWATER_UPDATE_DOCS=1 cargo test -p highwater-http --lib \
        metrics::reference` writes it.
";

/// Every metric that a broker shows.
fn entries() -> Vec<Entry> {
    let mut counted = Catalog::default();
    let metrics = Metrics::new(&mut counted, &[]);
    let main = MainPage::new(counted);
    let topics = topics::catalog();
    let groups = groups::catalog();
    let queues = queues::catalog();
    let all = main.catalog.entries().iter().chain(topics.entries());
    all.chain(groups.entries())
        .chain(queues.entries())
        .chain(metrics.users.catalog.entries())
        .cloned()
        .collect()
}

fn markdown() -> String {
    let mut text = PREAMBLE.to_owned();
    let mut section = "";
    for entry in entries() {
        if entry.section != section {
            section = entry.section;
            let page = match section {
                "Topics" => " (`/metrics/topics`)",
                "Lag of consumer groups" | "Queues of share groups" => " (`/metrics/groups`)",
                "Users" => " (`/metrics/users`)",
                _ => "",
            };
            write!(
                text,
                "\n## {section}{page}\n\n| name | kind | labels | meaning |\n|---|---|---|---|\n"
            )
            .unwrap();
        }
        let labels: Vec<_> = entry
            .labels
            .iter()
            .map(|label| format!("`{label}`"))
            .collect();
        writeln!(
            text,
            "| `{}` | {} | {} | {} |",
            entry.name,
            entry.kind.name(),
            labels.join(", "),
            entry.help
        )
        .unwrap();
    }
    text
}

fn path(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(name)
}

/// Words in `text` that begin as our metrics do, without what Prometheus adds to histograms.
fn named(text: &str) -> BTreeSet<String> {
    let words = text.split(|letter: char| !(letter.is_ascii_alphanumeric() || letter == '_'));
    words
        .filter(|word| word.starts_with("highwater_"))
        .map(|word| {
            ["_bucket", "_sum", "_count"]
                .iter()
                .find_map(|suffix| word.strip_suffix(suffix))
                .unwrap_or(word)
                .to_owned()
        })
        .collect()
}

#[test]
fn the_documentation_lists_every_metric() {
    let path = path("docs/reference/metrics.md");
    let expected = markdown();
    if std::env::var_os("HIGHWATER_UPDATE_DOCS").is_some() {
        std::fs::write(&path, &expected).unwrap();
    }
    let written = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        written == expected,
        "docs/reference/metrics.md is stale: run this test with HIGHWATER_UPDATE_DOCS=1"
    );
}

#[test]
fn dashboard_and_alerts_name_metrics_that_exist() {
    let known: BTreeSet<String> = entries()
        .iter()
        .map(|entry| entry.name.to_owned())
        .collect();
    for file in [
        "deploy/grafana/highwater.json",
        "deploy/prometheus/alerts.yml",
    ] {
        let text = std::fs::read_to_string(path(file)).unwrap();
        let named = named(&text);
        assert!(named.len() >= 10, "{file} names {named:?}");
        let unknown: Vec<_> = named.difference(&known).collect();
        assert!(unknown.is_empty(), "{file} names {unknown:?}");
    }
}

#[test]
fn names_follow_the_conventions_of_prometheus() {
    for Entry {
        name, kind, help, ..
    } in entries()
    {
        assert!(name.starts_with("highwater_"), "{name}");
        let is_total = name.ends_with("_total");
        assert_eq!(is_total, kind.name() == "counter", "{name}");
        assert!(!help.is_empty() && !help.ends_with('.'), "{name}: {help}");
        for unit in ["ms", "us", "kb", "mb", "millis", "milliseconds"] {
            assert!(
                name.split('_').all(|word| word != unit),
                "{name}: seconds and bytes only"
            );
        }
    }
}
