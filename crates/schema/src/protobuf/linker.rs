//! Finds what each name in a file and its imports refers to, and makes [`Types`] of them.

use std::collections::{BTreeSet, HashMap};

use highwater_proto::SortIndirect as _;

use super::file::{
    Enum, Field, File, Label, Literal, MAX_NAME_BYTES, PACKED, Scope, TypeName, camel_case,
    qualified, quoted,
};
use super::options::{self, Interpreter};
use super::sources::{Source, Sources, in_file};
use super::symbols::{Meaning, ROOT, Symbols};
use super::types::{EnumType, Kind, Member, MessageType, Nesting, Types};
use super::well_known;
use crate::{Import, InvalidSchema};

pub(super) struct Linked {
    /// With full names and uniform options.
    pub file: File,
    /// Those of the file and of its imports.
    pub types: Types,
    /// Mistakes in the file's imports, services, extensions and options.
    pub violations: Vec<String>,
}

pub(super) fn link(file: File, references: &[Import<'_>]) -> Result<Linked, InvalidSchema> {
    let mut sources = Sources::new(references);
    let own = sources.add("", file)?;
    // A missing import is the likely cause of whatever else is wrong.
    let missing = sources.first_missing.take();
    link_sources(sources, own).map_err(|error| missing.map_or(error, InvalidSchema))
}

fn link_sources(mut sources: Sources<'_>, own: usize) -> Result<Linked, InvalidSchema> {
    let mut linker = Linker {
        symbols: Symbols::new(),
        types: Types::default(),
        violations: Vec::new(),
    };
    let mut packages = Vec::new();
    for (index, source) in sources.all.iter().enumerate() {
        let (package, messages) = linker.declare_file(source, index)?;
        packages.push(package);
        // The schema's own file is the last.
        linker.types.outermost = messages;
    }
    let (messages, enums) = (linker.types.messages.len(), linker.types.enums.len());
    // Options need no import. The types that define them are dropped again below.
    if !linker
        .types
        .by_name
        .contains_key("google.protobuf.FileOptions")
    {
        let index = sources.add_descriptor_proto()?;
        packages.push(linker.declare_file(&sources.all[index], index)?.0);
    }
    for (index, (source, package)) in sources.all.iter_mut().zip(&packages).enumerate() {
        let context = Context {
            is_own: index == own,
            visible: &source.visible,
            is_proto3: source.file.is_proto3,
        };
        let linked = linker.link_file(&mut source.file, *package, &context);
        linked.map_err(|problem| in_file(&source.path, problem))?;
    }
    let Linker {
        symbols,
        mut types,
        violations,
    } = linker;
    for message in &mut types.messages {
        index_members(message).map_err(InvalidSchema)?;
    }
    for index in 0..types.messages.len() {
        types.messages[index].form = well_known::form(&types, &types.messages[index]);
    }
    let mut source = sources.all.swap_remove(own);
    let interpreter = Interpreter::new(&types, &symbols, &source.visible);
    let in_options = interpreter
        .file(&mut source.file, packages[own])
        .map_err(InvalidSchema)?;
    types.messages.truncate(messages);
    types.messages.shrink_to_fit();
    types.enums.truncate(enums);
    types.by_name.retain(|_, index| *index < messages);
    Ok(Linked {
        file: source.file,
        types,
        violations: [sources.violations, violations, in_options].concat(),
    })
}

struct Linker {
    symbols: Symbols,
    types: Types,
    violations: Vec<String>,
}

/// The file that is being linked.
struct Context<'a> {
    /// Whether it is the schema itself and not an import.
    is_own: bool,
    visible: &'a BTreeSet<usize>,
    is_proto3: bool,
}

impl Linker {
    /// Returns the scope of its package, and its messages.
    fn declare_file(
        &mut self,
        source: &Source,
        index: usize,
    ) -> Result<(usize, Nesting), InvalidSchema> {
        let (file, blame) = (&source.file, |problem| in_file(&source.path, problem));
        let mut package = ROOT;
        for part in file.package.split('.').filter(|_| !file.package.is_empty()) {
            package = self
                .symbols
                .declare(package, part, Meaning::Package, index)
                .map_err(blame)?;
        }
        for service in &file.services {
            self.symbols
                .declare(package, &service.name, Meaning::Service, index)
                .map_err(blame)?;
        }
        let first = self.types.messages.len();
        let messages = self.declare_scope(&file.scope, package, index);
        for message in &mut self.types.messages[first..] {
            message.package_bytes = file.package.len();
        }
        Ok((package, messages.map_err(blame)?))
    }

