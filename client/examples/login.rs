//! Logs in to a cluster that `highwater cluster init secure` has set up: `cargo run --example
//! login`.

use highwater_client::{Client, Credentials, Tls};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let password = std::fs::read_to_string("secure/admin/password")?;
    let client = Client::builder()
        .tls(Tls::new().ca_file("secure/admin/ca.pem")?)
        .credentials(Credentials::scram("admin", password.trim_end()))
        .connect("localhost:7410")
        .await?;
    println!("logged in as {}", client.who_am_i().await?.principal);
    Ok(())
}
