//! Every path of the API. `openapi.json` describes them, and a test compares the two.

use crate::commands::{Command, Shape};
use crate::error::Error;

/// A method at a path below `/api/v1/`.
#[derive(Debug)]
pub(crate) struct Route {
    /// Such as `GET topics/{topic}`.
    pub(crate) request: &'static str,
    /// What the query or the body may name.
    pub(crate) parameters: &'static [&'static str],
    pub(crate) action: Action,
    /// Whether it is a change that the broker's own rules decide on, as over the other protocols.
    works_without_controller: bool,
}

/// What a request does.
#[derive(Debug)]
pub(crate) enum Action {
    DescribeLogins,
    OpenSession,
    CloseSession,
    Work(Work),
}

/// What a request does with the cluster.
#[derive(Debug)]
pub(crate) enum Work {
    Produce,
    Read,
    Tail,
    Keys,
    Histogram,
    Readers,
    Run(Command),
    /// A command that reads topics, with a consumer's memory.
    Scan(Command),
}

const PAGES: &[&str] = &["search", "offset", "limit"];
const NONE: &[&str] = &[];
const RULE: &[&str] = &[
    "principal",
    "operation",
    "resource",
    "name",
    "deny",
    "host",
    "literal",
    "dry_run",
];

const fn route(request: &'static str, parameters: &'static [&str], action: Action) -> Route {
    Route {
        request,
        parameters,
        action,
        works_without_controller: false,
    }
}

/// The array that a command prints, searched by `field`.
const fn list(line: &'static str, field: &'static str) -> Action {
    let shape = Shape::List(field);
    Action::Work(Work::Run(Command { line, shape }))
}

/// The only element of the array that a command prints.
const fn one(line: &'static str) -> Action {
    let shape = Shape::One;
    Action::Work(Work::Run(Command { line, shape }))
}

/// What a command prints.
const fn run(line: &'static str) -> Action {
    let shape = Shape::Whole;
    Action::Work(Work::Run(Command { line, shape }))
}

/// What a command prints that reads topics.
const fn scan(line: &'static str, shape: Shape) -> Action {
    Action::Work(Work::Scan(Command { line, shape }))
}

