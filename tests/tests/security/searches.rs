//! A search tells its user nothing that a consumer would not.

use highwater_client::access::{Operation, Principal, Resource, Rule};
use highwater_client::schemas::{Definition, Format};
use highwater_client::{Client, Reason, Record};

use crate::security::rights::start;

#[tokio::test]
async fn a_search_needs_read_and_decodes_only_with_schemas_that_its_user_may_see() {
    let (broker, admin, ada) = start().await;
    let local = Client::builder().connector(broker.connector());
    let local = local.connect(broker.address()).await.unwrap();
    let schemas = local.schemas();
    let string = Definition::new(Format::Avro, r#""string""#);
    let id = schemas.register("secret-value", &string).await.unwrap().id;
    let value = schemas.encoder(id).await.unwrap().encode("x").unwrap();
    let producer = local.producer().build().unwrap();
    let record = Record::to("orders").partition(0).value(&value);
    producer.send(record).await.unwrap().await.unwrap();
    let grant = async |operation, topic| {
        let user = Principal::user("ada").unwrap();
        let rule = Rule::allow(user, operation, Resource::Topic(topic));
        admin.grant([rule]).await.unwrap();
    };
    let search = || ada.search("orders", 0).condition("_value = 'x'");

    grant(Operation::Describe, "orders").await;
    let refusal = search().next_page().await.unwrap_err();
    assert_eq!(refusal.reason(), Reason::TopicAuthorizationFailed);

    grant(Operation::Read, "orders").await;
    let mut blind = search();
    assert!(blind.next_page().await.unwrap().unwrap().records.is_empty());
    let notes = blind.notes().join("\n");
    assert!(notes.contains("no describe permission"), "{notes}");
    assert!(!notes.contains("secret"), "{notes}");

    grant(Operation::Describe, "secret").await;
    let page = search().next_page().await.unwrap().unwrap();
    assert_eq!(page.records.len(), 1);
}
