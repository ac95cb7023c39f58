//! DescribeUserScramCredentials and AlterUserScramCredentials.

use std::collections::BTreeMap;

use highwater_access::{Change, Mechanism, User, UserAction, Verifier};
use highwater_auth::scram::InvalidVerifier;
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult, CredentialInfo, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse, DescribeUserScramCredentialsResult,
    ScramCredentialUpsertion,
};
use highwater_operations::AccessControl;

use super::call::Call;
use super::items;

/// An error that only Kafka's protocol has a code for.
type Refusal = (ErrorCode, String);

/// What a request does to one user.
#[derive(Default)]
struct Edits {
    set: Vec<ScramCredentialUpsertion>,
    remove: Vec<i8>,
}

pub(super) async fn describe(
    access: &AccessControl,
    call: &Call,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let users = access.users(&call.caller, None).await;
    let (error_code, error_message) = items::status(call, &users);
    let results = users.map(|mut users| {
        users.retain(|user| !user.verifiers.is_empty());
        let Some(named) = request.users.filter(|named| !named.is_empty()) else {
            return users.iter().map(credentials).collect();
        };
        let find = |name: String| match users.binary_search_by(|user| user.name.cmp(&name)) {
            Ok(at) => credentials(&users[at]),
            Err(_) => DescribeUserScramCredentialsResult {
                user: name,
                error_code: ErrorCode::ResourceNotFound,
                error_message: Some("there is no such user with a password".to_owned()),
                credential_infos: Vec::new(),
            },
        };
        Vec::from_iter(named.into_iter().map(|user| find(user.name)))
    });
    DescribeUserScramCredentialsResponse {
        error_code,
        error_message,
        results: results.unwrap_or_default(),
        ..Default::default()
    }
}

fn credentials(user: &User) -> DescribeUserScramCredentialsResult {
    let verifiers = Mechanism::ALL
        .iter()
        .filter_map(|mechanism| user.current_verifier(*mechanism));
    let infos = verifiers.map(|verifier| CredentialInfo {
        mechanism: verifier.mechanism.code(),
        iterations: verifier.iterations.cast_signed(),
    });
    DescribeUserScramCredentialsResult {
        user: user.name.clone(),
        credential_infos: infos.collect(),
        ..Default::default()
    }
}

/// All edits of one user succeed or fail together.
pub(super) async fn alter(
    access: &AccessControl,
    call: &Call,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let mut users = BTreeMap::<String, Edits>::new();
    for deletion in request.deletions {
        users
            .entry(deletion.name)
            .or_default()
            .remove
            .push(deletion.mechanism);
    }
    for upsertion in request.upsertions {
        users
            .entry(upsertion.name.clone())
            .or_default()
            .set
            .push(upsertion);
    }
    let confirmed = &access.confirm_login(&call.caller).await;
    let alter = |name, edits| async move {
        let newest = confirmed.as_ref().map_err(Clone::clone)?;
        match action(&edits) {
            Ok(action) => access
                .alter_confirmed(&call.caller, newest, Change::User(name, action), false)
                .await
                .map(Ok),
            Err(refusal) => Ok(Err(refusal)),
        }
    };
    let outcomes = items::for_each(&access.config, users, alter).await;
    let results = outcomes.into_iter().map(|(user, outcome)| {
        let (error_code, error_message) = match outcome {
            Ok(Err((code, message))) => (code, Some(message)),
            outcome => items::status(call, &outcome),
        };
        AlterUserScramCredentialsResult {
            user,
            error_code,
            error_message,
        }
    });
    AlterUserScramCredentialsResponse {
        results: results.collect(),
        ..Default::default()
    }
}

fn action(edits: &Edits) -> Result<UserAction, Refusal> {
    let mut seen = Vec::new();
    for code in edits
        .set
        .iter()
        .map(|one| &one.mechanism)
        .chain(&edits.remove)
    {
        let mechanism = mechanism(*code)?;
        if seen.contains(&mechanism) {
            return Err((
                ErrorCode::DuplicateResource,
                format!("the request changes {mechanism} twice"),
            ));
        }
        seen.push(mechanism);
    }
    Ok(UserAction::EditVerifiers {
        set: edits.set.iter().map(verifier).collect::<Result<_, _>>()?,
        remove: seen.split_off(edits.set.len()),
    })
}

/// The salted password would let its holder log in, so only the verifier is kept.
fn verifier(new: &ScramCredentialUpsertion) -> Result<Verifier, Refusal> {
    let hash = mechanism(new.mechanism)?;
    if new.salted_password.len() != hash.output_len() {
        let problem = format!("the salted password must have {} bytes", hash.output_len());
        return Err((ErrorCode::UnacceptableCredential, problem));
    }
    let iterations = new.iterations.cast_unsigned();
    let verifier =
        Verifier::from_salted_password(hash, &new.salted_password, &new.salt, iterations);
    verifier
        .check()
        .map_err(refused_with(ErrorCode::UnacceptableCredential))?;
    Ok(verifier)
}

fn mechanism(code: i8) -> Result<Mechanism, Refusal> {
    Mechanism::from_code(code).map_err(refused_with(ErrorCode::UnsupportedSaslMechanism))
}

fn refused_with(code: ErrorCode) -> impl Fn(InvalidVerifier) -> Refusal {
    move |error| (code, error.to_string())
}
