//! Data directories with users, access rules and quotas, opened by today's broker.
//!
//! They also hold a member whose regular expression is restricted by rules. One directory was left
//! by `kill -9`, so its state is in events. The other is the same after a start and an orderly
//! stop, so its state is in snapshots.

use highwater_client::access::{QuotaKind, RuleFilter};
use highwater_client::{Admin, Client, Credentials};

use super::data::{builder, unpacked};

#[tokio::test]
async fn a_directory_with_users_rules_and_quotas_opens_whole() {
    for name in ["access-policy-killed", "access-policy-stopped"] {
        let data = unpacked(name);
        // The second start reads what the first wrote. The old password is valid for centuries.
        for password in ["old", "new"] {
            let closed = builder(&data).configure(|config| config.auth.methods = "scram".into());
            let broker = closed.start().await.unwrap();
            let client = Client::builder().credentials(Credentials::scram("ada", password));
            check(client.connect(broker.address()).await.unwrap().admin()).await;
            broker.shutdown().await;
        }
    }
}

async fn check(admin: Admin) {
    let users = admin.users(None).await.unwrap();
    let users = users
        .iter()
        .map(|user| (&*user.name, user.is_admin, user.is_blocked));
    assert_eq!(
        Vec::from_iter(users),
        [
            ("ada", true, false),
            ("bob", false, false),
            ("eve", false, true)
        ]
    );

    let rules = admin.rules(&RuleFilter::default()).await.unwrap();
    let expected = [
        "allow Group:ops describe cluster from 10.0.0.0/8",
        "allow User:bob read group billing",
        "allow User:bob read topic orders-*",
        "deny User:bob all topic orders-secret",
    ];
    assert_eq!(
        Vec::from_iter(rules.iter().map(ToString::to_string)),
        expected
    );

    let [quota] = &admin.quotas(None).await.unwrap()[..] else {
        panic!("not one quota");
    };
    assert_eq!(
        quota.entity.to_string(),
        "default user with client-id loader"
    );
    assert_eq!(quota.limits[&QuotaKind::Produce].get(), 1024.0);

    let member = admin.group("billing").await.unwrap().members.remove(0);
    assert_eq!(
        Vec::from_iter(member.partitions.iter().map(|one| &*one.topic)),
        ["orders-eu"]
    );
}
