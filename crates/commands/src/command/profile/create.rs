//! `highwater profile create`

use clap::Args;

use super::check::checked;
use super::{Shown, variables_before};
use crate::context::CommandContext;
use crate::failure::Failure;
use crate::profile::{Given, Profile, Said, file, parse_name};

/// Options of `highwater profile create`.
#[derive(Debug, Args)]
#[command(after_help = "\
The profile saves --brokers and the TLS and authentication options, from flags or from the \
environment.

Examples:
  highwater profile create prod --brokers broker-1:7410,broker-2:7410 --tls-ca ca.pem")]
pub(crate) struct Options {
    /// Name of the new profile
    #[arg(value_name = "NAME", value_parser = parse_name)]
    name: String,
}

/// Saves the given settings as a profile and selects it.
pub(super) fn run(
    options: Options,
    given: &Given,
    context: &CommandContext,
) -> Result<(), Failure> {
    let name = options.name;
    let what = format!("cannot create profile \"{name}\"");
    let mut profiles = file::read()?;
    if profiles.by_name.contains_key(&name) {
        return Err(
            Failure::new(what, "a profile with this name already exists").remedy(format!(
                "change it: highwater profile set KEY=VALUE --profile {name}; or delete it first: \
                 highwater profile delete {name}"
            )),
        );
    }
    let Said {
        brokers,
        tls,
        login,
    } = given.said();
    let profile = Profile {
        brokers,
        tls: tls.tls,
        tls_ca: tls.tls_ca,
        tls_certificate: tls.tls_certificate,
        tls_key: tls.tls_key,
        login,
    };
    let profile = checked(profile, &what)?;
    let shown = Shown::new(&name, &profile, Some(&name));
    let overridden = variables_before(given, &name, &profile);
    profiles.by_name.insert(name.clone(), profile);
    profiles.current = Some(name.clone());
    file::write(&profiles)?;
    context.note(&format!("profile \"{name}\" is used from now on"));
    overridden.iter().for_each(|note| context.note(note));
    context.answer(String::new, || shown)
}