#[rustfmt::skip]
pub(crate) const ROUTES: &[Route] = &[
    route("GET session", NONE, Action::DescribeLogins),
    route("POST session", NONE, Action::OpenSession),
    route("DELETE session", NONE, Action::CloseSession),
    route("GET whoami", NONE, run("whoami")),

    route("POST topics/{topic}/records",
        &["format", "objects", "key", "key_field", "keep_partitions", "schema", "key_schema",
            "message", "key_message"],
        Action::Work(Work::Produce)).without_controller(),
    route("GET topics/{topic}/records",
        &["from", "until", "cursor", "partitions", "limit", "backward", "where", "key", "header",
            "contains", "field", "decode"], Action::Work(Work::Read)),
    route("GET topics/{topic}/tail",
        &["from", "cursor", "partitions", "where", "key", "header", "contains", "field", "decode"],
        Action::Work(Work::Tail)),
    route("GET topics/{topic}/keys", &["partitions", "decode"], Action::Work(Work::Keys)),
    route("GET topics/{topic}/histogram",
        &["from", "to", "partitions"], Action::Work(Work::Histogram)),
    route("GET topics/{topic}/readers", NONE, Action::Work(Work::Readers)),

    route("GET topics", PAGES, list("topic list", "topic")),
    route("POST topics",
        &["topic", "partitions", "replicas", "compact", "config", "dry_run"],
        one("topic create {topic}")),
    route("GET topics/{topic}", NONE, one("topic describe {topic}")),
    route("PATCH topics/{topic}",
        &["config", "unset", "replicas", "dry_run"], run("topic alter {topic}")),
    route("DELETE topics/{topic}", &["topic_id", "dry_run"], one("topic delete {topic}")),
    route("GET topics/{topic}/explain", NONE, run("topic explain {topic}")),
    route("POST topics/{topic}/partitions",
        &["partitions", "force", "dry_run"], one("topic add-partitions {topic}")),
    route("POST topics/{topic}/trim",
        &["before", "partitions", "dry_run"], run("topic trim {topic}")),
    route("POST topics/{topic}/restore",
        &["point", "as", "dry_run"], run("remote restore --no-wait")),

    route("GET groups", PAGES, list("group list", "group")),
    route("GET groups/{group}", &["no_configs"], one("group describe {group}")),
    route("PATCH groups/{group}", &["config", "unset", "dry_run"], run("group alter {group}")),
    route("DELETE groups/{group}", &["dry_run"], one("group delete {group}")),
    route("GET groups/{group}/configs", NONE, run("group configs {group}")),
    route("GET groups/{group}/explain", &["commit_within"], run("group explain {group}")),
    route("POST groups/{group}/seek",
        &["to", "topics", "partitions", "queue", "dry_run"],
        run("group seek {group}")).without_controller(),
    route("DELETE groups/{group}/topics/{topic}",
        &["partitions", "dry_run"], run("group offset-delete {group} {topic}")),

    route("GET cluster", NONE, run("cluster info")),
    route("GET cluster/health", NONE, run("cluster health")),
    route("GET cluster/brokers", NONE, run("cluster brokers")),
    route("GET cluster/config", &["all"], run("cluster config get")),
    route("PATCH cluster/config", &["config"], run("cluster config set {config...}")),
    route("DELETE cluster/config/{key}", NONE, run("cluster config unset {key}")),
    route("GET cluster/slowlog", &["last", "count"], run("cluster slowlog")),
    route("GET cluster/clients", PAGES, list("cluster clients", "client_id")),
    route("GET cluster/moves", PAGES, list("cluster moves", "topic")),
    route("PUT cluster/moves/{topic}/{partition}",
        &["to", "dry_run"], run("cluster move {topic} {partition}")),
    route("DELETE cluster/moves/{topic}/{partition}",
        NONE, run("cluster cancel {topic} {partition}")),
    route("GET remote", NONE, run("remote status")),

    route("GET transactions",
        &["all", "search", "offset", "limit"], list("transaction list", "owner")),
    route("GET transactions/{owner}", NONE, run("transaction describe {owner}")),
    route("POST transactions/{owner}/abort",
        NONE, run("transaction abort {owner}")).without_controller(),

    route("GET apps", PAGES, scan("app list", Shape::List("app"))),
    route("GET apps/{app}", NONE, scan("app describe {app}", Shape::Whole)),
    route("GET apps/{app}/late", NONE, scan("app late {app}", Shape::Whole)),
    route("GET apps/{app}/dead", NONE, scan("app dead {app}", Shape::Whole)),

    route("GET schemas", &["all", "search", "offset", "limit"], list("schema list", "subject")),
    route("GET schemas/{subject}", NONE, run("schema show {subject}")),
    route("GET schemas/{subject}/diff", &["from", "to"], run("schema diff {subject}")),

    route("GET users", PAGES, list("user list", "name")),
    route("POST users", &["user", "admin", "no_password"], run("user create {user}")),
    route("DELETE users/{user}", NONE, run("user delete --yes {user}")),
    route("POST users/{user}/password", NONE, run("user passwd {user}")),
    route("POST users/{user}/rotate", &["grace"], run("user rotate {user}")),
    route("POST users/{user}/block", NONE, run("user block {user}")),
    route("POST users/{user}/unblock", NONE, run("user unblock {user}")),
    route("POST users/{user}/promote", NONE, run("user promote {user}")),
    route("POST users/{user}/demote", NONE, run("user demote {user}")),

    route("GET rules",
        &["principal", "search", "offset", "limit"], list("rules list {principal}", "principal")),
    route("POST rules", RULE, run("grant {principal} {operation} {resource} {name}")),
    route("DELETE rules", RULE, run("revoke {principal} {operation} {resource} {name}")),
    route("GET rules/explain",
        &["principal", "operation", "resource", "name", "from"],
        run("explain {principal} {operation} {resource} {name}")),
    route("GET quotas", &["user"], run("quota list {user}")),
    route("PATCH quotas",
        &["user", "client_id", "ip", "produce", "consume", "requests", "mutations", "connections",
            "connection_rate"], run("quota set {user}")),
    route("DELETE quotas", &["user", "client_id", "ip"], run("quota delete {user}")),
];

