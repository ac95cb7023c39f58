//! The catalog's types in the messages of the protocol.

use highwater_proto::{ApiError, Reason, v1};
use uuid::Uuid;

use crate::{Definition, Format, Reference, Registered, Settings, UnknownName, Version};

impl From<UnknownName> for ApiError {
    fn from(unknown: UnknownName) -> Self {
        Self::new(Reason::InvalidRequest, unknown.to_string())
    }
}

impl From<Definition> for v1::SchemaDefinition {
    fn from(definition: Definition) -> Self {
        let reference = |it: Reference| v1::SchemaReference {
            name: it.name,
            subject: it.subject,
            version: it.version,
        };
        Self {
            format: definition.format.to_string(),
            text: definition.text,
            references: definition.references.into_iter().map(reference).collect(),
            metadata: definition.metadata.unwrap_or_default(),
        }
    }
}

impl TryFrom<v1::SchemaDefinition> for Definition {
    type Error = ApiError;

    fn try_from(message: v1::SchemaDefinition) -> Result<Self, ApiError> {
        let reference = |it: v1::SchemaReference| Reference {
            name: it.name,
            subject: it.subject,
            version: it.version,
        };
        Ok(Self {
            format: match message.format.as_str() {
                "" => Format::default(),
                name => name.parse()?,
            },
            text: message.text,
            references: message.references.into_iter().map(reference).collect(),
            metadata: Some(message.metadata).filter(|it| !it.is_empty()),
        })
    }
}

impl From<Registered> for v1::RegisteredSchema {
    fn from(schema: Registered) -> Self {
        Self {
            id: schema.id,
            guid: schema.guid.as_bytes().to_vec().into(),
            definition: Some(schema.definition.into()),
        }
    }
}

impl TryFrom<v1::RegisteredSchema> for Registered {
    type Error = ApiError;

    fn try_from(message: v1::RegisteredSchema) -> Result<Self, ApiError> {
        Ok(Self {
            id: message.id,
            guid: Uuid::from_slice(&message.guid).unwrap_or_default(),
            definition: message.definition.unwrap_or_default().try_into()?,
        })
    }
}

impl From<Version> for v1::SchemaVersion {
    fn from(version: Version) -> Self {
        Self {
            subject: version.subject,
            version: version.version,
            id: version.id,
            format: version.format.to_string(),
            deleted: version.is_deleted,
        }
    }
}

impl TryFrom<v1::SchemaVersion> for Version {
    type Error = ApiError;

    fn try_from(message: v1::SchemaVersion) -> Result<Self, ApiError> {
        Ok(Self {
            subject: message.subject,
            version: message.version,
            id: message.id,
            format: message.format.parse()?,
            is_deleted: message.deleted,
        })
    }
}

impl From<Settings> for v1::SchemaSettings {
    fn from(settings: Settings) -> Self {
        Self {
            compatibility: settings.compatibility.map(|it| it.to_string()),
            normalize: settings.normalize,
            mode: settings.mode.map(|it| it.to_string()),
        }
    }
}

impl TryFrom<v1::SchemaSettings> for Settings {
    type Error = ApiError;

    fn try_from(message: v1::SchemaSettings) -> Result<Self, ApiError> {
        Ok(Self {
            compatibility: message.compatibility.map(|it| it.parse()).transpose()?,
            normalize: message.normalize,
            mode: message.mode.map(|it| it.parse()).transpose()?,
        })
    }
}
