//! `highwater schema`: the schema registry.

mod config;
mod copy;
mod displacement;
mod file;
mod own;
mod plan;
mod remote;
mod show;

use std::collections::BTreeMap;

use clap::Subcommand;
use highwater_client::schemas::{Format, Registration, SchemaId, Schemas, Version};
use highwater_client::{Error, Reason};
use highwater_formats::schemas::subject_and_version;
use highwater_terminal::{Table, near_names};
use serde::Serialize;
use serde_json::json;

use self::file::SchemaFile;
use crate::confirm::Consent;
use crate::context::{CommandContext, known_topics};
use crate::exit_status::ExitStatus;
use crate::explain::explain;
use crate::failure::Failure;

/// The commands about schemas.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the subjects with their latest versions
    #[command(after_help = "\
Examples:
  highwater schema list")]
    List {
        /// Also list subjects whose versions are all soft-deleted
        #[arg(short, long)]
        all: bool,
    },
    /// Show a version of a subject, or look up a schema by id
    Show(show::Options),
    /// Register a schema under a subject, unless it is already registered there
    #[command(after_help = "\
Examples:
  # Register the schema for the values of the topic orders
  highwater schema add orders-value order.avsc
  # Register a schema that imports money.proto from the subject money
  highwater schema add payments-value payment.proto -r money.proto=money")]
    Add {
        /// Name of the subject, usually TOPIC-value or TOPIC-key
        subject: String,
        #[command(flatten)]
        file: SchemaFile,
        /// Ignore insignificant ordering, such as the order of properties
        #[arg(long)]
        normalize: bool,
    },
    /// Check whether a schema is compatible with a subject or one of its versions; the exit status
    /// is 3 if it is not
    #[command(after_help = "\
Examples:
  highwater schema check orders-value order.avsc")]
    Check {
        /// Name of the subject, optionally with the version to check against
        #[arg(value_name = "SUBJECT[:VERSION]")]
        subject: String,
        #[command(flatten)]
        file: SchemaFile,
    },
    /// Show how two versions of a subject differ
    Diff(show::DiffOptions),
    /// Soft-delete a version or a whole subject; records that use them stay readable
    #[command(after_help = "\
Examples:
  # Soft-delete version 1, then remove it permanently
  highwater schema delete orders-value:1
  highwater schema delete orders-value:1 --permanent")]
    Delete {
        /// The subject and version. Without a version, all versions are deleted, and with
        /// --permanent also the subject's settings
        #[arg(value_name = "SUBJECT[:VERSION]")]
        subject: String,
        /// Permanently remove soft-deleted versions; records that use them can never be decoded
        /// again
        #[arg(long)]
        permanent: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Show or change the compatibility level and the mode
    Config(config::Options),
    /// Copy all schemas from another registry, with their ids
    Import(copy::ImportOptions),
    /// Copy all schemas to another registry, with their ids
    Export(copy::ExportOptions),
}

/// A subject, as JSON.
#[derive(Debug, Serialize)]
struct Listed {
    subject: String,
    format: Format,
    versions: usize,
    latest_version: u32,
    latest_id: u32,
    is_deleted: bool,
}

/// Runs a command about schemas.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::List { all } => list(all, context).await,
        Command::Show(options) => show::show(options, context).await,
        Command::Add {
            subject,
            file,
            normalize,
        } => add(&subject, &file, normalize, context).await,
        Command::Check { subject, file } => check(&subject, &file, context).await,
        Command::Diff(options) => show::diff(options, context).await,
        Command::Delete {
            subject,
            permanent,
            consent,
        } => delete(&subject, permanent, &consent, context).await,
        Command::Config(options) => config::run(options, context).await,
        Command::Import(options) => copy::import(options, context).await,
        Command::Export(options) => copy::export(options, context).await,
    }
}

async fn list(all: bool, context: &CommandContext) -> Result<(), Failure> {
    const WHAT: &str = "cannot list the subjects";
    let schemas = context.connect(WHAT).await?.schemas().include_deleted(all);
    let versions = schemas.versions(None).await;
    let mut subjects = BTreeMap::<_, Vec<Version>>::new();
    for version in versions.map_err(|error| explain(WHAT, &error))? {
        subjects
            .entry(version.subject.clone())
            .or_default()
            .push(version);
    }
    let listed = subjects.into_iter().filter_map(|(subject, versions)| {
        let latest = versions
            .iter()
            .max_by_key(|it| (!it.is_deleted, it.version))?;
        Some(Listed {
            subject,
            format: latest.format,
            versions: versions.iter().filter(|it| !it.is_deleted).count(),
            latest_version: latest.version,
            latest_id: latest.id,
            is_deleted: latest.is_deleted,
        })
    });
    let listed = Vec::from_iter(listed);
    let mut table = Table::new(["SUBJECT", "FORMAT", "VERSIONS", "LATEST", "ID"]);
    for it in &listed {
        let latest = if it.is_deleted {
            "deleted"
        } else {
            &it.latest_version.to_string()
        };
        table.row([
            &it.subject,
            &it.format,
            &it.versions,
            &latest,
            &it.latest_id,
        ]);
    }
    let text = || {
        if listed.is_empty() {
            context.note("no subjects; to add one: highwater schema add TOPIC-value FILE");
            return String::new();
        }
        table.to_string()
    };
    context.answer(text, || &listed)
}

