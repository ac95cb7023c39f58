//! From a reader that waits to the transaction that holds it back, and its abort.

use std::time::Duration;

use highwater_client::Record;
use serde_json::json;

use super::stage::{Member, Stage, attempt, of_group, of_topic, run, topics};

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_is_named_and_can_be_aborted() {
    let stage = Stage::with_topic(1, &["before"]).await;
    let address = stage.address();
    let producer = stage
        .client
        .producer()
        .transaction_timeout(Duration::from_mins(10));
    let producer = producer.transactional("teller").await.unwrap();
    let transaction = producer.transaction().await.unwrap();
    transaction
        .send(Record::to("t").value("open"))
        .await
        .unwrap()
        .await
        .unwrap();
    stage.produce(&["after"]).await;
    let count = async |isolation| {
        let output = attempt(&address, &["consume", "t", "-e", "--isolation", isolation]).await;
        String::from_utf8(output.stdout).unwrap().lines().count()
    };
    assert_eq!(
        (count("committed").await, count("uncommitted").await),
        (1, 3)
    );

    let said = of_topic(&address, 0, "open_transaction").await;
    assert!(
        said.contains("the transaction of \"teller\", which began "),
        "{said}"
    );
    let _member = Member::join(&stage, "m", topics(&["t"])).await;
    of_group(&address, "g", 0, "open_transaction").await;
    assert_eq!(
        run(&address, &["transaction", "list"]).await[0]["owner"],
        "teller"
    );
    let described = run(&address, &["transaction", "describe", "teller"]).await;
    assert_eq!(
        described["partitions"],
        json!([{"topic": "t", "partition": 0}])
    );

    for (before, succeeds) in [("end", true), ("3", false)] {
        let trim = ["topic", "trim", "t", "--dry-run", "--before", before];
        let output = attempt(&address, &trim).await;
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(said.contains("a transaction is open at offset 1"), "{said}");
        assert_eq!(output.status.success(), succeeds);
    }

    run(&address, &["transaction", "abort", "teller"]).await;
    of_topic(&address, 0, "serving").await;
    assert_eq!(count("committed").await, 2);
    for owner in ["teller", "nobody"] {
        assert!(
            !attempt(&address, &["transaction", "abort", owner])
                .await
                .status
                .success()
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abort_at_the_end_is_no_lag() {
    let stage = Stage::with_topic(1, &["read"]).await;
    let address = stage.address();
    run(
        &address,
        &["group", "seek", "g", "--to", "end", "--topics", "t"],
    )
    .await;
    let producer = stage.client.producer().transactional("teller");
    let producer = producer.await.unwrap();
    let transaction = producer.transaction().await.unwrap();
    let sending = transaction.send(Record::to("t").value("aborted"));
    sending.await.unwrap().await.unwrap();
    let group = async || run(&address, &["group", "describe", "g"]).await[0].clone();
    assert_eq!(group().await["lag"], 1);

    transaction.abort().await.unwrap();
    let admin = stage.client.admin();
    let is_marked = async || admin.high_watermark("t", 0).await.unwrap().0 == 3;
    highwater_kit::until("the abort is in the log", is_marked).await;
    let group = group().await;
    assert_eq!(
        (&group["lag"], &group["partitions"][0]["end"]),
        (&json!(0), &json!(3))
    );
    let top = run(&address, &["top", "--once", "--interval", "100ms"]).await;
    assert_eq!(top["groups"][0]["lag"], 0);
}
