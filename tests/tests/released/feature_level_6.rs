//! Data directories of feature level 6, opened by today's broker.
//!
//! The registry has a schema of each format, a reference, a level, a subject that is soft-deleted
//! and one that is removed. The topic `t` validates its values. One directory was left by
//! `kill -9`; the other is the same after a start and an orderly stop.

use highwater_client::schemas::{Compatibility, Definition, Format};
use highwater_client::{Reason, Record, StartOffset};

use super::data::{started, unpacked};

#[tokio::test]
async fn a_directory_of_feature_level_6_keeps_its_schemas_and_their_ids() {
    for name in ["feature-level-6-killed", "feature-level-6-stopped"] {
        let data = unpacked(name);
        let (broker, client) = started(&data).await;
        assert_eq!(client.admin().cluster().await.unwrap().feature_level, 9);
        let schemas = client.schemas().include_deleted(true);
        let versions = schemas.versions(None).await.unwrap();
        let found = versions
            .iter()
            .map(|it| (&*it.subject, it.id, it.is_deleted));
        let expected = [
            ("hidden", 4, true),
            ("money", 2, false),
            ("payment", 3, false),
            ("t-value", 1, false),
        ];
        assert_eq!(Vec::from_iter(found), expected);
        let (own, _) = schemas.settings(Some("t-value")).await.unwrap();
        assert_eq!(own.compatibility, Some(Compatibility::Full));
        // Stored texts are what today's printers make of them, or they would get new ids.
        for version in versions.iter().filter(|it| !it.is_deleted) {
            let stored = schemas.version(&version.subject, 1).await.unwrap().schema;
            let again = schemas.register("again", &stored.definition).await;
            assert_eq!(again.unwrap().id, version.id);
            schemas.delete("again", None).await.unwrap();
        }
        let removed = Definition::new(Format::Json, r#"{"type":"array"}"#);
        assert_eq!(schemas.register("gone", &removed).await.unwrap().id, 6);

        let consumer = client.consumer().topic("t", StartOffset::Earliest);
        let record = consumer.build().await.unwrap().recv().await.unwrap();
        let value: serde_json::Value = schemas.decoder().value(&record).await.unwrap();
        assert_eq!(value["id"], 7);
        let producer = client.producer().build().unwrap();
        let sent = producer.send(Record::to("t").value("raw")).await.unwrap();
        assert_eq!(sent.await.unwrap_err().reason(), Reason::InvalidRecord);
        drop((producer, schemas, client));
        broker.shutdown().await;
    }
}
