//! The grammar of `.proto` text: <https://protobuf.dev/reference/protobuf/proto2-spec/>, and that
//! of proto3. The options of extension ranges are read and dropped.

use std::ops::RangeInclusive;

use super::file::{
    Argument, Dependency, Enum, EnumValue, Field, File, Label, Literal, MAP_ENTRY,
    MAX_FIELD_NUMBER, MAX_NAME_BYTES, Message, Method, Oneof, Options, Reserved, Scope, Service,
    Setting, TypeName, camel_case, quoted,
};
use super::scalar::SCALARS;
use super::scanner::Scanner;
use super::wire;
use crate::InvalidSchema;

type Result<T> = std::result::Result<T, InvalidSchema>;

const NO_EDITIONS: &str =
    "Protobuf editions are not supported: use syntax = \"proto3\" or \"proto2\"";

pub(super) fn parse(text: &str) -> Result<File> {
    let text = Scanner::new(text);
    Parser {
        text,
        is_proto3: false,
        depth: 0,
        uses_meta: false,
    }
    .file()
}

struct Parser<'a> {
    text: Scanner<'a>,
    is_proto3: bool,
    depth: usize,
    /// Whether an option of `confluent/meta.proto` was met.
    uses_meta: bool,
}

impl Parser<'_> {
    fn file(mut self) -> Result<File> {
        self.syntax()?;
        let mut file = File {
            is_proto3: self.is_proto3,
            ..File::default()
        };
        while !self.text.is_at_end() {
            if file.package.is_empty() && self.text.eat("package") {
                file.package = self.text.name()?;
                self.text.expect(";")?;
            } else if self.text.eat("import") {
                let is_public = self.text.eat("public");
                let is_weak = !is_public && self.text.eat("weak");
                let path = self.text.string()?;
                file.imports.push(Dependency {
                    path,
                    is_public,
                    is_weak,
                });
                self.text.expect(";")?;
            } else if self.text.eat("service") {
                file.services.push(self.service()?);
            } else if !(self.option(&mut file.options)? || self.declaration(&mut file.scope)?) {
                return Err(self
                    .text
                    .expected("a message, enum, service, import or option"));
            }
        }
        // Schemas from Confluent's tools may lack this import, which clients' parsers need.
        let has_meta = file
            .imports
            .iter()
            .any(|import| import.path.ends_with("meta.proto"));
        if self.uses_meta && !has_meta && file.package != "confluent" {
            let path = "confluent/meta.proto".to_owned();
            file.imports.push(Dependency {
                path,
                is_public: false,
                is_weak: false,
            });
        }
        Ok(file)
    }

    fn syntax(&mut self) -> Result<()> {
        if self.text.peek() == "edition" {
            return Err(self.text.error(NO_EDITIONS));
        }
        if !self.text.eat("syntax") {
            return Ok(());
        }
        self.text.expect("=")?;
        let syntax = self.text.string()?;
        self.is_proto3 = is_proto3(&syntax).map_err(|error| self.text.error(&error.0))?;
        self.text.expect(";")
    }

    /// Braces, and `statement` for each between them.
    fn block(&mut self, mut statement: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        self.text.expect("{")?;
        while !self.text.eat("}") {
            if self.text.is_at_end() {
                return Err(self.text.expected("\"}\""));
            }
            statement(self)?;
        }
        Ok(())
    }

    /// Takes an option or an empty statement, if one is next.
    fn option(&mut self, options: &mut Options) -> Result<bool> {
        if !self.text.eat("option") {
            return Ok(self.text.eat(";"));
        }
        options.settings.push(self.setting()?);
        self.text.expect(";").map(|()| true)
    }

    fn setting(&mut self) -> Result<Setting> {
        let setting = self.text.setting(0)?;
        self.uses_meta |= setting.name.starts_with("confluent.") && setting.name.ends_with("_meta");
        Ok(setting)
    }

    fn options_in_brackets(&mut self) -> Result<Options> {
        let mut options = Options::default();
        if self.text.eat("[") {
            options.settings.push(self.setting()?);
            while self.text.eat(",") {
                options.settings.push(self.setting()?);
            }
            self.text.expect("]")?;
        }
        Ok(options)
    }

    /// Takes a message, an enum or extensions, if they are next.
    fn declaration(&mut self, scope: &mut Scope) -> Result<bool> {
        if self.text.eat("message") {
            let name = self.text.identifier()?;
            self.message(name, scope)?;
        } else if self.text.eat("enum") {
            scope.enums.push(self.enumeration()?);
        } else if self.text.eat("extend") {
            self.extensions(scope)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn message(&mut self, name: String, parent: &mut Scope) -> Result<()> {
        self.text.check_depth(self.depth)?;
        self.depth += 1;
        let mut message = Message {
            name,
            ..Message::default()
        };
        self.block(|parser| parser.statement(&mut message))?;
        self.depth -= 1;
        parent.messages.push(message);
        Ok(())
    }

    fn statement(&mut self, message: &mut Message) -> Result<()> {
        let mut ahead = self.text;
        if ahead.eat("map") && ahead.eat("<") {
            self.text = ahead;
            self.map(message)?;
        } else if self.text.eat("oneof") {
            self.oneof(message)?;
        } else if self.text.eat("reserved") {
            self.reserved(&mut message.reserved, MAX_FIELD_NUMBER)?;
        } else if self.text.eat("extensions") {
            self.ranges(&mut message.extension_ranges, MAX_FIELD_NUMBER)?;
            self.options_in_brackets()?;
            self.text.expect(";")?;
        } else if !(self.option(&mut message.options)? || self.declaration(&mut message.scope)?) {
            let label = self.label()?;
            message.fields.push(self.field(label, &mut message.scope)?);
        }
        Ok(())
    }

    fn label(&mut self) -> Result<Label> {
        match self.text.peek() {
            "required" if self.is_proto3 => Err(self.text.error("proto3 has no required fields")),
            _ if self.text.eat("required") => Ok(Label::Required),
            _ if self.text.eat("optional") => Ok(Label::Optional),
            _ if self.text.eat("repeated") => Ok(Label::Repeated),
            _ if self.is_proto3 => Ok(Label::None),
            _ => Err(self.text.error(
                "a field of proto2 must be optional, required or repeated; \
                 for proto3, begin the text with syntax = \"proto3\";",
            )),
        }
    }

    fn field(&mut self, label: Label, scope: &mut Scope) -> Result<Field> {
        if !self.text.eat("group") {
            let kind = self.type_name()?;
            let field = self.named_field(label, kind)?;
            return self.text.expect(";").map(|()| field);
        }
        if self.is_proto3 {
            return Err(self.text.error("proto3 has no groups: use a message"));
        }
        let mut field = self.named_field(label, TypeName::default())?;
        self.message(field.name.clone(), scope)?;
        field.kind = TypeName::Group(field.name.clone());
        field.name.make_ascii_lowercase();
        Ok(field)
    }

    fn type_name(&mut self) -> Result<TypeName> {
        let name = self.text.name()?;
        let scalar = SCALARS.iter().find(|row| row.0 == name);
        Ok(scalar.map_or(TypeName::Message(name), |row| TypeName::Scalar(row.1)))
    }

    /// `name = number [options]`.
    fn named_field(&mut self, label: Label, kind: TypeName) -> Result<Field> {
        let name = self.text.identifier()?;
        self.text.expect("=")?;
        let number = self.text.integer()?;
        let mut field = Field {
            name,
            number,
            label,
            kind,
            ..Field::default()
        };
        for setting in self.options_in_brackets()?.settings {
            let Setting {
                name,
                is_extension,
                value,
            } = &setting;
            match (name.as_str(), is_extension, value) {
                ("default", false, _) => field.default = Some(setting.value),
                ("json_name", false, Literal::Text(name)) => {
                    field.json_name = Some(String::from_utf8_lossy(name).into_owned());
                }
                _ => field.options.settings.push(setting),
            }
        }
        Ok(field)
    }

    fn map(&mut self, message: &mut Message) -> Result<()> {
        let mut entry = Message::default();
        for (name, number, end) in [("key", 1, ","), ("value", 2, ">")] {
            let (name, kind) = (name.to_owned(), self.type_name()?);
            entry.fields.push(Field {
                name,
                number,
                kind,
                ..Field::default()
            });
            self.text.expect(end)?;
        }
        wire::put_int(&mut entry.options.encoded, MAP_ENTRY.1, true);
        if entry.as_map_entry().is_none() {
            return Err(self
                .text
                .error("the key of a map must be an integer, a bool or a string"));
        }
        entry.name = camel_case(&format!("_{}_entry", self.text.peek()));
        let field = self.named_field(Label::Repeated, TypeName::Message(entry.name.clone()))?;
        message.fields.push(field);
        message.scope.messages.push(entry);
        self.text.expect(";")
    }

    fn oneof(&mut self, message: &mut Message) -> Result<()> {
        let name = self.text.identifier()?;
        let (oneof, fields_before) = (Some(message.oneofs.len()), message.fields.len());
        let mut options = Options::default();
        self.block(|parser| {
            if matches!(parser.text.peek(), "optional" | "required" | "repeated") {
                return Err(parser.text.error("a field of a oneof takes no label"));
            }
            if !parser.option(&mut options)? {
                let field = parser.field(Label::None, &mut message.scope)?;
                message.fields.push(Field { oneof, ..field });
            }
            Ok(())
        })?;
        if message.fields.len() == fields_before {
            return Err(self.text.error(&format!("oneof {name} has no fields")));
        }
        message.oneofs.push(Oneof { name, options });
        Ok(())
    }

    fn extensions(&mut self, scope: &mut Scope) -> Result<()> {
        let extendee = self.text.name()?;
        if extendee.len() > MAX_NAME_BYTES {
            return Err(self
                .text
                .error("the name of the extended message is too long"));
        }
        self.block(|parser| {
            if !parser.text.eat(";") {
                let label = parser.label()?;
                let (field, extendee) = (parser.field(label, scope)?, extendee.clone());
                scope.extensions.push(Field { extendee, ..field });
            }
            Ok(())
        })
    }

    fn reserved(&mut self, reserved: &mut Reserved, max: i32) -> Result<()> {
        if !self.text.is_at_string() {
            self.ranges(&mut reserved.ranges, max)?;
            return self.text.expect(";");
        }
        loop {
            reserved.names.push(self.text.string()?);
            if !self.text.eat(",") {
                return self.text.expect(";");
            }
        }
    }

    fn ranges(&mut self, ranges: &mut Vec<RangeInclusive<i32>>, max: i32) -> Result<()> {
        loop {
            let start = self.text.integer()?;
            let end = match self.text.eat("to") {
                true if self.text.eat("max") => max,
                true => self.text.integer()?,
                false => start,
            };
            ranges.push(start..=end);
            if !self.text.eat(",") {
                return Ok(());
            }
        }
    }

    fn enumeration(&mut self) -> Result<Enum> {
        let name = self.text.identifier()?;
        let mut result = Enum {
            name,
            ..Enum::default()
        };
        self.block(|parser| {
            if parser.text.eat("reserved") {
                parser.reserved(&mut result.reserved, i32::MAX)?;
            } else if !parser.option(&mut result.options)? {
                let name = parser.text.identifier()?;
                parser.text.expect("=")?;
                let (number, options) = (parser.text.integer()?, parser.options_in_brackets()?);
                result.values.push(EnumValue {
                    name,
                    number,
                    options,
                });
                parser.text.expect(";")?;
            }
            Ok(())
        })?;
        Ok(result)
    }

    fn service(&mut self) -> Result<Service> {
        let name = self.text.identifier()?;
        let mut service = Service {
            name,
            ..Service::default()
        };
        self.block(|parser| {
            if !parser.option(&mut service.options)? {
                service.methods.push(parser.method()?);
            }
            Ok(())
        })?;
        Ok(service)
    }

    fn method(&mut self) -> Result<Method> {
        self.text.expect("rpc")?;
        let (name, input) = (self.text.identifier()?, self.argument()?);
        self.text.expect("returns")?;
        let (output, mut options) = (self.argument()?, Options::default());
        if !self.text.eat(";") {
            self.block(|parser| match parser.option(&mut options)? {
                true => Ok(()),
                false => Err(parser.text.expected("an option")),
            })?;
        }
        Ok(Method {
            name,
            input,
            output,
            options,
        })
    }

    fn argument(&mut self) -> Result<Argument> {
        self.text.expect("(")?;
        let (is_stream, message) = (self.text.eat("stream"), self.text.name()?);
        self.text.expect(")")?;
        Ok(Argument { message, is_stream })
    }
}

pub(super) fn is_proto3(syntax: &str) -> Result<bool> {
    match syntax {
        "proto2" => Ok(false),
        "proto3" => Ok(true),
        "editions" => Err(InvalidSchema(NO_EDITIONS.to_owned())),
        _ => Err(InvalidSchema(format!(
            "the syntax is {}, but must be \"proto3\" or \"proto2\"",
            quoted(syntax)
        ))),
    }
}
