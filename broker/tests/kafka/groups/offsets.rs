//! Committed offsets.

use super::*;

fn fetch(group: &str) -> OffsetFetchRequest {
    let topics = ["t", "missing", "t"].map(|name| OffsetFetchRequestTopic {
        name: name.into(),
        partition_indexes: vec![0],
    });
    OffsetFetchRequest {
        group_id: group.into(),
        topics: Some(topics.into()),
        ..Default::default()
    }
}

/// The offset of `t`. The missing topic has none, and the repeated one is answered once.
async fn committed(client: &mut Connection, version: i16) -> i64 {
    let topics = client.ask(version, fetch("g")).await.topics;
    let [known, missing] = &topics[..] else {
        panic!("{topics:?}")
    };
    let missing = &missing.partitions[0];
    assert_eq!(
        (missing.committed_offset, missing.error_code),
        (-1, ErrorCode::None)
    );
    known.partitions[0].committed_offset
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_outside_the_group_commits_beyond_the_end_in_every_version() {
    let (_broker, mut client) = start().await;
    assert_eq!(committed(&mut client, 1).await, -1);
    for version in 2..=9 {
        let response = client.ask(version, commit("", -1, version.into())).await;
        assert_eq!(commit_codes(response), [ErrorCode::None]);
        assert_eq!(
            committed(&mut client, version.min(7)).await,
            i64::from(version)
        );
    }
    assert_eq!(listed(&mut client, "classic", "Empty").await, [""]);
    client.ask(9, commit("", -1, -2)).await;
    assert_eq!(committed(&mut client, 7).await, -1);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_partition_and_each_group_is_answered_on_its_own() {
    let (_broker, mut client) = start().await;
    let mut request = commit("", -1, 0);
    let partitions = [(-1, 0), (0, 3), (0, 4_097)].map(|(partition_index, bytes)| {
        OffsetCommitRequestPartition {
            partition_index,
            committed_offset: 5,
            committed_leader_epoch: 2,
            committed_metadata: Some("x".repeat(bytes)),
        }
    });
    request.topics[0].partitions = partitions.into();
    assert_eq!(
        commit_codes(client.ask(9, request).await),
        [
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::None,
            ErrorCode::OffsetMetadataTooLarge
        ]
    );

    let groups = ["g", "\n", "unknown"].map(|id| OffsetFetchRequestGroup {
        group_id: id.into(),
        ..Default::default()
    });
    let request = OffsetFetchRequest {
        groups: groups.into(),
        ..Default::default()
    };
    let groups = client.ask(9, request).await.groups;
    let kept = &groups[0].topics[0].partitions[0];
    assert_eq!((kept.committed_offset, kept.committed_leader_epoch), (5, 2));
    assert_eq!(kept.metadata.as_deref(), Some("xxx"));
    assert_eq!(groups[1].error_code, ErrorCode::InvalidGroupId);
    assert_eq!(
        (groups[2].error_code, groups[2].topics.len()),
        (ErrorCode::None, 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn old_versions_get_errors_in_the_form_that_they_know() {
    let (_broker, mut client) = start().await;
    for (version, code) in [
        (8, ErrorCode::IllegalGeneration),
        (9, ErrorCode::GroupIdNotFound),
    ] {
        let response = client.ask(version, commit("m", 1, 0)).await;
        assert_eq!(commit_codes(response), [code]);
    }
    let old = client.ask(1, fetch("\n")).await;
    assert_eq!(
        old.topics[0].partitions[0].error_code,
        ErrorCode::InvalidGroupId
    );
    assert_eq!(
        client.ask(2, fetch("\n")).await.error_code,
        ErrorCode::InvalidGroupId
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_and_groups_are_deleted_once() {
    let (_broker, mut client) = start().await;
    client.ask(9, commit("", -1, 5)).await;
    let partitions = vec![OffsetDeleteRequestPartition::default()];
    let offsets = OffsetDeleteRequest {
        group_id: "g".into(),
        topics: vec![OffsetDeleteRequestTopic {
            name: "t".into(),
            partitions,
        }],
    };
    let groups = DeleteGroupsRequest {
        groups_names: vec!["g".into()],
    };
    for expected in [ErrorCode::None, ErrorCode::GroupIdNotFound] {
        assert_eq!(client.ask(0, offsets.clone()).await.error_code, expected);
        assert_eq!(committed(&mut client, 7).await, -1);
        let deleted = client.ask(2, groups.clone()).await;
        assert_eq!(deleted.results[0].error_code, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_with_any_id_can_be_read_as_a_topic() {
    let (_broker, mut client) = start().await;
    let long = "g".repeat(1_000);
    for group_id in [String::new(), long.clone()] {
        let request = OffsetCommitRequest {
            group_id,
            ..commit("", -1, 7)
        };
        assert_eq!(
            commit_codes(client.ask(8, request).await),
            [ErrorCode::None]
        );
    }
    let all = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    let listed = client.ask(12, all).await.topics.pop().unwrap();
    assert_eq!(
        (listed.name.as_deref(), listed.is_internal),
        (Some("__consumer_offsets"), true)
    );

    let mut request = records::fetch(0);
    (request.topics[0].topic, request.topics[0].topic_id) = (String::new(), listed.topic_id);
    let bytes = records::fetched(client.ask(13, request).await)
        .records
        .0
        .concat();
    for group in ["__unnamed", &long] {
        let key = [group.as_bytes(), b"\0\x01t\0\0\0\0"].concat();
        assert!(
            bytes.windows(key.len()).any(|found| found == key),
            "{group}"
        );
    }
}
