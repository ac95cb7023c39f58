//! When the reader's rules for objects follow from the writer's.

use std::collections::BTreeSet;

use highwater_proto::CollectTree as _;

use super::{Check, Reader};
use crate::json::model::{ANY, Id, NOTHING, Properties, Rule};
use crate::json::pattern::{Matcher, Pattern};
use crate::json::shape::Shape;
use crate::json::types::Types;
use crate::json::value::{Value, quoted};

impl Check {
    pub(super) fn required(
        &mut self,
        reader: Reader<'_>,
        names: &BTreeSet<String>,
        writer: &Shape<'_>,
    ) -> bool {
        let own = Shape::new(reader.model, [reader.id], &mut self.budget);
        self.all(names, |this, name| {
            this.budget.spend(writer.rules.len() / 4);
            writer.requires(name)
                || !this.is_strict && this.has_default(&own, name)
                || this.refuse(|| {
                    format!(
                        "the reader requires the property {}, which the writer may leave out: \
                         make it optional, or give it a \"default\"",
                        quoted(name)
                    )
                })
        })
    }

    fn has_default(&mut self, object: &Shape<'_>, name: &str) -> bool {
        let property = object.property(name, &mut self.budget);
        property
            .nodes
            .iter()
            .any(|&id| object.model[id].has_default)
    }

    pub(super) fn properties(
        &mut self,
        reader: Reader<'_>,
        own: &Properties,
        writer: &Shape<'_>,
    ) -> bool {
        let written = writer.properties().flat_map(|written| written.named.keys());
        let names: BTreeSet<_> = own.named.keys().chain(written).collect_tree();
        self.budget.spend(names.len());
        let reads_named = self.all(names, |this, name| this.property(reader, own, name, writer));
        if !reads_named && self.is_quiet {
            return false;
        }
        self.unnamed(reader, own, writer) && reads_named
    }

    /// A property that the reader or the writer names.
    fn property(
        &mut self,
        reader: Reader<'_>,
        own: &Properties,
        name: &str,
        writer: &Shape<'_>,
    ) -> bool {
        let written = writer.property(name, &mut self.budget);
        let is_new = !writer
            .properties()
            .any(|written| written.named.contains_key(name));
        let is_free = written.types == Types::ALL && written.rules.is_empty();
        let ids = self.schemas_for(reader, own, name, writer);
        self.all(ids, |this, id| {
            if id == NOTHING && !is_new && !written.is_empty() {
                return this.refuse(|| {
                    format!(
                        "the writer has the property {}, which the reader does not allow: keep it \
                         as an optional one",
                        quoted(name)
                    )
                });
            }
            if !(is_new && is_free) {
                return this.reads_part(name, reader.at(id), &written);
            }
            this.quietly(|this| this.reads(reader.at(id), &written))
                || this.refuse(|| {
                    format!(
                        "the reader adds the property {} to an open object, where the writer \
                         allows any value under that name. Properties can be added to an object \
                         that had \"additionalProperties\": false before",
                        quoted(name)
                    )
                })
        })
    }

    /// The reader's schemas that may apply to a property, but for patterns that are unchanged.
    fn schemas_for(
        &mut self,
        reader: Reader<'_>,
        own: &Properties,
        name: &str,
        writer: &Shape<'_>,
    ) -> Vec<Id> {
        let mut ids = Vec::from_iter(own.named.get(name).copied());
        let (mut is_known, mut matcher) = (!ids.is_empty(), Matcher::default());
        for (pattern, id) in &own.patterns {
            let is_match = matcher.finds(pattern, name, &mut self.budget);
            is_known |= is_match == Some(true);
            let applies = is_match.unwrap_or_else(|| {
                let written = self.under_pattern(pattern, writer);
                !written.is_some_and(|own| self.quietly(|this| this.reads(reader.at(*id), &own)))
            });
            ids.extend(applies.then_some(id));
        }
        ids.extend(own.rest.filter(|_| !is_known));
        ids
    }

