//! Counts the words of the topic `lines` until Ctrl-C.

use highwater_streams::{App, Error, Topic};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let lines: Topic<(), String> = Topic::text("lines");
    let counts: Topic<String, u64> = Topic::json("word-counts");

    let app = App::new("word-count");
    app.stream(&lines)
        .flat_map(|line| {
            line.split_whitespace()
                .map(str::to_lowercase)
                .collect::<Vec<_>>()
        })
        .key_by(|word| word.clone())
        .count()
        .to(&counts);
    let brokers = std::env::var("HIGHWATER_BROKERS").unwrap_or("127.0.0.1:7410".to_owned());
    app.run(&brokers).await
}
