//! The clients that tests run as processes, in order to kill and freeze them:
//! `test-client group-member|transactions ARGUMENT...`.

mod group_member;
mod transactions;

use anyhow::{Result, bail};

/// Runs on one thread, so that a group member processes nothing between the loss of a partition and
/// the end of its running work.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let role = arguments.next().unwrap_or_default();
    let arguments: Vec<String> = arguments.collect();
    match role.as_str() {
        "group-member" => group_member::run(&arguments).await,
        "transactions" => transactions::run(&arguments).await,
        _ => bail!("usage: test-client group-member|transactions ARGUMENT..."),
    }
}
