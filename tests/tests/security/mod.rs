//! TLS and logins, between the client crate and brokers.

mod apps;
mod before_login;
mod certificates;
mod closing;
mod cut_off;
mod dead_letters;
mod named_producers;
mod panics;
mod passwords;
mod rights;
mod searches;
mod stage;
mod tls;
mod tokens;
