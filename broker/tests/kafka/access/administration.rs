//! Managing ACLs and passwords.

use std::time::Duration;

use super::*;

const ANY: i8 = 1;
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

pub(super) fn acls_for(pattern_type: i8, name: Option<&str>) -> DescribeAclsRequest {
    message!(DescribeAclsRequest {
        resource_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        pattern_type_filter: pattern_type,
        resource_name_filter: name.map(str::to_owned),
    })
}

#[tokio::test]
async fn acls_are_created_one_by_one_and_selected_by_pattern_type() {
    let (_broker, mut kafka) = start(builder(), &[]).await;
    let acls = [
        (LITERAL, "ab"),
        (PREFIXED, "*"),
        (PREFIXED, "a"),
        (LITERAL, "*"),
        (LITERAL, "a"),
    ];
    let creations = acls.map(|(pattern_type, name)| {
        message!(AclCreation {
            resource_type: 2_i8,
            resource_name: name,
            resource_pattern_type: pattern_type,
            principal: "User:ada",
            host: "*",
            operation: Read.code(),
            permission_type: 3_i8,
        })
    });
    let created = kafka
        .ask(
            3,
            message!(CreateAclsRequest {
                creations: creations
            }),
        )
        .await;
    let is_created = created
        .results
        .iter()
        .map(|one| one.error_code == ErrorCode::None);
    assert_eq!(Vec::from_iter(is_created), [true, false, true, true, true]);
    for (kind, name, count) in [
        (MATCH, "ab", 3),
        (ANY, "a", 2),
        (LITERAL, "a", 1),
        (PREFIXED, "ab", 0),
    ] {
        let found = kafka.ask(3, acls_for(kind, Some(name))).await;
        assert_eq!(
            (found.error_code, found.resources.len()),
            (ErrorCode::None, count)
        );
    }
    let filters = ["Role:ada", "User:ada"].map(|principal| {
        message!(DeleteAclsFilter {
            resource_type_filter: ANY,
            operation: ANY,
            permission_type: ANY,
            principal_filter: principal.to_owned(),
        })
    });
    let deleted = kafka
        .ask(3, message!(DeleteAclsRequest { filters: filters }))
        .await;
    let counts = deleted
        .filter_results
        .iter()
        .map(|one| one.matching_acls.len());
    assert_eq!(Vec::from_iter(counts), [0, 3]);
    assert_eq!(
        kafka.ask(3, acls_for(ANY, None)).await.resources[0].pattern_type,
        PREFIXED
    );
}

#[tokio::test]
async fn a_salted_password_creates_a_user_that_can_log_in() {
    let broker = start_closed(builder()).await;
    let mut root = log_in(&broker, "root").await;
    let salted = Hash::Sha256.salted_password(&PASSWORD.into(), b"pepper", 4096);
    let new = [
        ("a", 1_i8, 4096),
        ("b", 1, 1),
        ("c", 9, 4096),
        ("d", 1, 4096),
        ("d", 1, 4096),
    ];
    let upsertions = new.map(|(name, mechanism, iterations)| {
        message!(ScramCredentialUpsertion {
            name: name,
            mechanism: mechanism,
            iterations: iterations,
            salt: "pepper",
            salted_password: salted.clone(),
        })
    });
    let deletions = ["bob", "e"].map(|name| {
        message!(ScramCredentialDeletion {
            name: name,
            mechanism: 1_i8
        })
    });
    let request = message!(AlterUserScramCredentialsRequest {
        upsertions: upsertions,
        deletions: deletions
    });
    let results = root.ask(0, request).await.results;
    let expected = [
        ("a", ErrorCode::None),
        ("b", ErrorCode::UnacceptableCredential),
        ("bob", ErrorCode::None),
        ("c", ErrorCode::UnsupportedSaslMechanism),
        ("d", ErrorCode::DuplicateResource),
        ("e", ErrorCode::ResourceNotFound),
    ];
    assert_eq!(
        Vec::from_iter(results.iter().map(|one| (&*one.user, one.error_code))),
        expected
    );
    log_in(&broker, "a").await;
    let users = root
        .ask(0, DescribeUserScramCredentialsRequest::default())
        .await
        .results;
    assert_eq!(
        Vec::from_iter(users.iter().map(|one| &one.user)),
        ["a", "ada", "root"]
    );
}

