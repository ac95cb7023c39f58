//! The SASL mechanisms, and the messages of the two that need only one: PLAIN and OAUTHBEARER.

use crate::Secret;
use crate::scram::Hash;

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// Proves a password without sending it (RFC 5802).
    Scram(Hash),
    /// Sends the password (RFC 4616).
    Plain,
    /// Sends a token (RFC 7628).
    OAuthBearer,
}

impl Mechanism {
    /// Every mechanism.
    pub const ALL: [Self; 4] = [
        Self::Scram(Hash::Sha256),
        Self::Scram(Hash::Sha512),
        Self::Plain,
        Self::OAuthBearer,
    ];

    /// Its registered name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Scram(hash) => hash.name(),
            Self::Plain => "PLAIN",
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// The mechanism with this name, in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|known| known.name().eq_ignore_ascii_case(name))
    }
}

/// A message breaks the rules of its mechanism. The text is constant, so it cannot quote a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub &'static str);

/// The client's message of PLAIN.
pub fn encode_plain(user: &str, password: &Secret) -> Secret {
    format!("\0{user}\0{}", password.expose()).into()
}

/// The user and the password in a message of PLAIN.
pub fn decode_plain(message: &[u8]) -> Result<(&str, Secret), Malformed> {
    let fields: Vec<_> = text(message)?.splitn(4, '\0').collect();
    let [acting_as, user, password] = fields[..] else {
        return Err(Malformed("a PLAIN message must have three fields"));
    };
    check_authorization_id(acting_as, user)?;
    Ok((user, password.into()))
}

/// The client's message of OAUTHBEARER.
pub fn encode_bearer(token: &Secret) -> Secret {
    format!("n,,\x01auth=Bearer {}\x01\x01", token.expose()).into()
}

/// The authorization id, which may be empty, and the token in a message of OAUTHBEARER. Extensions
/// are ignored.
pub fn decode_bearer(message: &[u8]) -> Result<(String, Secret), Malformed> {
    let (acting_as, rest) = split_gs2_header(text(message)?)?;
    let value = rest
        .split('\x01')
        .find_map(|pair| pair.strip_prefix("auth="));
    let token = value.and_then(|value| strip_scheme(value, "Bearer"));
    let token = token.ok_or(Malformed(
        "an OAUTHBEARER message must have auth=Bearer TOKEN",
    ))?;
    Ok((acting_as, token.into()))
}

/// What follows `scheme` in the value of an HTTP `authorization` header.
pub fn strip_scheme<'a>(value: &'a str, scheme: &str) -> Option<&'a str> {
    let (found, rest) = value.split_once(' ')?;
    found.eq_ignore_ascii_case(scheme).then(|| rest.trim())
}

/// Refuses a user who asks to act as another one.
pub fn check_authorization_id(acting_as: &str, user: &str) -> Result<(), Malformed> {
    if acting_as.is_empty() || acting_as == user {
        return Ok(());
    }
    Err(Malformed(
        "the authorization id must be empty or the user's own name",
    ))
}

pub(crate) fn text(message: &[u8]) -> Result<&str, Malformed> {
    str::from_utf8(message).map_err(|_| Malformed("a SASL message must be UTF-8"))
}

/// The authorization id in a GS2 header (RFC 5801), and what follows the header.
pub(crate) fn split_gs2_header(message: &str) -> Result<(String, &str), Malformed> {
    let invalid = Malformed("the message must begin with a GS2 header, such as n,,");
    match message.splitn(3, ',').collect::<Vec<_>>()[..] {
        ["n" | "y", "", rest] => Ok((String::new(), rest)),
        ["n" | "y", id, rest] => Ok((unescape(id.strip_prefix("a=").ok_or(invalid)?)?, rest)),
        [flag, ..] if flag.starts_with("p=") => Err(Malformed("channel binding is not supported")),
        _ => Err(invalid),
    }
}

pub(crate) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

pub(crate) fn unescape(escaped: &str) -> Result<String, Malformed> {
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    let is_exact = escape(&name) == escaped;
    is_exact
        .then_some(name)
        .ok_or(Malformed("`=` in a name must be written as =3D"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn nobody_acts_as_another_user() {
        assert!(decode_plain(b"ada\0ada\0secret").is_ok());
        let Malformed(why) = decode_plain(b"root\0ada\0secret").unwrap_err();
        assert!(why.starts_with("the authorization id must be"), "{why}");
    }

    #[test]
    fn a_token_is_found_among_extensions() {
        let message = b"n,a=a=2Cb,\x01host=h\x01auth=bearer abc\x01x=y\x01\x01";
        let (acting_as, token) = decode_bearer(message).unwrap();
        assert_eq!((&*acting_as, token.expose()), ("a,b", "abc"));
    }

    proptest! {
        #[test]
        fn messages_round_trip(user in "[=,23CDä]{1,9}", secret in "[!-~]{1,20}") {
            prop_assert_eq!(&unescape(&escape(&user))?, &user);
            let secret = Secret::from(secret);
            let message = encode_plain(&user, &secret);
            let (name, password) = decode_plain(message.expose().as_bytes())?;
            prop_assert_eq!((name, password.expose()), (&*user, secret.expose()));
            let (_, token) = decode_bearer(encode_bearer(&secret).expose().as_bytes())?;
            prop_assert_eq!(token.expose(), secret.expose());
        }

        #[test]
        fn noise_is_refused(message in "([nyp],|,|a=|=|\x01|auth=|ä| ){0,9}") {
            let refusal = Malformed("a PLAIN message must have three fields");
            prop_assert_eq!(decode_plain(message.as_bytes()).err(), Some(refusal));
            prop_assert!(decode_bearer(message.as_bytes()).is_err());
        }
    }
}