    fn declare_scope(
        &mut self,
        scope: &Scope,
        at: usize,
        source: usize,
    ) -> Result<Nesting, String> {
        let mut nesting = Nesting::default();
        for message in &scope.messages {
            let index = self.types.messages.len();
            let inner = self
                .symbols
                .declare(at, &message.name, Meaning::Message(index), source)?;
            let name = self.symbols.get(inner).name.clone();
            let mut extension_ranges = message.extension_ranges.clone();
            extension_ranges.sort_indirect_by_key(|range| *range.start());
            let is_map_entry = message.as_map_entry().is_some();
            self.types.by_name.insert(name.clone(), index);
            self.types.messages.push(MessageType {
                name,
                oneofs: message
                    .oneofs
                    .iter()
                    .map(|oneof| oneof.name.clone())
                    .collect(),
                extension_ranges: if is_map_entry {
                    Vec::new()
                } else {
                    extension_ranges
                },
                is_map_entry,
                ..MessageType::default()
            });
            self.types.messages[index].nested =
                self.declare_scope(&message.scope, inner, source)?;
            nesting.all.push(index);
            nesting.declared.extend((!is_map_entry).then_some(index));
        }
        for one in &scope.enums {
            let meaning = Meaning::Enum(self.types.enums.len());
            let inner = self.symbols.declare(at, &one.name, meaning, source)?;
            self.types
                .enums
                .push(enum_type(&self.symbols.get(inner).name, one));
        }
        for extension in &scope.extensions {
            self.symbols
                .declare(at, &extension.name, Meaning::Extension, source)?;
        }
        Ok(nesting)
    }

    fn link_file(
        &mut self,
        file: &mut File,
        at: usize,
        context: &Context<'_>,
    ) -> Result<(), String> {
        for method in file
            .services
            .iter_mut()
            .flat_map(|service| &mut service.methods)
        {
            for argument in [&mut method.input, &mut method.output] {
                if let Err(problem) = self.link_message_name(&mut argument.message, at, context) {
                    self.tolerate(format!("method {}: {problem}", method.name), context)?;
                }
            }
        }
        self.link_scope(&mut file.scope, at, context)
    }

    /// Notes a name that is not known and that no record depends on. The name stays as written.
    fn tolerate(&mut self, violation: String, context: &Context<'_>) -> Result<(), String> {
        if !context.is_own {
            return Ok(());
        }
        if self.violations.len() == options::MAX_VIOLATIONS {
            return Err(violation);
        }
        self.violations.push(violation);
        Ok(())
    }

    fn link_scope(
        &mut self,
        scope: &mut Scope,
        at: usize,
        context: &Context<'_>,
    ) -> Result<(), String> {
        for message in &mut scope.messages {
            let inner = self.symbols.inner(at, &message.name);
            let index = self.types.by_name[&self.symbols.get(inner).name];
            for field in &mut message.fields {
                field.oneof = field.oneof.filter(|oneof| *oneof < message.oneofs.len());
                let member = self.member(field, inner, context);
                let member = member.map_err(|problem| self.in_field(inner, field, &problem))?;
                self.types.messages[index].members.push(member);
            }
            self.link_scope(&mut message.scope, inner, context)?;
        }
        for field in &mut scope.extensions {
            let linked = self.link_extension(field, at, context);
            linked.map_err(|problem| self.in_field(at, field, &problem))?;
        }
        Ok(())
    }

    fn link_extension(
        &mut self,
        field: &mut Field,
        at: usize,
        context: &Context<'_>,
    ) -> Result<(), String> {
        field.oneof = None;
        let mut member = self.member(field, at, context)?;
        let index = match self.link_message_name(&mut field.extendee, at, context) {
            Ok(index) => index,
            Err(problem) => return self.tolerate(self.in_field(at, field, &problem), context),
        };
        member.name = format!("[{}]", qualified(&self.symbols.get(at).name, &field.name));
        member.json_name.clone_from(&member.name);
        if member.label == Label::None {
            member.label = Label::Optional;
        }
        let extended = &mut self.types.messages[index];
        if !extended.is_extension_number(field.number) {
            let (name, number) = (&extended.name, field.number);
            return Err(format!(
                "{name} does not leave the number {number} to extensions"
            ));
        }
        extended.members.push(member);
        Ok(())
    }

