//! Logins, access control and the audit log.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use highwater_access::Principal;
use highwater_auth::certificate::Mapping;
use highwater_auth::jwt;
use http::Uri;

use super::check::Check;
use super::server::ServerConfig;
use super::setting::settings;

settings! {
    /// How clients log in, on every listener for clients.
    pub struct AuthConfig {
        /// How clients may log in. Empty: no login is required, and every client may do everything.
        pub methods: String = String::new();
        /// With `false`, only wrong credentials are refused. Clients without a login and operations
        /// that no rule allows are served, counted and written to the audit log.
        pub enforce: bool = true;
        /// Principals that may do everything.
        pub super_users: String = String::new();
        /// A broker that has not confirmed its rules with the controller for this long serves
        /// administrators only; 0: it keeps using the rules that it has.
        pub max_rule_age_ms: u32 = 0, in 0..=86_400_000;
        /// Which name in a client's certificate is the user's.
        pub certificate_name: String = "CN".to_owned();
        /// A connection that has not logged in by then is closed.
        pub login_timeout_ms: u32 = 10_000, in 10..=600_000;
        /// Connections at each listener that have not logged in yet. They do not count toward
        /// `max_connections`. At the limit, a new one replaces the oldest from the address with the
        /// most connections.
        pub max_pending: usize = 1024, in 1..=1 << 20;
        /// Clients must log in again after this time; 0: only when their token or certificate
        /// expires.
        pub login_lifetime_ms: u32 = 0, in 0..=2_592_000_000;
        /// File with `NAME:PASSWORD` of an administrator, who is created if the cluster has never
        /// had a user.
        pub first_admin_file: PathBuf = PathBuf::new();
        /// The tokens (JWT) that the method `token` accepts.
        pub token: TokenConfig = TokenConfig::default();
    }
}

settings! {
    /// The tokens (JWT) that the method `token` accepts.
    pub struct TokenConfig {
        /// The value that the claim `iss` must have; several are separated by commas, and share
        /// their keys.
        pub issuer: String = String::new();
        /// A value that the claim `aud` must have; with commas, any of several. `*`: every token of
        /// the issuer is accepted, whichever service it was issued for.
        pub audience: String = String::new();
        /// Where the issuer's JSON Web Key Set is; empty: where the OpenID configuration of the
        /// first issuer says. It is read every 5 minutes, and when a token has an unknown key.
        pub keys: String = String::new();
        /// PEM file with the authorities to trust for that URL; empty: those of the machine.
        pub keys_ca: PathBuf = PathBuf::new();
        /// File with a bearer token to send to that URL.
        pub keys_token_file: PathBuf = PathBuf::new();
        /// Reaches that URL through the proxy in `HTTPS_PROXY`, and never without it, unless the
        /// URL is on loopback.
        pub keys_use_proxy: bool = false;
        /// The `typ` that the header must have, such as `at+jwt`; empty: any that does not name
        /// another kind of token.
        pub required_type: String = String::new();
        /// Scopes that the claim `scope` or `scp` must have, separated by spaces or commas.
        pub required_scopes: String = String::new();
        /// Accepts the ID tokens of OpenID Connect too, and not only access tokens.
        pub accept_id_tokens: bool = false;
        /// The claim with the user's name.
        pub user_claim: String = "sub".to_owned();
        /// The claim with the user's groups, such as `groups` or `realm_access.roles`; empty: none.
        pub groups_claim: String = String::new();
        /// By how much the issuer's clock may differ from the broker's.
        pub clock_skew_ms: u32 = 30_000, in 0..=3_600_000;
    }
}

settings! {
    /// The record of logins, refusals and changes.
    pub struct AuditConfig {
        /// File that gets one JSON object a line; empty: the broker's log, with the target `audit`.
        pub file: PathBuf = PathBuf::new();
        /// Records allowed operations too.
        pub allowed: bool = false;
    }
}

/// A word of `auth.methods`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthMethod {
    Certificate,
    Scram,
    Plain,
    Token,
}

impl AuthMethod {
    const ALL: [Self; 4] = [Self::Certificate, Self::Scram, Self::Plain, Self::Token];

    pub fn name(self) -> &'static str {
        match self {
            Self::Certificate => "certificate",
            Self::Scram => "scram",
            Self::Plain => "plain",
            Self::Token => "token",
        }
    }
}

impl AuthConfig {
    /// Whether clients are asked who they are.
    pub fn is_on(&self) -> bool {
        items(&self.methods, ',').next().is_some()
    }

    /// Whether clients without a login are refused.
    pub fn requires_login(&self) -> bool {
        self.enforce && self.is_on()
    }

