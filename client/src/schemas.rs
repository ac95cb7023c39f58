//! The schema registry, with the feature `schemas`.
//!
//! Records are framed as Confluent's serializers frame them, so each reads what the other writes.
//!
//! ```no_run
//! use highwater_client::schemas::{Definition, Format};
//! use highwater_client::{Client, Record, StartOffset};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Order {
//!     id: i64,
//! }
//!
//! # async fn example(client: Client) -> Result<(), highwater_client::Error> {
//! let text = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#;
//! let schemas = client.schemas();
//! let version = schemas.register("orders-value", &Definition::new(Format::Avro, text)).await?;
//!
//! let value = schemas.encoder(version.id).await?.encode(&Order { id: 7 })?;
//! client.producer().build()?.send(Record::to("orders").value(&value)).await?.await?;
//!
//! let mut orders = client.consumer().topic("orders", StartOffset::Earliest).build().await?;
//! let decoder = schemas.decoder();
//! let order: Order = decoder.value(&orders.recv().await?).await?;
//! # Ok(())
//! # }
//! ```

mod decoder;
mod encoder;

use std::sync::Arc;

use bytes::Bytes;
pub use decoder::Decoder;
pub use encoder::Encoder;
use highwater_proto::{ApiError, Reason, v1};
#[doc(hidden)] // For our own tools.
pub use highwater_schema::{Columns, ERROR_CODE, Framed, limits};
pub use highwater_schema::{
    Compatibility, Definition, Format, InvalidData, LATEST, Mode, Part, Reference, Registered,
    SchemaId, Setting, Settings, Version,
};
use highwater_schema::{Import, Schema};
use uuid::Uuid;

use crate::cluster::{Cluster, Repeat};
use crate::rpc::Route;
use crate::{Client, Error};

/// Registers, finds and deletes schemas. Any answer includes all changes that were acknowledged
/// before the call.
///
/// What does not exist fails with `RESOURCE_NOT_FOUND`, and every call to a broker without a
/// registry with `UNSUPPORTED`.
#[derive(Clone)]
pub struct Schemas {
    cluster: Arc<Cluster>,
    includes_deleted: bool,
    is_serialized: bool,
}

impl std::fmt::Debug for Schemas {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Schemas").finish_non_exhaustive()
    }
}

/// What a registration may ask beside the schema. See [`Schemas::register_with`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Registration {
    /// Ignore orders that mean nothing, also if the settings do not say so.
    pub normalize: bool,
    /// The version that it must get.
    pub version: Option<u32>,
    /// In [`Mode::Import`], the id that it keeps.
    pub id: Option<u32>,
    /// In [`Mode::Import`], the GUID that it keeps.
    pub guid: Option<Uuid>,
    /// With an id, whether a new version is soft-deleted from the start.
    pub is_deleted: bool,
}

/// A version with its schema.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VersionedSchema {
    /// The version.
    pub version: Version,
    /// Its schema, as it is stored.
    pub schema: Registered,
    /// From [`Schemas::version`] only: the ids of the schemas in use that refer to it.
    pub referenced_by: Vec<u32>,
}

impl Client {
    /// The schema registry. Needs the feature `schemas`.
    #[must_use]
    pub fn schemas(&self) -> Schemas {
        Schemas {
            cluster: Arc::clone(&self.cluster),
            includes_deleted: false,
            is_serialized: false,
        }
    }
}

impl Schemas {
    /// Whether soft-deleted versions are found and listed too; not unless set.
    #[must_use]
    pub fn include_deleted(mut self, includes: bool) -> Self {
        self.includes_deleted = includes;
        self
    }

    /// Whether [`schema`](Self::schema) and [`version`](Self::version) give a Protobuf schema as a
    /// `FileDescriptorProto` in base64; not unless set.
    #[must_use]
    pub fn serialized(mut self, is_serialized: bool) -> Self {
        self.is_serialized = is_serialized;
        self
    }

    /// Adds a schema to a subject, unless it is there, and returns its version.
    ///
    /// # Errors
    /// `INVALID_SCHEMA`; `INCOMPATIBLE_SCHEMA`, which says why; `POLICY_VIOLATION` for the mode.
    pub async fn register(&self, subject: &str, schema: &Definition) -> Result<Version, Error> {
        let registering = self.register_with(subject, schema, Registration::default());
        Ok(registering.await?.version)
    }