    /// The properties that neither names. Patterns that differ in text are taken to overlap, unless
    /// they begin with different literal text.
    fn unnamed(&mut self, reader: Reader<'_>, own: &Properties, writer: &Shape<'_>) -> bool {
        let open = Properties::default();
        let openness =
            |written: &&Properties| (written.rest != Some(NOTHING), written.rest.is_none());
        let written = writer.properties().min_by_key(openness).unwrap_or(&open);
        let patterns = own
            .patterns
            .iter()
            .map(|(pattern, id)| (Some(pattern), *id));
        let rest = own.rest.map(|id| (None, id));
        self.all(patterns.chain(rest), |this, (pattern, id)| {
            if let Some(shape) = pattern.and_then(|pattern| this.under_pattern(pattern, writer)) {
                return this.reads_part("*", reader.at(id), &shape);
            }
            let schemas = written
                .patterns
                .iter()
                .map(|(pattern, id)| (Some(pattern), *id));
            let schemas = schemas.chain([(None, written.rest.unwrap_or(ANY))]);
            this.all(schemas, |this, (written_pattern, written)| {
                this.budget.spend(own.patterns.len() / 4);
                let is_shared = own
                    .patterns
                    .iter()
                    .any(|(own, _)| Some(own) == written_pattern);
                let shape = Shape::new(writer.model, [written], &mut this.budget);
                let are_disjoint = pattern
                    .zip(written_pattern)
                    .is_some_and(|(read, written)| read.excludes(written));
                if pattern.is_none() && is_shared || are_disjoint || shape.is_empty() {
                    true
                } else if pattern.is_none() && id == NOTHING {
                    this.refuse(|| {
                        "the writer allows further properties, but the reader has \
                         \"additionalProperties\": false"
                            .to_owned()
                    })
                } else {
                    this.reads_part("*", reader.at(id), &shape)
                }
            })
        })
    }

    /// What the writer allows under the names that match, if it has that very pattern.
    fn under_pattern<'a>(&mut self, pattern: &Pattern, writer: &Shape<'a>) -> Option<Shape<'a>> {
        let patterns = writer.properties().flat_map(|written| &written.patterns);
        self.budget.spend(writer.rules.len() / 4).then_some(())?;
        let mut patterns = patterns.take_while(|_| self.budget.spend(1));
        let (_, id) = patterns.find(|(own, _)| own == pattern)?;
        Some(Shape::new(writer.model, [*id], &mut self.budget))
    }

    pub(super) fn names(&mut self, reader: Reader<'_>, writer: &Shape<'_>) -> bool {
        let ids = writer.rules.iter().filter_map(|rule| match rule {
            Rule::PropertyNames(id) => Some(*id),
            _ => None,
        });
        let names = Shape::new(writer.model, ids, &mut self.budget).only(Types::STRING);
        self.quietly(|this| this.reads(reader, &names) || this.takes_each_name(reader, writer))
            || self.refuse(|| {
                "the reader's \"propertyNames\" might refuse a key that the writer allows"
                    .to_owned()
            })
    }

    /// Whether the writer's object is closed, and the reader takes each name that it allows.
    fn takes_each_name(&mut self, reader: Reader<'_>, writer: &Shape<'_>) -> bool {
        let is_closed =
            |written: &&Properties| written.rest == Some(NOTHING) && written.patterns.is_empty();
        let Some(closed) = writer.properties().find(is_closed) else {
            return false;
        };
        self.all(closed.named.keys(), |this, name| {
            writer.property(name, &mut this.budget).is_empty()
                || this.takes(reader, &Value::String(name.into()))
        })
    }

    pub(super) fn dependency(
        &mut self,
        name: &str,
        reader: Reader<'_>,
        writer: &Shape<'_>,
    ) -> bool {
        let ids = writer.rules.iter().filter_map(|rule| match rule {
            Rule::Dependency(own, id) if own == name => Some(*id),
            _ => None,
        });
        let having = writer.and(ids, &mut self.budget).only(Types::OBJECT);
        writer.property(name, &mut self.budget).is_empty()
            || self.quietly(|this| this.reads_each_branch(reader, &having))
            || self.refuse(|| {
                let name = quoted(name);
                format!("the reader asks more than the writer of an object that has {name}")
            })
    }
}
