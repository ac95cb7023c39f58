use clap::FromArgMatches;

use super::*;

fn words(line: &str) -> Vec<OsString> {
    ["highwater"]
        .into_iter()
        .chain(line.split(' '))
        .map(OsString::from)
        .collect()
}

/// What the line asks for, or the error.
fn read(line: &str) -> Result<String, String> {
    let matches = parse(&Arguments::command(), words(line)).map_err(|error| error.to_string())?;
    Ok(format!(
        "{:?}",
        Arguments::from_arg_matches(&matches).unwrap()
    ))
}

const SAME: &[(&str, &str)] = &[
    ("topic consume t --num 1", "consume t -n 1"),
    ("topic produce t -k a", "produce t -k a"),
    ("topic trim-prefix t -o 1", "topic trim t --before 1"),
    ("topic alter-config t --set a=1", "topic alter t -c a=1"),
    ("topic describe t -a -p", "topic describe t"),
    ("cluster metadata", "cluster info"),
    ("-b h:1 -L", "--brokers h:1 topic list"),
    ("-C -b h:1 -t t -o beginning -e", "consume t -b h:1 -e"),
    ("-P -t t -K: -Z", "produce t -K : --empty-as-null"),
    ("consume t -c1 -J", "consume t -n 1 --format json"),
    ("consume t -o latest -f %s", "consume t -o end -f %v"),
    (
        "topic create --topic t --if-not-exists",
        "topic create t --if-not-exists",
    ),
    (
        "--create --topic=t --replication-factor 1",
        "topic create t -r 1",
    ),
    ("--bootstrap-server h:1 --list", "topic list -b h:1"),
    ("consume --topic t --from-beginning", "consume t"),
    ("consume t --max-messages 1", "consume t -n 1"),
    ("group --describe --group g", "group describe g"),
    ("group reset g --to earliest", "group seek g --to start"),
    ("produce t --acks all", "produce t"),
    ("produce t --acks -1", "produce t"),
    ("produce t --acks 1", "produce t --acks leader"),
    ("sub t", "consume t"),
    ("context ls", "profile list"),
    ("ping", "cluster info"),
    ("info", "cluster info"),
    ("status", "cluster health"),
    ("tail t", "consume t -o end"),
    ("list --json", "topic list --format json"),
    ("topic ls -o json", "topic list --format json"),
    ("topic list -f json", "topic list --format json"),
    (
        "topic show t --output=json",
        "topic describe t --format json",
    ),
    ("topic rm t --force", "topic delete t --yes"),
    ("topic delete t -f", "topic delete t --yes"),
    ("top --log-level warn", "top --log warn"),
    ("--profile ls topic ls ls", "--profile ls topic list ls"),
    (
        "--profile topic topic consume topic",
        "--profile topic consume topic",
    ),
];

const TIPS: &[(&str, &str)] = &[
    ("topic add-partitions t --num 3", "-p +3"),
    ("-X brokers=h:1 topic list", "--brokers HOST:PORT"),
    ("container start", "highwater dev"),
    (
        "-b h:1 -t t -C -o beginning -e",
        "highwater consume TOPIC -o start -e",
    ),
    ("consume t -q", "stderr"),
    (
        "topic alter t --partitions 6",
        "highwater topic add-partitions TOPIC -p 6",
    ),
    ("consume t --property print.key=true", "-f '%k %v"),
    (
        "group seek g --to-earliest",
        "highwater group seek GROUP --to start",
    ),
    (
        "group reset-offsets g",
        "highwater group seek GROUP --to start",
    ),
    ("pub t hello", "highwater produce TOPIC"),
    ("stream ls", "highwater topic list"),
    ("server check", "highwater cluster health"),
    ("topics", "highwater topic list"),
    ("consume a b", "one topic"),
    ("consume a.* -r", "one topic"),
    ("consume t -o json", "--format json"),
    ("consume t --format %v", "-f '%v'"),
    ("consume t -o -1h", "write @-1h"),
    ("consume t -o 2026-12-18", "write @2026-12-18"),
    ("dev --port 1", "--listen"),
    ("topik list", "'topic'"),
    ("topic create t --partitons 3", "'--partitions'"),
    ("version", env!("CARGO_PKG_VERSION")),
    ("-v", env!("CARGO_PKG_VERSION")),
];

#[test]
fn first_commands_from_other_tools_do_what_they_mean() {
    for (theirs, ours) in SAME {
        assert_eq!(read(theirs), Ok(read(ours).unwrap()), "{theirs}");
    }
}

#[test]
fn other_first_commands_get_a_tip_that_leads_there() {
    for (theirs, tip) in TIPS {
        let error = read(theirs).unwrap_err();
        assert!(error.contains(tip), "{theirs}: {error}");
        if let Some(command) = tip.strip_prefix("highwater ") {
            read(command).unwrap();
        }
    }
    let note = host_after_help(&Arguments::command(), &words("-h db -p 7410 ping"));
    assert!(note.unwrap().contains("--brokers db:7410"));
}

#[test]
fn unknown_words_get_no_tip_that_leads_elsewhere() {
    for line in [
        "topic create t --unheard-of",
        "topic delete t -rx",
        "topic delete t --force=false",
        "topic delete t --topic=--yes",
        "consume -- t --num",
        "topic list --forget",
        "group deselect",
    ] {
        let error = read(line).unwrap_err();
        assert!(!error.contains("tip:"), "{line}: {error}");
    }
}
