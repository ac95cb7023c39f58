//! What users of rpk, kcat, Kafka's scripts, nats and redis-cli type, and what it is here.

use Meaning::{Same, Tip, TopLevel};

/// What to do with a word that the parser does not know.
#[derive(Debug, Clone, Copy)]
pub(super) enum Meaning {
    /// These words mean the same, and take its place.
    Same(&'static str),
    /// It is a command of its own, not one of this family.
    TopLevel,
    /// Nothing means exactly the same; this leads the user on.
    Tip(&'static str),
}

/// Commands, words and meaning; the first match counts. `|` separates alternatives. The empty
/// command is `highwater` itself, and a `*` at the end matches any rest. A word may name the value
/// that must follow it. `NAME` is any word that is not an option.
#[rustfmt::skip]
const WORDS: &[(&str, &str, Meaning)] = &[
    ("*", "--bootstrap-server|--bootstrap-servers|--broker-list|--server", Same("--brokers")),
    ("*", "--json|-J", Same("--format json")),
    ("*", "--output|-o json|-f json", Same("--format")),
    ("*", "--log-level", Same("--log")),
    ("*", "--verbose", Same("--log debug")),
    ("*", "-X|-s|--host|--zookeeper", Tip("to name brokers: --brokers HOST:PORT")),
    ("*", "--command-config", Tip("to keep settings: highwater profile create NAME")),
    ("*", "-q|--quiet", Tip("notes go to stderr, and stdout holds only data")),

    ("", "version|-v", Same("--version")),
    ("", "topics", Tip("for all topics: highwater topic list")),
    ("", "list|ls|--list|-L", Same("topic list")),
    ("", "--create", Same("topic create")),
    ("", "--describe", Same("topic describe")),
    ("", "--delete", Tip("to delete a topic: highwater topic delete TOPIC")),
    ("", "--alter", Tip("to change a topic: highwater topic alter TOPIC -c NAME=VALUE")),
    ("", "-C|sub|subscribe", Same("consume")),
    ("", "-P", Same("produce")),
    ("", "tail", Same("consume -o end")),
    ("", "ping|info|PING|INFO", Same("cluster info")),
    ("", "status|health", Same("cluster health")),
    ("", "-t|--topic", Tip("put consume or produce first: highwater consume TOPIC -o start -e")),
    ("", "-G", Tip("to read in a group: highwater consume TOPIC -g GROUP")),
    ("", "pub|publish|xadd|XADD", Tip("to send a record: echo hello | highwater produce TOPIC")),
    ("", "xread|XREAD|xrange|XRANGE", Tip("to read records: highwater consume TOPIC -e")),
    ("", "stream|keys|KEYS", Tip("records are kept in topics: highwater topic list")),
    ("", "groups|consumer|consumer-groups", Tip("for all groups: highwater group list")),
    ("", "server check", Tip("to check the brokers: highwater cluster health")),
    ("", "container|server|serve|start", Tip("to start a broker: highwater dev")),
    ("", "acl|acls|security", Tip("see: highwater user, grant, revoke and rules")),
    ("", "context", Same("profile")),
    ("", "monitor", Same("top")),

    ("topic", "consume|produce", TopLevel),
    ("topic|group|profile", "ls|--list", Same("list")),
    ("topic|group|profile", "rm|remove|--delete", Same("delete")),
    ("topic|profile", "add|--create", Same("create")),
    ("topic|group", "show|info|--describe", Same("describe")),
    ("topic|group", "alter-config|--alter", Same("alter")),
    ("topic", "trim-prefix", Same("trim")),
    ("topic", "purge", Tip("to delete all records: highwater topic trim TOPIC --before end")),
    ("topic *|consume|produce", "--topic|-t", Same("")),
    ("topic create|topic alter", "--replication-factor", Same("--replicas")),
    ("topic create|topic alter", "--set|--add-config|--topic-config", Same("--config")),
    ("group alter", "--set|--add-config", Same("--config")),
    ("topic alter|group alter", "--delete|--delete-config", Same("--unset")),
    ("topic alter", "--partitions|-p", Tip("for 6: highwater topic add-partitions TOPIC -p 6")),
    ("topic add-partitions", "--num|-n", Tip("for 3 more partitions: -p +3")),
    ("topic describe", "-a|-c|-p|--print-all|--print-configs|--print-partitions", Same("")),
    ("topic delete|topic trim|group delete", "--force|-f|--no-confirm", Same("--yes")),

    ("consume", "--num|--max-messages|-c", Same("--count")),
    ("consume", "--from-beginning|--all", Same("-o start")),
    ("consume", "--partition", Same("--partitions")),
    ("consume|copy", "--filter", Same("--where")),
    ("consume", "--property|-K", Tip(r"to print keys: -f '%k %v\n'")),
    ("consume", "--timeout-ms", Tip("to stop at the end of the topic: -e")),
    ("consume", "NAME|-r|--regex|--include", Tip("consume reads one topic: start one for each")),
    ("produce", "--property", Tip("for lines such as key:value: -K :")),
    ("produce", "--compression-codec", Same("--compression")),
    ("produce", "-l", Same("")),

    // Kafka's script does a dry run by default.
    ("group", "reset-offsets|--reset-offsets", Tip(SEEK)),
    ("group seek", "--to-earliest|--execute", Tip(SEEK)),
    ("group seek", "--to-latest", Tip("to skip all records: --to end")),
    ("group seek", "--to-offset|--to-datetime", Tip("use --to OFFSET or --to @TIME")),
    ("group seek", "--topic", Same("--topics")),
    ("group *", "--group", Same("")),

    ("cluster", "status", Same("health")),
    ("cluster", "metadata|describe", Same("info")),
    ("dev", "--port|-p", Tip("for another port: --listen 127.0.0.1:PORT")),
];

const SEEK: &str = "to set offsets: highwater group seek GROUP --to start";

/// The meaning of `word`, followed by `value`, in a command such as `topic create`.
pub(super) fn find(command: &str, word: &str, value: Option<&str>) -> Option<Meaning> {
    let is_command = |pattern: &str| match pattern.strip_suffix('*') {
        Some(beginning) => command.starts_with(beginning),
        None => command == pattern,
    };
    let is_word = |pattern: &str| match pattern.split_once(' ') {
        Some((first, second)) => word == first && value == Some(second),
        None => word == pattern || (pattern == "NAME" && !word.starts_with('-')),
    };
    WORDS.iter().find_map(|(commands, words, meaning)| {
        let is_match = commands.split('|').any(is_command) && words.split('|').any(is_word);
        is_match.then_some(*meaning)
    })
}
