//! Protocol Buffers: proto2 and proto3, as `.proto` text or as a `FileDescriptorProto` in base64.
//!
//! Both forms are read into a [`File`]. Linking gives it full type names and uniform options, so
//! that both print as the same text, and makes the [`Types`] by which records are read and written.
//!
//! `protox` and `prost-reflect` are not used, since they trust their input: deep nesting or a file
//! that publicly imports itself overflows the stack, and public imports take exponential time.
//!
//! Left out: editions, message sets, the options of extension ranges, and an `Any` that is written
//! out within an option.

mod compatibility;
mod decode;
mod descriptor;
mod encode;
mod file;
mod linker;
mod normalize;
mod options;
mod parser;
mod printer;
mod rules;
mod scalar;
mod scanner;
mod sources;
mod symbols;
#[cfg(test)]
mod tests;
mod types;
mod validate;
mod well_known;
mod wire;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use self::file::{File, Message, qualified, quoted};
use self::types::{MessageType, Nesting, Types};
use self::validate::Validator;
use crate::limits::{MAX_DEPTH, MAX_SCHEMA_BYTES};
use crate::{Import, InvalidData, InvalidSchema};

/// Names of messages that an error lists.
const MAX_LISTED_NAMES: usize = 20;

#[derive(Debug)]
pub(crate) struct Schema {
    file: Box<File>,
    types: Types,
}

impl Schema {
    /// What is kept is the schema that its own text gives, so whatever is served can be parsed.
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, InvalidSchema> {
        let mut schema = Self::link(text, imports)?;
        let printed = schema.text();
        if printed.len() > MAX_SCHEMA_BYTES {
            return Err(InvalidSchema(format!(
                "as text with full type names it has more than {MAX_SCHEMA_BYTES} bytes"
            )));
        }
        if printed != text {
            let unprintable =
                |why: &str| InvalidSchema(format!("it is no valid .proto text: {why}"));
            let outline = schema.outline();
            schema = Self::link(&printed, imports).map_err(|error| unprintable(&error.0))?;
            if schema.outline() != outline {
                return Err(unprintable(
                    "its maps or groups are not where their fields are",
                ));
            }
        }
        rules::check(&schema.file).map_err(InvalidSchema)?;
        Ok(schema)
    }

    pub(crate) fn text(&self) -> String {
        printer::print(&self.file)
    }

    pub(crate) fn normalized_text(&self) -> String {
        let mut file = self.file.clone();
        normalize::normalize(&mut file);
        printer::print(&file)
    }

    pub(crate) fn serialized(&self) -> String {
        STANDARD.encode(descriptor::write(&self.file))
    }

    pub(crate) fn problems_reading(&self, writer: &Self) -> Vec<String> {
        compatibility::problems(self, writer)
    }

    /// `name` is a full name, or the end of only one.
    pub(crate) fn message_indexes(&self, name: Option<&str>) -> Result<Vec<usize>, InvalidData> {
        let Some(name) = name else {
            return self.message(&[]).map(|_| vec![0]);
        };
        let (outline, name) = (self.outline(), name.trim_start_matches('.'));
        let end = format!(".{name}");
        let matches: Vec<_> = match outline.iter().find(|one| one.0 == name) {
            Some(exact) => vec![exact],
            None => outline.iter().filter(|one| one.0.ends_with(&end)).collect(),
        };
        let (problem, candidates) = match matches.as_slice() {
            [only] => return Ok(only.1.clone()),
            [] => ("no message", outline.iter().collect()),
            _ => ("several messages", matches),
        };
        let names = candidates.iter().take(MAX_LISTED_NAMES);
        let names: Vec<_> = names.map(|one| one.0.as_str()).collect();
        let names = if names.is_empty() {
            "none".to_owned()
        } else {
            names.join(", ")
        };
        let more = if candidates.len() > MAX_LISTED_NAMES {
            " and more"
        } else {
            ""
        };
        Err(InvalidData::new(format!(
            "the schema has {problem} called {}; it has {names}{more}",
            quoted(name)
        )))
    }

    pub(crate) fn encode(
        &self,
        message: &[usize],
        value: &serde_json::Value,
        data: &mut Vec<u8>,
    ) -> Result<(), InvalidData> {
        encode::Encoder(&self.types).message(self.message(message)?, value, 0, data)
    }

    pub(crate) fn decode(&self, message: &[usize], data: &[u8]) -> Result<String, InvalidData> {
        decode::decode(&self.types, self.message(message)?, data)
    }

    pub(crate) fn validate(&self, message: &[usize], data: &[u8]) -> Result<(), InvalidData> {
        let validator = Validator {
            types: &self.types,
            allows_unknown_fields: false,
        };
        validator.message(self.message(message)?, data, 0)
    }

    fn link(text: &str, imports: &[Import<'_>]) -> Result<Self, InvalidSchema> {
        let (file, types) = linker::link(sources::read(text)?, imports)?;
        let file = Box::new(file);
        Ok(Self { file, types })
    }

    /// Clients for Python and Go count the entries of maps among the nested messages, as a
    /// descriptor does. The one for Node does not. A record is never such an entry, so an index
    /// that names one was counted without them.
    fn message(&self, indexes: &[usize]) -> Result<&MessageType, InvalidData> {
        let indexes = if indexes.is_empty() { &[0] } else { indexes };
        let at = |list: &[usize], index: usize| list.get(index).map(|at| &self.types.messages[*at]);
        let find = |list: fn(&Nesting) -> &[usize]| {
            let (first, others) = indexes.split_first()?;
            let first = at(list(&self.types.outermost), *first)?;
            others
                .iter()
                .try_fold(first, |parent, index| at(list(&parent.nested), *index))
        };
        let counted = find(|nested| &nested.all).filter(|message| !message.is_map_entry);
        counted
            .or_else(|| find(|nested| &nested.declared))
            .ok_or_else(|| {
                let shown = &indexes[..indexes.len().min(MAX_DEPTH)];
                InvalidData::new(format!(
                    "the schema has no message with the indexes {shown:?}"
                ))
            })
    }

    /// The full name and the indexes of each message of the file, but for the entries of maps.
    fn outline(&self) -> Vec<(String, Vec<usize>)> {
        fn add(
            list: &[Message],
            parent: &str,
            path: &[usize],
            out: &mut Vec<(String, Vec<usize>)>,
        ) {
            for (index, message) in list.iter().enumerate() {
                if message.as_map_entry().is_none() {
                    let (name, path) =
                        (qualified(parent, &message.name), [path, &[index]].concat());
                    out.push((name.clone(), path.clone()));
                    add(&message.scope.messages, &name, &path, out);
                }
            }
        }
        let mut outline = Vec::new();
        add(
            &self.file.scope.messages,
            &self.file.package,
            &[],
            &mut outline,
        );
        outline
    }
}