    /// The same with options.
    ///
    /// # Errors
    /// Also `DUPLICATE_RESOURCE` if the id or the version belongs to another schema.
    pub async fn register_with(
        &self,
        subject: &str,
        schema: &Definition,
        options: Registration,
    ) -> Result<VersionedSchema, Error> {
        let request = v1::RegisterSchemaRequest {
            subject: subject.to_owned(),
            definition: Some(schema.clone().into()),
            normalize: options.normalize,
            id: options.id.unwrap_or(0),
            version: options.version.unwrap_or(0),
            guid: options.guid.map(guid_bytes).unwrap_or_default(),
            deleted: options.is_deleted,
        };
        let answer = self
            .cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await?;
        versioned(answer.version, answer.schema, Vec::new())
    }

    /// The version of a subject that has this schema, ignoring orders that mean nothing.
    ///
    /// # Errors
    /// `RESOURCE_NOT_FOUND` if none has.
    pub async fn find(&self, subject: &str, schema: &Definition) -> Result<VersionedSchema, Error> {
        let request = v1::FindSchemaRequest {
            subject: subject.to_owned(),
            definition: Some(schema.clone().into()),
            include_deleted: self.includes_deleted,
        };
        let answer = self
            .cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await?;
        versioned(answer.version, answer.schema, Vec::new())
    }

    /// Why a schema may not follow a version of a subject, or without one why it could not be
    /// registered: sentences for people, and none if it is compatible.
    ///
    /// # Errors
    /// `INVALID_SCHEMA`.
    pub async fn check(
        &self,
        subject: &str,
        schema: &Definition,
        version: Option<u32>,
    ) -> Result<Vec<String>, Error> {
        let request = v1::CheckSchemaRequest {
            subject: subject.to_owned(),
            definition: Some(schema.clone().into()),
            version,
        };
        Ok(self
            .cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await?
            .problems)
    }

    /// A version of a subject, which may be [`LATEST`].
    ///
    /// # Errors
    /// `RESOURCE_NOT_FOUND`.
    pub async fn version(&self, subject: &str, version: u32) -> Result<VersionedSchema, Error> {
        let request = v1::GetSchemaVersionRequest {
            subject: subject.to_owned(),
            version,
            include_deleted: self.includes_deleted,
            serialized: self.is_serialized,
        };
        let answer = self
            .cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await?;
        versioned(answer.version, answer.schema, answer.referenced_by)
    }

    /// The versions of a subject, or of all that may be described, by subject and number.
    ///
    /// # Errors
    /// `RESOURCE_NOT_FOUND` if the subject has none.
    pub async fn versions(&self, subject: Option<&str>) -> Result<Vec<Version>, Error> {
        let request = v1::ListSchemaVersionsRequest {
            subject: scope(subject)?,
            include_deleted: self.includes_deleted,
        };
        let answer = self
            .cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await?;
        self.listed(answer.versions)
    }

    /// A schema, also if its versions are soft-deleted.
    ///
    /// # Errors
    /// `RESOURCE_NOT_FOUND`.
    pub async fn schema(&self, id: SchemaId) -> Result<Registered, Error> {
        let answer = self
            .get(id, |it| it.serialized = self.is_serialized)
            .await?;
        Ok(answer.schema.unwrap_or_default().try_into()?)
    }

    /// An Avro schema's text with the types of its references written into it. Other formats cannot
    /// do without their references, and keep their text.
    ///
    /// # Errors
    /// `RESOURCE_NOT_FOUND`; `INVALID_SCHEMA` if that text would be nested too deeply.
    pub async fn resolved_text(&self, id: SchemaId) -> Result<String, Error> {
        let text = self.model(id).await?.resolved_text().map_err(|why| {
            let problem = format!("the schema {id} cannot be written as one text: {why}");
            ApiError::new(Reason::InvalidSchema, problem)
        })?;
        Ok(text)
    }

    /// The keywords and patterns of a JSON Schema that records are not checked against: a sentence
    /// for each.
    ///
    /// # Errors
    /// `RESOURCE_NOT_FOUND`.
    pub async fn unenforced(&self, id: SchemaId) -> Result<Vec<String>, Error> {
        Ok(self.model(id).await?.unenforced())
    }

    /// The versions that have a schema.
    ///
    /// # Errors
    /// `RESOURCE_NOT_FOUND`.
    pub async fn versions_with(&self, id: SchemaId) -> Result<Vec<Version>, Error> {
        self.listed(self.get(id, |it| it.with_versions = true).await?.versions)
    }

    /// Soft-deletes a version of a subject, or all, and returns their numbers. Records that were
    /// written with them stay readable.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if another schema refers to one.
    pub async fn delete(&self, subject: &str, version: Option<u32>) -> Result<Vec<u32>, Error> {
        self.remove(subject, version, false).await
    }