async fn add(
    subject: &str,
    file: &SchemaFile,
    normalize: bool,
    context: &CommandContext,
) -> Result<(), Failure> {
    let (what, definition) = (format!("cannot add to subject {subject:?}"), file.read()?);
    if let (subject, Some(_)) = subject_and_version(subject) {
        let why = "the registry numbers the versions";
        return Err(Failure::misuse(what, why).remedy(format!("name only the subject: {subject}")));
    }
    let client = context.connect(&what).await?;
    if known_topics(&client.admin())
        .await
        .iter()
        .any(|topic| topic == subject)
    {
        context.note(&format!(
            "the values of the topic {subject} use the subject {subject}-value"
        ));
    }
    let schemas = client.schemas();
    let options = Registration {
        normalize,
        ..Registration::default()
    };
    let added = schemas.register_with(subject, &definition, options).await;
    let added = added.map_err(|error| match error.reason() {
        Reason::IncompatibleSchema => explain(&what, &error)
            .remedy("change the schema, or the level: highwater schema config SUBJECT --help"),
        Reason::InvalidSchema => explain(&what, &error).remedy(file::how_it_was_read(&definition)),
        _ => explain(&what, &error),
    });
    let added = added?.version;
    if added.format == Format::Json {
        match schemas.unenforced(SchemaId::Number(added.id)).await {
            Ok(remarks) => remarks.iter().for_each(|remark| context.note(remark)),
            Err(error) => context.note(&format!(
                "cannot tell whether all of the schema is enforced: {error}"
            )),
        }
    }
    let mut table = Table::new(["SUBJECT", "VERSION", "ID", "FORMAT"]);
    table.row([&added.subject, &added.version, &added.id, &added.format]);
    context.answer(|| table.to_string(), || &added)
}

async fn check(named: &str, file: &SchemaFile, context: &CommandContext) -> Result<(), Failure> {
    let ((subject, version), definition) = (subject_and_version(named), file.read()?);
    let what = format!("cannot check against subject {subject:?}");
    let schemas = context.connect(&what).await?.schemas();
    let problems = schemas.check(subject, &definition, version).await;
    let problems = problems.map_err(|error| match error.reason() {
        Reason::InvalidSchema => explain(&what, &error).remedy(file::how_it_was_read(&definition)),
        _ => explain(&what, &error),
    })?;
    if !problems.is_empty() {
        context.end_with(ExitStatus::Different);
    } else if schemas.versions(Some(subject)).await.is_err() {
        context.note(&format!(
            "subject {subject:?} has no version to compare with"
        ));
    }
    let text = || match problems.is_empty() {
        true => "compatible\n".to_owned(),
        false => format!("incompatible:\n  {}\n", problems.join("\n  ")),
    };
    context.answer(
        text,
        || json!({"is_compatible": problems.is_empty(), "problems": problems}),
    )
}

async fn delete(
    named: &str,
    is_permanent: bool,
    consent: &Consent,
    context: &CommandContext,
) -> Result<(), Failure> {
    let (subject, version) = subject_and_version(named);
    let what = format!("cannot delete {named:?}");
    let schemas = context.connect(&what).await?.schemas();
    let deleted = if is_permanent {
        let deed = format!("remove {named:?}, so that records which use it cannot be decoded");
        consent.ask_of_cluster(context, &what, &deed)?;
        schemas.delete_permanently(subject, version).await
    } else {
        schemas.delete(subject, version).await
    };
    let versions = match deleted {
        Ok(versions) => versions,
        Err(error) => return Err(explain_subject(&schemas, &what, subject, &error).await),
    };
    let mut table = Table::new(["SUBJECT", "VERSION", "STATE"]);
    let state = if is_permanent {
        "removed"
    } else {
        "soft-deleted"
    };
    for version in &versions {
        table.row([&subject, version, &state]);
    }
    let json = || json!({"subject": subject, "versions": versions, "is_permanent": is_permanent});
    context.answer(|| table.to_string(), json)
}

/// Adds the subjects that may have been meant, if this one does not exist.
async fn explain_subject(schemas: &Schemas, what: &str, subject: &str, error: &Error) -> Failure {
    let failure = explain(what, error);
    if error.reason() != Reason::ResourceNotFound {
        return failure;
    }
    let versions = schemas.clone().include_deleted(true).versions(None).await;
    let mut known = Vec::from_iter(versions.into_iter().flatten().map(|it| it.subject));
    known.dedup();
    let of_topic = format!("{subject}-value");
    let meant = match known.contains(&of_topic) {
        true => vec![of_topic.as_str()],
        false => near_names(subject, known.iter().map(String::as_str)),
    };
    match meant.first() {
        Some(meant) if !known.iter().any(|it| it == subject) => {
            failure.remedy(format!("did you mean {meant}?"))
        }
        _ => failure.remedy("see what there is: highwater schema list --all"),
    }
}
