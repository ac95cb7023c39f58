//! Answers a request by running a command of `highwater`, so that both say the same.

use highwater_client::Reason;
use highwater_commands::embedded::{self, Outcome};
use serde_json::Value;

use crate::answer::Document;
use crate::api::Call;
use crate::error::Error;
use crate::parameters::Parameters;
use crate::routes::{Route, placeholder};

/// The parameters that are true or false.
const FLAGS: &[&str] = &[
    "admin",
    "all",
    "compact",
    "deny",
    "dry_run",
    "force",
    "literal",
    "no_configs",
    "no_password",
    "queue",
];
/// The parameters that select from a list, and that the command does not get.
const PAGING: [&str; 3] = ["search", "offset", "limit"];

/// The parameters that narrow a change. A command without one takes all, so an empty list must not
/// become that.
const NARROWING: &[&str] = &[
    "client_id",
    "host",
    "ip",
    "partitions",
    "topic_id",
    "topics",
];
/// Ends the name of an operand that may be repeated.
const REPEATED: &str = "...";

/// A command line. A parameter that it does not name becomes the option of the same name.
#[derive(Debug)]
pub(crate) struct Command {
    /// Such as `topic describe {topic}`.
    pub(crate) line: &'static str,
    pub(crate) shape: Shape,
}

/// What becomes of the document that it prints.
#[derive(Debug)]
pub(crate) enum Shape {
    Whole,
    /// It is an array with one element, which is the answer.
    One,
    /// It is an array, which `search` filters by this field.
    List(&'static str),
}

impl Command {
    pub(crate) async fn run(&self, call: &Call<'_>) -> Result<Document, Error> {
        let words = self.words(call.route, &call.parameters)?;
        let command = call.api.parser.borrow_mut().parse(&words);
        let command = command.map_err(Error::invalid)?;
        let (client, address) = (call.user.client.clone(), call.user.address.clone());
        let outcome = embedded::run(command, client, address).await;
        let (mut value, notes) = judge(outcome, call.route, call.parameters.flag("dry_run")?)?;
        let mut total = None;
        match (&self.shape, &mut value) {
            (Shape::One, Value::Array(all)) => value = all.pop().unwrap_or_default(),
            (Shape::List(field), Value::Array(all)) => {
                total = Some(select(all, field, &call.parameters)?);
            }
            _ => {}
        }
        let document = Document::new(&value, notes);
        Ok(Document { total, ..document })
    }

    /// No text of the client can become an option: it follows `--name=` or `--`.
    fn words(&self, route: &Route, parameters: &Parameters) -> Result<Vec<String>, Error> {
        let operands = Vec::from_iter(self.line.split(' ').filter_map(placeholder));
        let fixed = self.line.split(' ').filter(|it| placeholder(it).is_none());
        let mut words = Vec::from_iter(fixed.map(str::to_owned));
        for name in route.all_parameters() {
            let option = format!("--{}", name.replace('_', "-"));
            let is_operand = operands
                .iter()
                .any(|it| it.trim_end_matches(REPEATED) == name);
            if FLAGS.contains(&name) {
                words.extend(parameters.flag(name)?.then_some(option));
            } else if !is_operand && !PAGING.contains(&name) {
                let values = parameters.texts(name)?;
                if values.is_empty() && parameters.has(name) && NARROWING.contains(&name) {
                    let problem = format!("`{name}` is empty: name something, or leave it out");
                    return Err(Error::invalid(problem));
                }
                words.extend(values.iter().map(|value| format!("{option}={value}")));
            }
        }
        words.extend((!operands.is_empty()).then(|| "--".to_owned()));
        for name in operands {
            if let Some(name) = name.strip_suffix(REPEATED) {
                words.extend(parameters.texts(name)?);
            } else if let Some(operand) = parameters.text(name)? {
                words.push(operand);
            } else {
                break;
            }
        }
        Ok(words)
    }
}

/// A query that has found something succeeds, and notes what is missing. A change fails if any
/// part of it does.
fn judge(outcome: Outcome, route: &Route, is_dry_run: bool) -> Result<(Value, Vec<String>), Error> {
    let Outcome {
        json,
        mut notes,
        mut failures,
    } = outcome;
    let value = json.map(|json| serde_json::from_str(&json)).transpose();
    let value = value.map_err(|why| Error::new(Reason::UnknownServerError, why.to_string()))?;
    let value: Value = value.unwrap_or_default();
    let is_empty = value.is_null() || value.as_array().is_some_and(Vec::is_empty);
    if failures.is_empty() || route.is_query() && !is_empty {
        notes.extend(failures.iter().map(|failure| failure.message()));
        return Ok((value, notes));
    }
    let is_in_doubt = failures.iter().any(|it| !it.cause().is_definite);
    let error = Error::from(failures.swap_remove(0));
    let error = error.perhaps_done(!is_dry_run && (is_in_doubt || !is_empty));
    Err(if is_empty { error } else { error.after(value) })
}

/// Keeps a page of what matches the search, and returns how many match.
fn select(all: &mut Vec<Value>, field: &str, parameters: &Parameters) -> Result<usize, Error> {
    if let Some(search) = parameters.text("search")?.map(|it| it.to_lowercase()) {
        let matches = |name: &str| name.to_lowercase().contains(&search);
        all.retain(|one| one[field].as_str().is_some_and(matches));
    }
    let total = all.len();
    all.drain(..parameters.count("offset")?.unwrap_or(0).min(total));
    all.truncate(parameters.count("limit")?.unwrap_or(total));
    Ok(total)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes::{Action, Work};

    fn words(method: &str, path: &str, body: &str) -> Vec<String> {
        let route = Route::find(method, path).unwrap();
        let mut parameters = Parameters::read("", body.as_bytes(), route.parameters).unwrap();
        for (name, segment) in route.segments(path) {
            parameters.add_segment(name, segment).unwrap();
        }
        let Action::Work(Work::Run(command)) = &route.action else {
            panic!("{route:?} runs no command");
        };
        command.words(route, &parameters).unwrap()
    }

    #[test]
    fn parameters_become_options() {
        let body = r#"{"topic":"t","partitions":3,"config":{"a":1,"b":"x"},"dry_run":true}"#;
        assert_eq!(
            words("POST", "topics", body).join(" "),
            "topic create --partitions=3 --config=a=1 --config=b=x --dry-run -- t"
        );
    }

    #[test]
    fn a_segment_can_be_an_option_and_an_operand_can_be_repeated() {
        assert_eq!(
            words("POST", "topics/t/restore", "").join(" "),
            "remote restore --no-wait --topic=t"
        );
        assert_eq!(
            words("PATCH", "cluster/config", r#"{"config":{"a":1,"b":"x"}}"#).join(" "),
            "cluster config set -- a=1 b=x"
        );
    }

    #[test]
    fn no_text_of_a_client_becomes_an_option() {
        let body = r#"{"to":"start --to-file=a","topics":["--to-file=b"]}"#;
        let words = words("POST", "groups/--to-file%3Dc%2Fd/seek", body);
        let options = ["--to=start --to-file=a", "--topics=--to-file=b"];
        assert_eq!(words[2..4], options);
        assert_eq!(words[4..], ["--", "--to-file=c/d"]);
    }
}
