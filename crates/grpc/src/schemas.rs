//! The schema registry.

use highwater_operations::{self as ops, Registration, SchemaDetails, SettingsChange};
use highwater_proto::{ApiError, Reason, v1};
use highwater_schema::{Definition, SchemaId, Setting, Settings};
use tonic::{Request, Response, Status};
use uuid::Uuid;

use super::decode::caller;

/// The schema service.
pub(crate) struct Schemas(pub(crate) ops::Schemas);

impl Schemas {
    pub(crate) async fn register_schema(
        &self,
        request: Request<v1::RegisterSchemaRequest>,
    ) -> Result<Response<v1::RegisterSchemaResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.into_inner());
        let registration = Registration {
            subject: asked.subject,
            definition: definition(asked.definition)?,
            normalize: asked.normalize,
            version: Some(asked.version).filter(|it| *it != 0),
            id: Some(asked.id).filter(|it| *it != 0),
            guid: guid(&asked.guid)?,
            is_deleted: asked.deleted,
        };
        let (version, schema) = self.0.register(&caller, registration).await?;
        Ok(Response::new(v1::RegisterSchemaResponse {
            version: Some(version.into()),
            schema: Some(schema.into()),
        }))
    }

    pub(crate) async fn find_schema(
        &self,
        request: Request<v1::FindSchemaRequest>,
    ) -> Result<Response<v1::FindSchemaResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.into_inner());
        let (definition, deleted) = (definition(asked.definition)?, asked.include_deleted);
        let finding = self.0.find(&caller, asked.subject, definition, deleted);
        let (version, schema) = finding.await?;
        Ok(Response::new(v1::FindSchemaResponse {
            version: Some(version.into()),
            schema: Some(schema.into()),
        }))
    }

    pub(crate) async fn check_schema(
        &self,
        request: Request<v1::CheckSchemaRequest>,
    ) -> Result<Response<v1::CheckSchemaResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.into_inner());
        let definition = definition(asked.definition)?;
        let checking = self
            .0
            .check(&caller, asked.subject, definition, asked.version);
        let problems = checking.await?;
        Ok(Response::new(v1::CheckSchemaResponse { problems }))
    }

    pub(crate) async fn get_schema(
        &self,
        request: Request<v1::GetSchemaRequest>,
    ) -> Result<Response<v1::GetSchemaResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.into_inner());
        let id = guid(&asked.guid)?.map_or(SchemaId::Number(asked.id), SchemaId::Guid);
        let wanted = SchemaDetails {
            serialized: asked.serialized,
            imports: asked.with_imports,
            versions: asked.with_versions,
        };
        let found = self.0.schema(&caller, id, wanted).await?;
        let import = |(name, text)| v1::SchemaImport { name, text };
        Ok(Response::new(v1::GetSchemaResponse {
            schema: Some(found.schema.into()),
            imports: found.imports.into_iter().map(import).collect(),
            versions: found.versions.into_iter().map(Into::into).collect(),
        }))
    }

    pub(crate) async fn get_schema_version(
        &self,
        request: Request<v1::GetSchemaVersionRequest>,
    ) -> Result<Response<v1::GetSchemaVersionResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.into_inner());
        let (named, deleted) = ((&*asked.subject, asked.version), asked.include_deleted);
        let finding = self.0.version(&caller, named, deleted, asked.serialized);
        let (version, schema, referenced_by) = finding.await?;
        Ok(Response::new(v1::GetSchemaVersionResponse {
            version: Some(version.into()),
            schema: Some(schema.into()),
            referenced_by,
        }))
    }

    pub(crate) async fn list_schema_versions(
        &self,
        request: Request<v1::ListSchemaVersionsRequest>,
    ) -> Result<Response<v1::ListSchemaVersionsResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.into_inner());
        let listing = self
            .0
            .versions(&caller, &asked.subject, asked.include_deleted);
        let versions = listing.await?.into_iter().map(Into::into).collect();
        Ok(Response::new(v1::ListSchemaVersionsResponse { versions }))
    }

    pub(crate) async fn delete_schema_versions(
        &self,
        request: Request<v1::DeleteSchemaVersionsRequest>,
    ) -> Result<Response<v1::DeleteSchemaVersionsResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.into_inner());
        let deleting = self
            .0
            .delete(&caller, asked.subject, asked.version, asked.permanent);
        let versions = deleting.await?;
        Ok(Response::new(v1::DeleteSchemaVersionsResponse { versions }))
    }

    pub(crate) async fn get_schema_settings(
        &self,
        request: Request<v1::GetSchemaSettingsRequest>,
    ) -> Result<Response<v1::GetSchemaSettingsResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.into_inner());
        let (own, effective) = self.0.settings(&caller, &asked.subject).await?;
        Ok(Response::new(v1::GetSchemaSettingsResponse {
            own: Some(own.into()),
            effective: Some(effective.into()),
        }))
    }

    pub(crate) async fn alter_schema_settings(
        &self,
        request: Request<v1::AlterSchemaSettingsRequest>,
    ) -> Result<Response<v1::AlterSchemaSettingsResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.into_inner());
        let unset = asked.unset.iter().map(|name| name.parse::<Setting>());
        let change = SettingsChange {
            subject: asked.subject,
            set: Settings::try_from(asked.set.unwrap_or_default())?,
            unset: unset.collect::<Result<_, _>>().map_err(ApiError::from)?,
            force: asked.force,
        };
        self.0.alter(&caller, change).await?;
        Ok(Response::new(v1::AlterSchemaSettingsResponse {}))
    }

    pub(crate) async fn finish_schema_import(
        &self,
        request: Request<v1::FinishSchemaImportRequest>,
    ) -> Result<Response<v1::FinishSchemaImportResponse>, Status> {
        let skipped_to = self.0.finish_import(&caller(&request)?).await?;
        Ok(Response::new(v1::FinishSchemaImportResponse { skipped_to }))
    }
}

fn definition(message: Option<v1::SchemaDefinition>) -> Result<Definition, ApiError> {
    message.unwrap_or_default().try_into()
}

fn guid(bytes: &[u8]) -> Result<Option<Uuid>, ApiError> {
    let guid = (!bytes.is_empty()).then(|| Uuid::from_slice(bytes));
    let wrong = |_| ApiError::new(Reason::InvalidRequest, "a GUID has 16 bytes");
    guid.transpose().map_err(wrong)
}
