//! A schema of any format.

use crate::limits::{MAX_IMPORTED_BYTES, MAX_IMPORTS, MAX_SCHEMA_BYTES};
use crate::{Format, InvalidData, InvalidSchema, avro, json, protobuf};

/// A schema that another refers to.
#[derive(Clone, Copy, Debug)]
pub struct Import<'a> {
    /// What the other calls it: an Avro type's full name, the path of an `import`, a `$ref`'s URL.
    pub name: &'a str,
    /// The schema itself.
    pub text: &'a str,
}

/// A parsed schema with all that it refers to.
#[derive(Debug)]
pub struct Schema {
    model: Model,
    text_bytes: usize,
}

#[derive(Debug)]
enum Model {
    Avro(avro::Schema),
    Json(json::Schema),
    Protobuf(protobuf::Schema),
}

impl Schema {
    /// `imports` are all schemas that `text` refers to, also through others, each behind those that
    /// it needs itself.
    pub fn parse(
        format: Format,
        text: &str,
        imports: &[Import<'_>],
    ) -> Result<Self, InvalidSchema> {
        let imported: usize = imports.iter().map(|import| import.text.len()).sum();
        if text.len() > MAX_SCHEMA_BYTES {
            return Err(InvalidSchema(format!(
                "it has more than {MAX_SCHEMA_BYTES} bytes"
            )));
        }
        if imports.len() > MAX_IMPORTS || imported > MAX_IMPORTED_BYTES {
            return Err(InvalidSchema(format!(
                "it refers to more than {MAX_IMPORTS} schemas or {MAX_IMPORTED_BYTES} bytes"
            )));
        }
        // Editors on Windows write it.
        let text = text.trim_start_matches('\u{feff}');
        let model = match format {
            Format::Avro => Model::Avro(avro::Schema::parse(text, imports)?),
            Format::Json => Model::Json(json::Schema::parse(text, imports)?),
            Format::Protobuf => Model::Protobuf(protobuf::Schema::parse(text, imports)?),
        };
        let text_bytes = text.len() + imported;
        Ok(Self { model, text_bytes })
    }

    /// About the memory that it takes, for caches.
    pub fn memory_bytes(&self) -> usize {
        // Protobuf has imports that are built in.
        const LEAST_BYTES: usize = 32 << 10;
        const BYTES_PER_TEXT_BYTE: usize = 16;
        LEAST_BYTES
            + match &self.model {
                Model::Json(schema) => 2 * self.text_bytes + schema.model_bytes(),
                _ => BYTES_PER_TEXT_BYTE * self.text_bytes,
            }
    }

    /// Its language.
    pub fn format(&self) -> Format {
        match &self.model {
            Model::Avro(_) => Format::Avro,
            Model::Json(_) => Format::Json,
            Model::Protobuf(_) => Format::Protobuf,
        }
    }

    /// The text that a registry serves. Two schemas with the same references are the same if their
    /// texts are. Parsing it gives the same text again.
    pub fn text(&self) -> String {
        match &self.model {
            Model::Avro(schema) => schema.text(),
            Model::Json(schema) => schema.text(),
            Model::Protobuf(schema) => schema.text(),
        }
    }

    /// The text with those orders and spellings made uniform that mean nothing.
    pub fn normalized_text(&self) -> String {
        match &self.model {
            Model::Avro(schema) => schema.normalized_text(),
            Model::Json(schema) => schema.normalized_text(),
            Model::Protobuf(schema) => schema.normalized_text(),
        }
    }

    /// For Protobuf, its `FileDescriptorProto` in base64, which `parse` also takes.
    pub fn serialized(&self) -> Option<String> {
        match &self.model {
            Model::Protobuf(schema) => Some(schema.serialized()),
            _ => None,
        }
    }

    /// Why a program with this schema might not read what was written with `writer`: a sentence for
    /// each problem, and none if it reads all.
    pub fn problems_reading(&self, writer: &Self) -> Vec<String> {
        match (&self.model, &writer.model) {
            (Model::Avro(reader), Model::Avro(writer)) => reader.problems_reading(writer),
            (Model::Json(reader), Model::Json(writer)) => reader.problems_reading(writer),
            (Model::Protobuf(reader), Model::Protobuf(writer)) => reader.problems_reading(writer),
            _ => vec![format!(
                "the reader's schema is {} and the writer's is {}",
                self.format(),
                writer.format()
            )],
        }
    }

    /// The indexes by which records name a Protobuf message: of the one called `name`, or of the
    /// first. Other formats have none.
    pub fn message_indexes(&self, name: Option<&str>) -> Result<Vec<usize>, InvalidData> {
        match (&self.model, name) {
            (Model::Protobuf(schema), _) => schema.message_indexes(name),
            (_, None) => Ok(Vec::new()),
            (_, Some(_)) => Err(InvalidData::new("only Protobuf schemas have messages")),
        }
    }

    /// Appends `value` in the schema's encoding. After an error, `data` may end in a part of it.
    pub fn encode(
        &self,
        message: &[usize],
        value: &serde_json::Value,
        data: &mut Vec<u8>,
    ) -> Result<(), InvalidData> {
        match &self.model {
            Model::Avro(schema) => schema.encode(value, data),
            Model::Json(schema) => schema.encode(value.to_string().as_bytes(), data),
            Model::Protobuf(schema) => schema.encode(message, value, data),
        }
    }

    /// The same for a value that is written as JSON.
    pub fn encode_json(
        &self,
        message: &[usize],
        json: &[u8],
        data: &mut Vec<u8>,
    ) -> Result<(), InvalidData> {
        if let Model::Json(schema) = &self.model {
            return schema.encode(json, data);
        }
        let malformed = |why| InvalidData::new(format!("it is not JSON: {why}"));
        self.encode(
            message,
            &serde_json::from_slice(json).map_err(malformed)?,
            data,
        )
    }

    /// `data` as one line of JSON, in the form that `encode` takes.
    pub fn decode(&self, message: &[usize], data: &[u8]) -> Result<String, InvalidData> {
        match &self.model {
            Model::Avro(schema) => schema.decode(data),
            Model::Json(schema) => schema.decode(data),
            Model::Protobuf(schema) => schema.decode(message, data),
        }
    }

    /// Whether `data` is a whole value of the schema, and nothing more.
    pub fn validate(&self, message: &[usize], data: &[u8]) -> Result<(), InvalidData> {
        match &self.model {
            Model::Avro(schema) => schema.validate(data),
            Model::Json(schema) => schema.validate(data),
            Model::Protobuf(schema) => schema.validate(message, data),
        }
    }
}
