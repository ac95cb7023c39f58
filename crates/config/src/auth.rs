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
        /// Authentication methods that clients may use. If empty, clients do not authenticate, and
        /// every client may do everything.
        pub methods: String = String::new();
        /// With `false`, the broker rejects only wrong credentials. Unauthenticated clients, and
        /// operations that no ACL allows, are served, counted in metrics and written to the audit
        /// log.
        pub enforce: bool = true;
        /// Principals that may do everything.
        pub super_users: String = String::new();
        /// A broker that has not been able to confirm its ACLs with the controller for this long
        /// serves only administrators. With 0, the broker keeps using the ACLs that it has.
        pub max_rule_age_ms: u32 = 0, in 0..=86_400_000;
        /// Which name in a client certificate is used as the user name.
        pub certificate_name: String = "CN".to_owned();
        /// The broker closes a connection that has not authenticated within this time.
        pub login_timeout_ms: u32 = 10_000, in 10..=600_000;
        /// Maximum number of connections on each listener that have not authenticated yet. These
        /// connections do not count toward `max_connections`. At the limit, a new connection
        /// replaces the oldest connection from the address that has the most.
        pub max_pending: usize = 1024, in 1..=1 << 20;
        /// Clients must authenticate again after this time. With 0, they must do so only when their
        /// token or certificate expires.
        pub login_lifetime_ms: u32 = 0, in 0..=2_592_000_000;
        /// File that contains `NAME:PASSWORD` for the first administrator. This user is created
        /// only if the cluster has never had a user.
        pub first_admin_file: PathBuf = PathBuf::new();
        /// The JSON Web Tokens (JWT) that the authentication method `token` accepts.
        pub token: TokenConfig = TokenConfig::default();
    }
}

settings! {
    /// The tokens (JWT) that the method `token` accepts.
    pub struct TokenConfig {
        /// Required value of the `iss` claim. To accept several issuers, separate them with commas.
        /// All issuers share the same keys.
        pub issuer: String = String::new();
        /// A value that the `aud` claim must contain. With a comma-separated list, any one of the
        /// values is enough. `*` accepts every token of the issuer, whichever service the token was
        /// issued for.
        pub audience: String = String::new();
        /// File or URL of the issuer's JSON Web Key Set. If empty, the URL is taken from the OpenID
        /// configuration of the first issuer. The key set is read every 5 minutes, and when a token
        /// refers to an unknown key.
        pub keys: String = String::new();
        /// PEM file with the CAs to trust for the URL of the key set. If empty, the system's CAs
        /// are used.
        pub keys_ca: PathBuf = PathBuf::new();
        /// File with a bearer token that the broker sends when it requests the key set.
        pub keys_token_file: PathBuf = PathBuf::new();
        /// Requests the key set through the proxy in `HTTPS_PROXY`, and never directly, unless the
        /// URL has a loopback address.
        pub keys_use_proxy: bool = false;
        /// Required `typ` in the token's header, such as `at+jwt`. If empty, any type is accepted
        /// that does not name another kind of token.
        pub required_type: String = String::new();
        /// Scopes that the `scope` or `scp` claim must contain, separated by spaces or commas.
        pub required_scopes: String = String::new();
        /// Accepts OpenID Connect ID tokens in addition to access tokens.
        pub accept_id_tokens: bool = false;
        /// The claim that contains the user name.
        pub user_claim: String = "sub".to_owned();
        /// The claim that contains the user's groups, such as `groups` or `realm_access.roles`. If
        /// empty, no groups are read from the token.
        pub groups_claim: String = String::new();
        /// Maximum tolerated difference between the issuer's clock and the broker's clock.
        pub clock_skew_ms: u32 = 30_000, in 0..=3_600_000;
    }
}

settings! {
    /// The record of logins, refusals and changes.
    pub struct AuditConfig {
        /// File to which the audit log is written, as one JSON object per line. If empty, audit
        /// lines go to the broker's log with the target `audit`.
        pub file: PathBuf = PathBuf::new();
        /// Also records operations that were allowed.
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