impl Route {
    /// The route of a request. `path` is still percent-encoded: a name may hold a slash.
    pub(crate) fn find(method: &str, path: &str) -> Result<&'static Self, Error> {
        let there = Vec::from_iter(ROUTES.iter().filter(|route| route.is_at(path)));
        let methods = there.iter().map(|route| route.parts().0);
        match there.iter().find(|route| route.parts().0 == method) {
            Some(route) => Ok(route),
            None if there.is_empty() => Err(Error::no_such_path()),
            None => Err(Error::no_such_method(&Vec::from_iter(methods).join(", "))),
        }
    }

    /// The names in its path, each with its segment of `path`.
    pub(crate) fn segments<'a>(&self, path: &'a str) -> Vec<(&'static str, &'a str)> {
        let both = self.parts().1.split('/').zip(path.split('/'));
        Vec::from_iter(both.filter_map(|(own, given)| Some((placeholder(own)?, given))))
    }

    /// The names in its path, and then those that the query or the body may have.
    pub(crate) fn all_parameters(&self) -> impl Iterator<Item = &'static str> {
        let in_path = self.parts().1.split('/').filter_map(placeholder);
        in_path.chain(self.parameters.iter().copied())
    }

    /// Whether the request creates, changes or deletes a user.
    pub(crate) fn changes_users(&self) -> bool {
        !self.is_query() && self.parts().1.split('/').next() == Some("users")
    }

    /// Whether it is a `GET`, which changes nothing.
    pub(crate) fn is_query(&self) -> bool {
        self.parts().0 == "GET"
    }

    /// Whether the cluster's newest policy decides on it.
    pub(crate) fn is_administration(&self) -> bool {
        !self.is_query() && !self.works_without_controller
    }

    const fn without_controller(mut self) -> Self {
        self.works_without_controller = true;
        self
    }

    fn is_at(&self, path: &str) -> bool {
        let (own, given) = (self.parts().1.split('/'), path.split('/'));
        let fits = |(own, given): (&str, &str)| match placeholder(own) {
            Some(_) => !given.is_empty(),
            None => own == given,
        };
        own.clone().zip(given.clone()).all(fits) && own.count() == given.count()
    }

    fn parts(&self) -> (&'static str, &'static str) {
        self.request.split_once(' ').unwrap_or_default()
    }
}

/// The name in `{name}`.
pub(crate) fn placeholder(word: &str) -> Option<&str> {
    word.strip_prefix('{')?.strip_suffix('}')
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use serde_json::Value;

    use super::*;

    #[test]
    fn all_administration_is_work_that_confirms_its_login() {
        for route in ROUTES.iter().filter(|route| route.is_administration()) {
            if let Action::Work(work) = &route.action {
                assert!(matches!(work, Work::Run(_)), "{route:?}");
            }
        }
    }

    #[test]
    fn the_openapi_file_has_these_routes_and_parameters() {
        let file: Value = serde_json::from_str(include_str!("../openapi.json")).unwrap();
        let mut described = BTreeMap::new();
        for (path, methods) in file["paths"].as_object().unwrap() {
            for (method, operation) in methods.as_object().unwrap() {
                let listed = operation["parameters"].as_array().into_iter().flatten();
                let listed = listed.map(|it| match it["$ref"].as_str() {
                    Some(place) => file.pointer(&place[1..]).unwrap(),
                    None => it,
                });
                let of_query = listed.filter(|it| it["in"] == "query");
                let of_query = of_query.map(|it| it["name"].as_str().unwrap());
                let body = &operation["requestBody"]["content"]["application/json"]["schema"];
                let of_body = body["properties"].as_object().into_iter().flatten();
                let names = BTreeSet::from_iter(of_query.chain(of_body.map(|it| it.0.as_str())));
                described.insert(format!("{} {}", method.to_uppercase(), &path[1..]), names);
            }
        }
        for route in ROUTES {
            let names = BTreeSet::from_iter(route.parameters.iter().copied());
            assert_eq!(described.remove(route.request), Some(names), "{route:?}");
        }
        assert!(described.is_empty(), "{described:?}");
    }
}
