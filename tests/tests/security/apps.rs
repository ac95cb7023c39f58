//! A streams app with TLS, a login, and the rights that the manual lists for it.

use highwater_client::access::{NewUser, Operation, Principal, Resource, Rule};
use highwater_client::{Client, Credentials, NewTopic, Record};
use highwater_kit::in_time;
use highwater_streams::{App, Backend, Topic};

use crate::security::stage::with_methods;
use crate::security::tls::{Authority, showing};

#[tokio::test]
async fn an_app_needs_no_rights_beyond_its_own_topics_its_inputs_and_its_outputs() {
    use Operation::{Create, Describe, DescribeConfigs, Read, Write};
    let (directory, authority) = (tempfile::tempdir().unwrap(), Authority::new("test"));
    let broker = showing(directory.path(), authority.issue("127.0.0.1", |_| {}));
    let broker = with_methods(broker, "scram").start().await.unwrap();
    let local = Client::builder().connector(broker.connector());
    let local = local.connect(broker.address()).await.unwrap();
    let (admin, producer) = (local.admin(), local.producer().build().unwrap());
    admin.create_topic(NewTopic::new("in")).await.unwrap();
    let sent = producer.send(Record::to("in").key("k").value("v")).await;
    sent.unwrap().await.unwrap();

    // The second app sees the watermarks of the first, and may not read them.
    for (name, input, output) in [("first", "in", "between"), ("second", "between", "out")] {
        let (user, own) = (Principal::user(name).unwrap(), format!("{name}-*"));
        admin
            .create_user(NewUser::new(name).password("secret"))
            .await
            .unwrap();
        let rights = [
            (Resource::Group(name), &[Read][..]),
            (
                Resource::Topic(&own),
                &[Read, Write, Create, DescribeConfigs],
            ),
            (Resource::Topic(input), &[Read, DescribeConfigs]),
            (Resource::Topic(output), &[Write, Create, DescribeConfigs]),
            (Resource::Topic("*"), &[Describe]),
        ];
        for (resource, operations) in rights {
            let allow = |operation: &Operation| Rule::allow(user.clone(), *operation, resource);
            admin.grant(operations.iter().map(allow)).await.unwrap();
        }
        let app = App::new(name)
            .state(Backend::Memory)
            .tls(authority.trusted());
        let app = app.credentials(Credentials::scram(name, "secret"));
        let events = app.stream(&Topic::<String, _>::text(input));
        events.count().to(&Topic::json(output));
        let summary = in_time(app.run_to_end(broker.address())).await.unwrap();
        assert_eq!(summary.records, 1);
    }
    assert_ne!(
        admin
            .high_watermark("first-watermarks.between", 0)
            .await
            .unwrap()
            .0,
        0
    );
}