    /// Removes what is soft-deleted. Records that were written with a schema that no version has
    /// any more can never be decoded again.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` also if one is not soft-deleted.
    pub async fn delete_permanently(
        &self,
        subject: &str,
        version: Option<u32>,
    ) -> Result<Vec<u32>, Error> {
        self.remove(subject, version, true).await
    }

    /// What a subject or the registry sets itself, and what holds for it.
    ///
    /// # Errors
    /// Those of any request.
    pub async fn settings(&self, subject: Option<&str>) -> Result<(Settings, Settings), Error> {
        let subject = scope(subject)?;
        let request = v1::GetSchemaSettingsRequest { subject };
        let answer = self
            .cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await?;
        let read = |it: Option<v1::SchemaSettings>| Settings::try_from(it.unwrap_or_default());
        Ok((read(answer.own)?, read(answer.effective)?))
    }

    /// Changes the settings of a subject or of the registry. Only with `force` does
    /// [`Mode::Import`] begin where there are schemas.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` for the mode.
    pub async fn alter_settings(
        &self,
        subject: Option<&str>,
        set: Settings,
        unset: &[Setting],
        force: bool,
    ) -> Result<(), Error> {
        let request = v1::AlterSchemaSettingsRequest {
            subject: scope(subject)?,
            set: Some(set.into()),
            unset: unset.iter().map(ToString::to_string).collect(),
            force,
        };
        self.cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await?;
        Ok(())
    }

    /// Takes over from a registry that is lost: skips the ids that it may have given out, and sets
    /// [`Mode::ReadWrite`]. Returns the id above which new schemas get theirs.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the registry is read-only.
    pub async fn finish_import(&self) -> Result<u32, Error> {
        let request = v1::FinishSchemaImportRequest {};
        Ok(self
            .cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await?
            .skipped_to)
    }

    async fn remove(
        &self,
        subject: &str,
        version: Option<u32>,
        permanent: bool,
    ) -> Result<Vec<u32>, Error> {
        let request = v1::DeleteSchemaVersionsRequest {
            subject: subject.to_owned(),
            version,
            permanent,
        };
        Ok(self
            .cluster
            .call(Route::Any(Repeat::Unsafe), &request)
            .await?
            .versions)
    }

    async fn get(
        &self,
        id: SchemaId,
        add_wishes: impl FnOnce(&mut v1::GetSchemaRequest),
    ) -> Result<v1::GetSchemaResponse, Error> {
        let mut request = v1::GetSchemaRequest::default();
        match id {
            SchemaId::Number(id) => request.id = id,
            SchemaId::Guid(guid) => request.guid = guid_bytes(guid),
        }
        add_wishes(&mut request);
        self.cluster.call(Route::Any(Repeat::Safe), &request).await
    }

    /// A schema, parsed with all that it refers to.
    async fn model(&self, id: SchemaId) -> Result<Arc<Schema>, Error> {
        let answer = self.get(id, |it| it.with_imports = true).await?;
        let Definition { format, text, .. } =
            Registered::try_from(answer.schema.unwrap_or_default())?.definition;
        let imports = answer.imports.iter().map(|it| Import {
            name: &it.name,
            text: &it.text,
        });
        let imports = Vec::from_iter(imports);
        let model = Schema::parse(format, &text, &imports).map_err(|why| {
            let problem = format!("the schema {id} cannot be parsed: {why}");
            ApiError::new(Reason::InvalidSchema, problem)
        })?;
        Ok(Arc::new(model))
    }

    fn listed(&self, versions: Vec<v1::SchemaVersion>) -> Result<Vec<Version>, Error> {
        let wanted = (versions.into_iter()).filter(|it| self.includes_deleted || !it.deleted);
        Ok(wanted.map(Version::try_from).collect::<Result<_, _>>()?)
    }
}

/// An empty name would mean the whole registry.
fn scope(subject: Option<&str>) -> Result<String, Error> {
    match subject {
        Some("") => Err(Error::config("subject", "it must not be empty")),
        _ => Ok(subject.unwrap_or_default().to_owned()),
    }
}

fn guid_bytes(guid: Uuid) -> Bytes {
    Bytes::copy_from_slice(guid.as_bytes())
}

fn versioned(
    version: Option<v1::SchemaVersion>,
    schema: Option<v1::RegisteredSchema>,
    referenced_by: Vec<u32>,
) -> Result<VersionedSchema, Error> {
    Ok(VersionedSchema {
        version: version.unwrap_or_default().try_into()?,
        schema: schema.unwrap_or_default().try_into()?,
        referenced_by,
    })
}
