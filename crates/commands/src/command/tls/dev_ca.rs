//! `highwater tls dev-ca`

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::{Args, ValueHint};
use highwater_terminal::Table;
use serde::Serialize;

use crate::certificates::{Authority, CANNOT_MAKE, Content, PRIVATE, PUBLIC, Subjects, write_all};
use crate::context::CommandContext;
use crate::failure::Failure;

/// Name of the files of a client.
const CLIENT: &str = "client";

/// Options of `highwater tls dev-ca`.
#[derive(Debug, Args)]
#[command(after_help = "\
All certificates are also valid for localhost. Use them only for development, because the CA's \
private key is stored in the same directory.

Examples:
  # One broker on this machine
  highwater tls dev-ca certs
  # Two brokers, each with its host name
  highwater tls dev-ca certs --broker 1@b1.test,2@b2.test
  # One broker with a host name and an IP address
  highwater tls dev-ca certs --broker 1@b1.test,1@10.0.0.1")]
pub(crate) struct Options {
    /// Directory to write the files to; created if missing. Existing files are never overwritten
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
    directory: PathBuf,

    #[command(flatten)]
    subjects: Subjects,
}

/// What was made, as JSON.
#[derive(Debug, Serialize)]
struct Made {
    ca: PathBuf,
    client: Files,
    brokers: Vec<Files>,
}

/// A certificate, as JSON.
#[derive(Debug, Serialize)]
struct Files {
    #[serde(skip_serializing_if = "Option::is_none")]
    broker: Option<u32>,
    certificate: PathBuf,
    key: PathBuf,
    names: Vec<String>,
}

/// Makes everything, then writes it.
pub(crate) fn run(options: &Options, context: &CommandContext) -> Result<(), Failure> {
    let made = |error| Failure::new(CANNOT_MAKE, error);
    let mut contents = Vec::new();
    let made = make(options, &mut contents).map_err(made)?;
    write_all(&contents)?;
    context.answer(|| text(&made), || &made)
}

fn make(options: &Options, contents: &mut Vec<Content>) -> Result<Made, rcgen::Error> {
    let directory = &options.directory;
    let authority = Authority::new(&options.subjects)?;
    let ca = directory.join("ca.pem");
    contents.push(Content::new(ca.clone(), PUBLIC, authority.certificate()));
    let key = authority.key();
    contents.push(Content::new(directory.join("ca.key"), PRIVATE, key));

    let mut issue = |broker: Option<u32>, names: Vec<String>| {
        let name = &names[0];
        let certificate = directory.join(format!("{name}.pem"));
        let key = directory.join(format!("{name}.key"));
        let (certificate_text, key_text) = authority.issue(&names)?;
        contents.push(Content::new(certificate.clone(), PUBLIC, certificate_text));
        contents.push(Content::new(key.clone(), PRIVATE, key_text));
        Ok::<_, rcgen::Error>(Files {
            broker,
            certificate,
            key,
            names,
        })
    };
    let client = issue(None, vec![CLIENT.to_owned()])?;
    let brokers = options.subjects.hosts().into_keys();
    let brokers = brokers.map(|broker| issue(Some(broker), options.subjects.names(broker)));
    let brokers = brokers.collect::<Result<_, _>>()?;
    Ok(Made {
        ca,
        client,
        brokers,
    })
}

/// The files, and how they are used.
fn text(made: &Made) -> String {
    let mut table = Table::new(["FOR", "CERTIFICATE", "KEY", "NAMES"]);
    for files in made.brokers.iter().chain([&made.client]) {
        let whom = match files.broker {
            Some(broker) => format!("broker {broker}"),
            None => CLIENT.to_owned(),
        };
        let (certificate, key) = (files.certificate.display(), files.key.display());
        table.row([&whom, &certificate, &key, &files.names.join(",")]);
    }
    let mut text = table.to_string();
    let ca = made.ca.display();
    if let Some(first) = made.brokers.first() {
        let (certificate, key) = (first.certificate.display(), first.key.display());
        write!(
            text,
            "\nIn the configuration of the broker, each with its own certificate and key:\n\
             \n[server]\nclient.tls = true\npeer.tls = true\n\
             \n[server.tls]\ncertificate = \"{certificate}\"\nkey = \"{key}\"\npeer_ca = \"{ca}\"\n\
             \nFor clients:\n\n  highwater cluster info --tls-ca {ca}\n\n"
        )
        .expect("writing to a String cannot fail");
    }
    text.push_str("These are for development: anyone who reads ca.key can pose as any broker.\n");
    text
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::Path;

    use highwater_formats::Format;

    use super::*;
    use crate::certificates::parse;

    fn options(directory: &Path, brokers: &[&str]) -> Options {
        Options {
            directory: directory.to_owned(),
            subjects: Subjects {
                broker: brokers
                    .iter()
                    .map(|broker| parse(broker).unwrap())
                    .collect(),
                days: 1,
            },
        }
    }

    #[test]
    fn brokers_are_numbers_with_hosts() {
        assert_eq!(parse("1@b.test"), Ok((1, "b.test".into())));
        assert_eq!(parse("2@::1"), Ok((2, "::1".into())));
        for text in ["b.test", "0@b", "x@b", "1@", "1@a b", "1@b.test:7410"] {
            assert!(parse(text).is_err(), "{text}");
        }
        let problem = parse("1@b.test:7410").unwrap_err();
        assert!(problem.contains("leave out the port"), "{problem}");
    }

    #[test]
    fn files_are_made_once_with_keys_for_the_owner_only() {
        let directory = tempfile::tempdir().unwrap();
        let place = directory.path().join("certs");
        let context = CommandContext::new(Format::Json);
        let options = options(&place, &["1@a.test", "2@b.test", "2@10.0.0.2"]);
        run(&options, &context).unwrap();
        let mode = |name: &str| {
            let metadata = std::fs::metadata(place.join(name)).unwrap();
            metadata.permissions().mode() & 0o777
        };
        for name in ["ca", "client", "broker-1", "broker-2"] {
            assert_eq!(mode(&format!("{name}.key")), PRIVATE);
            assert_eq!(mode(&format!("{name}.pem")), PUBLIC);
        }
        let before = std::fs::read(place.join("ca.key")).unwrap();
        let refused = run(&options, &context).unwrap_err().to_string();
        assert!(refused.contains("it is there already"), "{refused}");
        assert_eq!(std::fs::read(place.join("ca.key")).unwrap(), before);
    }

    #[test]
    fn a_broker_has_its_hosts_and_those_of_its_machine_among_its_names() {
        let directory = Path::new("certs");
        let options = options(directory, &["2@b.test", "2@localhost", "2@10.0.0.2"]);
        let mut contents = Vec::new();
        let made = make(&options, &mut contents).unwrap();
        assert_eq!(contents.len(), 6);
        assert_eq!(
            made.brokers[0].names,
            [
                "broker-2",
                "b.test",
                "localhost",
                "10.0.0.2",
                "127.0.0.1",
                "::1"
            ]
        );
        let text = text(&made);
        assert!(text.contains("peer_ca = \"certs/ca.pem\""), "{text}");
    }
}
