//! This cluster's registry, as one side of a copy.

use highwater_client::schemas::{
    Mode, Registered, Registration, SchemaId, Schemas, Setting, Settings, Version,
};
use highwater_schema::failover::FINISHED;

use super::plan::{Contents, Deletion, Registry, WHAT};
use crate::explain::explain;
use crate::failure::Failure;

impl Registry for Schemas {
    async fn read(&self) -> Result<Contents, Failure> {
        let (failed, mut contents) = (|error| explain(WHAT, &error), Contents::default());
        let (_, of_all) = self.settings(None).await.map_err(failed)?;
        let normalize = of_all.normalize.filter(|it| *it);
        (contents.settings).insert(
            String::new(),
            Settings {
                normalize,
                ..of_all
            },
        );
        for version in self.versions(None).await.map_err(failed)? {
            if !contents.settings.contains_key(&version.subject) {
                let (own, _) = self
                    .settings(Some(&version.subject))
                    .await
                    .map_err(failed)?;
                contents.settings.insert(version.subject.clone(), own);
            }
            let schema = self.schema(SchemaId::Number(version.id)).await;
            contents.add(version, schema.map_err(failed)?);
        }
        Ok(contents)
    }

    async fn register(&self, version: &Version, schema: &Registered) -> Result<bool, Failure> {
        let options = Registration {
            version: Some(version.version),
            id: Some(schema.id),
            guid: Some(schema.guid).filter(|guid| !guid.is_nil()),
            normalize: false,
            is_deleted: version.is_deleted,
        };
        let registering = self.register_with(&version.subject, &schema.definition, options);
        let what = format!("cannot copy {}:{}", version.subject, version.version);
        (registering.await.map(|it| it.version.is_deleted)).map_err(|error| explain(what, &error))
    }

    async fn delete(&self, version: &Version, deletion: Deletion) -> Result<(), Failure> {
        let (subject, number) = (&version.subject, Some(version.version));
        let deleted = match deletion {
            Deletion::Soft => Self::delete(self, subject, number).await,
            Deletion::Permanent => self.delete_permanently(subject, number).await,
        };
        deleted.map(drop).map_err(|error| explain(WHAT, &error))
    }

    async fn is_finished(&self) -> Result<bool, Failure> {
        let settings = self.settings(Some(FINISHED)).await;
        let (own, _) = settings.map_err(|error| explain(WHAT, &error))?;
        Ok(own.normalize == Some(true))
    }

    async fn configure(&self, subject: &str, settings: Settings) -> Result<(), Failure> {
        let subject = Some(subject).filter(|it| !it.is_empty());
        let altered = self.alter_settings(subject, settings, &[], true).await;
        altered.map_err(|error| explain(WHAT, &error))
    }

    async fn reset(&self, subject: &str) -> Result<(), Failure> {
        let subject = Some(subject).filter(|it| !it.is_empty());
        let unset = [Setting::Compatibility, Setting::Normalize];
        let altered = self.alter_settings(subject, Settings::default(), &unset, false);
        altered.await.map_err(|error| explain(WHAT, &error))
    }

    async fn set_mode(&self, mode: Mode) -> Result<(), Failure> {
        let mode = Some(mode);
        self.configure(
            "",
            Settings {
                mode,
                ..Settings::default()
            },
        )
        .await
    }
}
