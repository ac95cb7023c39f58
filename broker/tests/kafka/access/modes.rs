//! `auth.enforce`, and what the audit log says in each mode.

use super::*;

#[tokio::test]
async fn changes_and_refusals_are_audited_whether_or_not_rules_are_enforced() {
    for (enforce, event, answer) in [
        (true, "refused", Err(ErrorCode::TopicAuthorizationFailed)),
        (false, "would_refuse", Ok(0)),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        let broker = start_closed(builder().configure(|config| {
            config.auth.enforce = enforce;
            config.audit.file = file.path().to_owned();
        }))
        .await;
        set_rules(&broker, &[allow("ada", Read, TOPIC)]).await;
        assert_eq!(
            log_in(&broker, "ada").await.append(batch(&[1])).await,
            answer
        );
        broker.shutdown().await;
        let text = std::fs::read_to_string(&file).unwrap();
        let line = |event: &str| {
            let mut lines = text
                .lines()
                .map(|line| line.parse::<serde_json::Value>().unwrap());
            lines.find(|line| line["event"] == event).expect(&text)
        };
        assert_eq!(line("user_changed")["user"], "root");
        assert_eq!(line("rule_added")["rule"], "allow User:ada read topic t");
        assert_eq!(line("rule_added")["method"], "AlterRules");
        assert_eq!(line(event)["method"], "Produce");
        let fields =
            ["principal", "from", "operation", "resource"].map(|key| line(event)[key].take());
        assert_eq!(fields, ["User:ada", "127.0.0.1", "write", "topic t"]);
    }
}

#[tokio::test]
async fn a_program_that_needs_configs_is_reported_before_rules_are_enforced() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let broker = start_closed(builder().configure(|config| {
        config.auth.enforce = false;
        config.audit.file = file.path().to_owned();
    }))
    .await;
    set_rules(&broker, &[allow("ada", Read, TOPIC)]).await;
    let mut admin = v1::admin_service_client::AdminServiceClient::new(grpc(&broker));
    for needs_configs in [false, true] {
        let request = message!(v1::DescribeTopicRequest {
            name: "t",
            needs_configs: needs_configs
        });
        admin.describe_topic(of_ada(request)).await.unwrap();
    }
    broker.shutdown().await;
    let text = std::fs::read_to_string(&file).unwrap();
    let refusals = Vec::from_iter(text.lines().filter(|line| line.contains("would_refuse")));
    assert!(
        matches!(refusals[..], [one] if one.contains("describe-configs")),
        "{text}"
    );
}