#[tokio::test]
async fn a_user_who_asks_about_itself_learns_of_no_super_user() {
    let builder = builder().configure(|it| it.auth.super_users = "User:root;Group:ops".into());
    let broker = start_closed(builder).await;
    let request = of_ada(message!(v1::DescribeUsersRequest {
        name: "ada".to_owned()
    }));
    let mut access = AccessServiceClient::new(grpc(&broker));
    let answer = access.describe_users(request).await.unwrap().into_inner();
    assert_eq!((answer.users.len(), answer.super_users.len()), (1, 0));
}

#[tokio::test]
async fn a_user_without_rights_sees_itself_and_changes_only_its_own_password() {
    let broker = start_closed(builder()).await;
    let mut access = AccessServiceClient::new(grpc(&broker));
    let about = |name: &str| {
        of_ada(message!(v1::DescribeUsersRequest {
            name: name.to_owned()
        }))
    };
    let users = access
        .describe_users(about("ada"))
        .await
        .unwrap()
        .into_inner()
        .users;
    let shown = &users[0].verifiers[0];
    assert_eq!(
        (users.len(), shown.stored_key.len(), shown.server_key.len()),
        (1, 0, 0)
    );
    access.describe_users(about("bob")).await.unwrap_err();
    let mut own_keys = about("ada");
    own_keys.get_mut().with_keys = true;
    let refused = access.describe_users(own_keys).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::PermissionDenied);
    let new = Verifier::from_password(Hash::Sha256, &"new".into(), b"salt", 4096);
    let set = UserAction::SetPassword {
        verifiers: vec![new],
        grace: Duration::ZERO,
    };
    let refused = Some(Reason::ClusterAuthorizationFailed);
    for (name, action, expected) in [
        ("ada", &UserAction::SetAdmin(true), refused),
        ("bob", &set, refused),
        ("ada", &set, None),
        ("ada", &set, Some(Reason::AuthenticationFailed)),
    ] {
        let request = of_ada(message!(v1::AlterUserRequest {
            name: name,
            action: action.encode()
        }));
        let error = access.alter_user(request).await.err();
        assert_eq!(error.map(|status| ApiError::from(status).reason), expected);
    }
}

#[tokio::test]
async fn authorized_operations_follow_the_rules() {
    let broker = start_closed(builder()).await;
    set_rules(&broker, &[allow("ada", Read, TOPIC)]).await;
    let request = message!(MetadataRequest {
        include_topic_authorized_operations: true
    });
    let topics = log_in(&broker, "ada").await.ask(12, request).await.topics;
    assert_eq!(topics[0].topic_authorized_operations, 1 << 3 | 1 << 8);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_administrator_who_deletes_itself_is_told_the_way_back() {
    let builder = closed(builder()).configure(|config| config.auth.super_users.clear());
    let broker = builder.start().await.unwrap();
    populate(&broker).await;
    for name in ["ada", "bob"] {
        alter_user(&broker, name, UserAction::SetAdmin(true)).await;
    }
    for (name, is_last) in [("bob", false), ("ada", true)] {
        let delete = message!(v1::AlterUserRequest {
            name: name,
            action: UserAction::Delete.encode()
        });
        let mut access = AccessServiceClient::new(grpc(&broker));
        let answer = access.alter_user(of_user(name, delete.clone())).await;
        let warnings = answer.unwrap().into_inner().warnings;
        assert_eq!(
            warnings.concat().contains("--admin --local"),
            is_last,
            "{warnings:?}"
        );
        let refused = access.alter_user(of_user(name, delete)).await.unwrap_err();
        assert_eq!(ApiError::from(refused).reason, Reason::AuthenticationFailed);
    }
}