    fn member(
        &self,
        field: &mut Field,
        at: usize,
        context: &Context<'_>,
    ) -> Result<Member, String> {
        let kind = self.link_type(&mut field.kind, at, context)?;
        field
            .json_name
            .take_if(|name| *name == camel_case(&field.name));
        if field
            .json_name
            .as_ref()
            .is_some_and(|name| name.len() > MAX_NAME_BYTES)
        {
            return Err(format!(
                "its JSON name has more than {MAX_NAME_BYTES} bytes"
            ));
        }
        if let Some(default) = &mut field.default {
            *default = self.default(kind, default)?;
        }
        let has_presence = field.oneof.is_some() || kind.message().is_some();
        let is_packed = field.options.flag(PACKED).unwrap_or(context.is_proto3);
        Ok(Member {
            name: field.name.clone(),
            json_name: field.json_name(),
            number: field.number,
            label: match field.label {
                Label::None if has_presence => Label::Optional,
                label => label,
            },
            kind,
            oneof: field.oneof,
            is_packed: is_packed && field.label == Label::Repeated && kind.is_number(),
        })
    }

    /// The uniform spelling of a default. An enum's keeps its name, which may be an alias.
    fn default(&self, kind: Kind, value: &Literal) -> Result<Literal, String> {
        let uniform = match (kind, value) {
            (Kind::Enum(index), Literal::Word(name)) => self.types.enums[index]
                .numbers
                .get(name)
                .map(|_| value.clone()),
            (Kind::Scalar(_), Literal::Text(_)) if !kind.is_number() => Some(value.clone()),
            (Kind::Scalar(scalar), Literal::Word(word)) => {
                options::parse_scalar(scalar, word).map(|bits| Literal::Word(scalar.format(bits)))
            }
            _ => None,
        };
        uniform.ok_or_else(|| format!("its default is no value of {}", self.types.name_of(kind)))
    }

    fn link_type(
        &self,
        kind: &mut TypeName,
        at: usize,
        context: &Context<'_>,
    ) -> Result<Kind, String> {
        match kind {
            TypeName::Scalar(scalar) => Ok(Kind::Scalar(*scalar)),
            TypeName::Group(name) => self.link_message_name(name, at, context).map(Kind::Group),
            TypeName::Message(name) | TypeName::Enum(name) => {
                let linked = self.link_name(name, at, context)?;
                if let Kind::Enum(_) = linked {
                    *kind = TypeName::Enum(std::mem::take(name));
                }
                Ok(linked)
            }
        }
    }

    fn link_message_name(
        &self,
        name: &mut String,
        at: usize,
        context: &Context<'_>,
    ) -> Result<usize, String> {
        let message = self.link_name(name, at, context)?.message();
        message.ok_or_else(|| format!("{} is not a message", quoted(name)))
    }

    fn link_name(
        &self,
        name: &mut String,
        at: usize,
        context: &Context<'_>,
    ) -> Result<Kind, String> {
        let kind_of = |meaning| match meaning {
            Meaning::Message(index) => Some(Kind::Message(index)),
            Meaning::Enum(index) => Some(Kind::Enum(index)),
            _ => None,
        };
        let symbol = self
            .symbols
            .resolve(at, name, context.visible, |one| kind_of(one).is_some());
        let kind = symbol
            .and_then(|symbol| kind_of(symbol.meaning))
            .ok_or_else(|| {
                format!(
                    "the type {} is not known: declare it, or import its file",
                    quoted(name)
                )
            })?;
        *name = format!(".{}", self.types.name_of(kind));
        Ok(kind)
    }

    fn in_field(&self, at: usize, field: &Field, problem: &str) -> String {
        format!(
            "field {}: {problem}",
            qualified(&self.symbols.get(at).name, &field.name)
        )
    }
}

fn enum_type(name: &str, declared: &Enum) -> EnumType {
    let values = declared.values.iter().rev();
    EnumType {
        name: name.to_owned(),
        numbers: values
            .clone()
            .map(|value| (value.name.clone(), value.number))
            .collect(),
        names: values
            .map(|value| (value.number, value.name.clone()))
            .collect(),
    }
}

fn index_members(message: &mut MessageType) -> Result<(), String> {
    message.members.sort_indirect_by_key(|member| member.number);
    let mut pairs = message.members.array_windows();
    if let Some([one, other]) = pairs.find(|[one, other]| one.number == other.number) {
        return Err(format!(
            "message {}: the fields {} and {} both have the number {}",
            message.name, one.name, other.name, one.number
        ));
    }
    let mut by_name = HashMap::new();
    for (index, member) in message.members.iter().enumerate() {
        by_name.insert(member.name.clone(), index);
        by_name.entry(member.json_name.clone()).or_insert(index);
        match member.label {
            Label::Required => message.required.push(index),
            Label::None | Label::Repeated if !member.name.starts_with('[') => {
                message.implicit.push(index);
            }
            _ => {}
        }
    }
    message.by_name = by_name;
    Ok(())
}
