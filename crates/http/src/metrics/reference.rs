//! Keeps the documentation, the dashboard and the alerts in step with the metrics.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;

use highwater_net::metrics::{Catalog, Entry, Metrics};

use super::{MainPage, groups, queues, topics};

const PREAMBLE: &str = "\
# Metrics

A broker serves its metrics in the Prometheus text format on its HTTP listener \
        (`server.http.address`, `127.0.0.1:7412` by default). The listener has these endpoints:

| endpoint | content |
|---|---|
| `/metrics` | All metrics on this page, except for the last four sections. |
| `/metrics/topics` | Series per topic. |
| `/metrics/groups` | The lag of the consumer groups that the broker coordinates, and the queues \
        in the partitions that the broker leads. Both are measured at scrape time. |
| `/metrics/users` | Series per user, if `auth.methods` is set. The first 1,000 users since the \
        broker started get their own series, and all further users are counted as `other`. |
| `/livez` | 200 while the process runs. |
| `/readyz` | 200 while the broker serves clients. 503 while the broker is starting, catching up \
        after its start, stopping, or unable to write anything. The body describes the problem. |
| `/may-stop` | 200 if the cluster can [do without this broker](../run/upgrade.md) now, and 503 \
        otherwise. The body gives the reason. |

```yaml
scrape_configs:
  - job_name: highwater
    static_configs: [{ targets: [\"127.0.0.1:7412\"] }]
  - job_name: highwater-topics          # optional; scrape less often with thousands of topics
    metrics_path: /metrics/topics
    scrape_interval: 1m
    static_configs: [{ targets: [\"127.0.0.1:7412\"] }]
  - job_name: highwater-groups          # optional; scrape every broker
    metrics_path: /metrics/groups
    scrape_interval: 30s
    static_configs: [{ targets: [\"127.0.0.1:7412\"] }]
```

A Grafana dashboard is in [deploy/grafana/highwater.json](../../deploy/grafana/highwater.json), \
        and Prometheus alert rules are in \
        [deploy/prometheus/alerts.yml](../../deploy/prometheus/alerts.yml).

**Labels.** Only the lag and queue metrics have a partition label. A broker may hold 10,000 \
        partitions, so such a label would create 10,000 series per metric. To inspect a single \
        partition, use `highwater topic describe`. The labels on `/metrics` have few values, such \
        as methods, error reasons, listeners, shards and states. The number of topics can also be \
        large, so per-topic metrics have their own endpoint. They are read from numbers that the \
        broker keeps anyway, so recording them costs nothing per topic.

**Consumer lag.** The broker that coordinates a group reports the group's lag per group, topic \
        and partition. If the response would cover more than 10,000 partitions, the per-partition \
        series are omitted. The broker queries the partition leaders during each scrape, so lag \
        costs nothing between scrapes and stays accurate after a leader change. Partitions \
        without a leader and groups without a coordinator are left out.

**Lag in seconds** is the age of the oldest record that the group has not committed yet, \
        according to the record's own timestamp. This measure needs neither the group's current \
        read rate nor any history. If producers have wrong clocks or send old events, the lag is \
        off by the same amount.

**Queues.** The leader of a queue's partition reports the queue, from the queue's state and the \
        timestamp of its oldest record. A scrape contacts no other broker and does not wake an \
        idle partition. If the response would cover more than 2,000 queues, the queues of each \
        group and topic are summed, and the `partition` label is empty.

**Histograms and gauges.** Histograms of durations have buckets from 10 us to 10 s. Recording a \
        value takes a few atomic operations and no lock. Gauges such as sizes, queue lengths and \
        health are read at scrape time.

This page is generated from the code. To update it, run `HIGHWATER_UPDATE_DOCS=1 cargo test -p \
        highwater-http --lib metrics::reference`.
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
    highwater_testscript::pages::assert_page("docs/reference/metrics.md", &markdown());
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