    pub fn has(&self, method: AuthMethod) -> bool {
        items(&self.methods, ',').any(|name| name == method.name())
    }

    pub fn methods(&self) -> Vec<AuthMethod> {
        AuthMethod::ALL
            .into_iter()
            .filter(|method| self.has(*method))
            .collect()
    }

    pub fn super_users(&self) -> impl Iterator<Item = &str> {
        items(&self.super_users, ';')
    }

    /// Those that look like several with commas between them. A name may have commas.
    pub fn joined_super_users(&self) -> impl Iterator<Item = &str> {
        self.super_users()
            .filter(|one| items(one, ',').skip(1).any(is_principal))
    }

    pub(super) fn check(&self, check: &mut Check, server: &ServerConfig) {
        let methods = format!("{:?}", self.methods);
        check.that(
            "auth.methods",
            &methods,
            items(&self.methods, ',').count() == self.methods().len(),
            "empty, or any of certificate, scram, plain and token, separated by commas",
        );
        let has_tls = server.client.tls || server.kafka.tls || server.web.tls;
        let asks_for_certificates = has_tls && !server.tls.client_ca.as_os_str().is_empty();
        if self.has(AuthMethod::Certificate) && !asks_for_certificates {
            let reason = "certificate needs `server.tls.client_ca` and `server.client.tls = true`";
            check.wrong("auth.methods", &methods, reason.to_owned());
        }
        check.that(
            "auth.super_users",
            format_args!("{:?}", self.super_users),
            self.super_users().all(is_principal),
            "empty, or principals separated by semicolons, such as User:ada;Group:ops",
        );
        check.that(
            "auth.certificate_name",
            format_args!("{:?}", self.certificate_name),
            self.certificate_name.parse::<Mapping>().is_ok(),
            "CN, DN, URI, or Kafka's mapping rules: `RULE:pattern/replacement/[LU],...,DEFAULT`",
        );
        self.token.check(check, self.has(AuthMethod::Token));
    }
}

impl TokenConfig {
    /// What a token must say.
    pub fn policy(&self) -> jwt::Policy {
        // One value may have commas itself.
        let values = |list: &str| Vec::from_iter(items(list, ',').chain([list]).map(str::to_owned));
        let scopes = items(&self.required_scopes, ',').flat_map(str::split_whitespace);
        jwt::Policy {
            issuers: values(&self.issuer),
            audiences: (self.audience != "*").then(|| values(&self.audience)),
            required_type: self.required_type.clone(),
            required_scopes: scopes.map(str::to_owned).collect(),
            accepts_id_tokens: self.accept_id_tokens,
            user_claim: self.user_claim.clone(),
            groups_claim: self.groups_claim.clone(),
            clock_skew_ms: self.clock_skew_ms.into(),
        }
    }

    pub fn first_issuer(&self) -> &str {
        items(&self.issuer, ',').next().unwrap_or_default()
    }

    /// `keys`, if it names a file.
    pub fn keys_file(&self) -> Option<&Path> {
        (!self.keys.is_empty() && !self.keys.contains("://")).then(|| Path::new(&self.keys))
    }

    fn check(&self, check: &mut Check, is_used: bool) {
        for (key, value) in [
            ("auth.token.issuer", &self.issuer),
            ("auth.token.audience", &self.audience),
            ("auth.token.user_claim", &self.user_claim),
        ] {
            check.that(
                key,
                "empty",
                !is_used || !value.is_empty(),
                "set if `auth.methods` has token",
            );
        }
        check.that(
            "auth.token.keys",
            "empty",
            !is_used || !self.keys.is_empty() || safe_url(self.first_issuer()).is_some(),
            "set if `auth.methods` has token and `auth.token.issuer` is not an https URL",
        );
        check.that(
            "auth.token.keys",
            "an unsupported URL",
            !self.keys.contains("://") || safe_url(&self.keys).is_some(),
            "a file, or an https URL without a password (http on loopback only)",
        );
    }
}

/// `text`, if it is a URL whose response cannot be forged on the network.
pub fn safe_url(text: &str) -> Option<Uri> {
    let url: Uri = text.parse().ok()?;
    let is_safe = matches!(
        (url.scheme_str()?, is_loopback_url(&url)),
        ("https", _) | ("http", true)
    );
    (is_safe && !url.authority()?.as_str().contains('@')).then_some(url)
}

pub fn is_loopback_url(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

pub(super) fn items(list: &str, separator: char) -> impl Iterator<Item = &str> {
    list.split(separator)
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

fn is_principal(text: &str) -> bool {
    text.parse()
        .is_ok_and(|principal: Principal| principal.name() != "*")
}
