//! The dashboard in headless Chromium.

#[path = "../../../examples/dashboard/server.rs"]
mod server;

use std::io::ErrorKind;
use std::process::Command;

use highwater_client::Client;
use tokio::net::TcpListener;

use super::dashboard::COUNTS;

/// The page's document once it shows `text`. `None` if Chromium is not installed.
pub(super) async fn page_with(client: &Client, text: &'static str) -> Option<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let browse = tokio::task::spawn_blocking(move || {
        // The server may still be reading its topic.
        let mut pages = (0..5).map(|_| render(&url));
        let shown = pages.find(|page| page.as_ref().is_none_or(|page| page.contains(text)));
        shown.expect("the page does not show the text")
    });
    tokio::select! {
        page = browse => page.unwrap(),
        failed = server::serve(client, COUNTS, listener) => panic!("{failed:?}"),
    }
}

fn render(url: &str) -> Option<String> {
    let profile = tempfile::tempdir().unwrap();
    let output = Command::new("chromium")
        .args([
            "--headless",
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
        ])
        .args([
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
        ])
        .arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
        .args(
            rustix::process::geteuid()
                .is_root()
                .then_some("--no-sandbox"),
        )
        .arg(format!("--user-data-dir={}", profile.path().display()))
        .args(["--virtual-time-budget=3000", "--dump-dom", url])
        .output();
    if output
        .as_ref()
        .is_err_and(|error| error.kind() == ErrorKind::NotFound)
    {
        highwater_kit::skip("chromium is not installed");
        return None;
    }
    Some(String::from_utf8(output.unwrap().stdout).unwrap())
}
