//! Configs by which a copy keeps less than its source.

use crate::Options;

use super::changes::configure;
use super::way_back::failed_over;
use super::{Pair, TOPIC, copy, options};

#[tokio::test]
async fn records_that_only_the_target_deletes_are_announced_and_reported() {
    let pair = Pair::new();
    configure(&pair.source, "retention.bytes", "100");
    assert!(pair.run().await.contains("-c retention.bytes=-1"));
    pair.target.log(TOPIC).start = 2;
    pair.source.log(TOPIC).start = 6;
    assert!(pair.run().await.contains("deleted its offsets below 2"));
    pair.source.log(TOPIC).start = 7;
    let said = pair.run().await;
    assert!(
        said.contains("=100 can delete") && !said.contains("below"),
        "{said}"
    );
}

#[tokio::test]
async fn chosen_configs_are_set_when_the_way_back_begins_and_not_later() {
    let Pair { source, target } = &failed_over().await;
    for (dry_run, expected, note) in [
        (true, "7", "gets retention.ms=-1"),
        (false, "-1", "gets retention.ms=-1"),
        (false, "7", "keeps 7 for retention.ms"),
    ] {
        configure(source, "retention.ms", "7");
        let chosen = Options {
            configs: [("retention.ms".into(), "-1".into())].into(),
            dry_run,
            ..options()
        };
        let said = copy(target, source, chosen).await;
        assert!(said.contains(note), "{said}");
        assert_eq!(source.log(TOPIC).configs["retention.ms"], expected);
    }
}

#[tokio::test]
async fn a_limit_that_the_source_does_not_use_is_not_named_as_its_value() {
    let pair = Pair::new();
    configure(&pair.source, "cleanup.policy", "compact");
    configure(&pair.source, "retention.ms", "7");
    configure(&pair.target, "retention.ms", "9");
    pair.run().await;
    let deleting = Options {
        configs: [("cleanup.policy".into(), "delete".into())].into(),
        ..options()
    };
    let said = copy(&pair.source, &pair.target, deleting).await;
    assert!(
        said.contains("is not limited by retention.ms, and its copy keeps 9"),
        "{said}"
    );
}

#[tokio::test]
async fn another_policy_of_an_existing_target_is_named() {
    let pair = Pair::new();
    configure(&pair.source, "cleanup.policy", "compact");
    configure(&pair.target, "cleanup.policy", "delete");
    assert!(pair.run().await.contains("its copy keeps delete"));
}

#[tokio::test]
async fn a_chosen_config_never_deletes_what_the_target_has() {
    let shorter = || Options {
        configs: [("retention.ms".into(), "7".into())].into(),
        ..options()
    };
    let Pair { source, target } = &failed_over().await;
    configure(source, "retention.ms", "-1");
    assert!(copy(target, source, shorter()).await.contains("keeps -1"));
    assert_eq!(source.log(TOPIC).configs["retention.ms"], "-1");
}

#[tokio::test]
async fn a_chosen_policy_wakes_no_limit_and_timestamps_stay() {
    let pair = Pair::new();
    configure(&pair.source, "cleanup.policy", "compact");
    configure(&pair.source, "retention.ms", "7");
    let with = async |name: &str, value: &str| {
        let configs = [(name.into(), value.into())].into();
        copy(
            &pair.source,
            &pair.target,
            Options {
                configs,
                ..options()
            },
        )
        .await
    };
    let refused = with("message.timestamp.type", "LogAppendTime").await;
    assert!(refused.contains("would replace timestamps"), "{refused}");
    with("cleanup.policy", "delete").await;
    assert_eq!(pair.target.log(TOPIC).configs["retention.ms"], "-1");
}

#[tokio::test]
async fn a_dry_run_checks_a_chosen_config_of_an_existing_target() {
    let pair = Pair::new();
    pair.target.log(TOPIC);
    pair.target.forbidden_config.set("mistyped");
    let dry = Options {
        configs: [("mistyped".into(), "1".into())].into(),
        dry_run: true,
        ..options()
    };
    let said = copy(&pair.source, &pair.target, dry).await;
    assert!(said.contains("policy violation"), "{said}");
}

#[tokio::test]
async fn a_chosen_policy_wakes_no_limit_of_an_existing_target() {
    let pair = Pair::new();
    configure(&pair.source, "cleanup.policy", "compact");
    configure(&pair.target, "retention.ms", "7");
    let chosen = Options {
        configs: [("cleanup.policy".into(), "delete".into())].into(),
        ..options()
    };
    copy(&pair.source, &pair.target, chosen).await;
    assert_eq!(pair.target.log(TOPIC).configs["retention.ms"], "-1");
}
