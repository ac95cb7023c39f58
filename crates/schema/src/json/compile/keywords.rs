//! The rules that each keyword stands for.

use std::mem;

use highwater_proto::SortIndirect as _;

use super::{Compiler, Json, Result};
use crate::json::decimal::{Decimal, MAX_DIVISOR_DIGITS};
use crate::json::model::{ANY, Bound, Items, Node, Properties, Rule, Side, Size};
use crate::json::resources::Place;
use crate::json::types::Types;
use crate::json::uri;
use crate::json::value::{Member, Value};

const SIZE_KEYWORDS: [(&str, Types, Side); 6] = [
    ("minLength", Types::STRING, Side::Min),
    ("maxLength", Types::STRING, Side::Max),
    ("minItems", Types::ARRAY, Side::Min),
    ("maxItems", Types::ARRAY, Side::Max),
    ("minProperties", Types::OBJECT, Side::Min),
    ("maxProperties", Types::OBJECT, Side::Max),
];

impl<'a> Compiler<'a> {
    /// Compiles the current schema. A step that meets an invalid keyword adds no further rule.
    pub(super) fn node(&mut self) -> Result<Node> {
        self.note_ignored_keywords();
        let mut types = Types::ALL;
        for step in [Self::types, Self::values] {
            let outcome = step(self);
            types = types & self.tolerate(outcome)?.unwrap_or(Types::ALL);
        }
        for step in [
            Self::numbers,
            Self::sizes,
            Self::strings,
            Self::required_names,
            Self::objects,
            Self::dependencies,
            Self::arrays,
            Self::references,
            Self::combinations,
            Self::unevaluated,
        ] {
            let outcome = step(self);
            self.tolerate(outcome)?;
        }
        Ok(Node {
            types,
            rules: mem::take(&mut self.rules),
            has_default: self.place.value.get("default").is_some(),
        })
    }

    fn types(&mut self) -> Result<Types> {
        const NAMES: &str = "null, boolean, integer, number, string, array or object, in quotes";
        let names = match self.get("type") {
            None => return Ok(Types::ALL),
            Some(Value::Array(names)) => names,
            Some(name) => std::slice::from_ref(name),
        };
        self.count(names.len())?;
        names.iter().try_fold(Types::NONE, |types, name| {
            let named = name.as_str().and_then(Types::named);
            Ok(types | named.ok_or_else(|| self.expected(name, NAMES))?)
        })
    }

    /// Gives the types that the values have.
    fn values(&mut self) -> Result<Types> {
        let listed = self.get("enum").map(|list| self.list(list)).transpose()?;
        let mut types = Types::ALL;
        for values in [listed, self.get("const").map(std::slice::from_ref)]
            .into_iter()
            .flatten()
        {
            self.count(values.iter().map(Value::weight).sum())?;
            let mut values: Vec<_> = values.iter().map(Value::to_static).collect();
            values.sort_indirect();
            types = types
                & values
                    .iter()
                    .fold(Types::NONE, |all, value| all | Types::of(value));
            self.rules.push(Rule::Values(values));
        }
        Ok(types)
    }

    fn numbers(&mut self) -> Result<()> {
        for (side, plain, exclusive) in [
            (Side::Min, "minimum", "exclusiveMinimum"),
            (Side::Max, "maximum", "exclusiveMaximum"),
        ] {
            // The flag is of draft 4, and also found in schemas that name no draft.
            let limits = match self.get(exclusive) {
                Some(Value::Bool(flag)) => [(self.get(plain), *flag), (None, true)],
                limit => [(self.get(plain), false), (limit, true)],
            };
            for (limit, is_exclusive) in limits {
                let Some(limit) = limit else { continue };
                let limit = self.number(limit)?;
                self.rules.push(Rule::Bound(Bound {
                    side,
                    limit,
                    is_exclusive,
                }));
            }
        }
        if let Some(value) = self.get("multipleOf") {
            let divisor = self.number(value)?;
            if divisor <= Decimal::default() || divisor.digit_count() > MAX_DIVISOR_DIGITS {
                let wanted = format!("a number above 0 with at most {MAX_DIVISOR_DIGITS} digits");
                return Err(self.expected(value, &wanted));
            }
            self.rules.push(Rule::MultipleOf(divisor));
        }
        Ok(())
    }

    fn sizes(&mut self) -> Result<()> {
        for (keyword, of, side) in SIZE_KEYWORDS {
            if let Some(limit) = self.size(keyword)? {
                self.rules.push(Rule::Size(Size { of, side, limit }));
            }
        }
        Ok(())
    }

    fn strings(&mut self) -> Result<()> {
        if let Some(value) = self.get("pattern") {
            let pattern = self.pattern(self.text(value)?, value)?;
            self.rules.push(Rule::Pattern(pattern));
        }
        Ok(())
    }

    fn required_names(&mut self) -> Result<()> {
        if let Some(names) = self.get("required") {
            let required = self.required(names)?;
            self.rules.push(required);
        }
        Ok(())
    }

    fn objects(&mut self) -> Result<()> {
        let rest = self.schema_under("additionalProperties")?;
        let mut properties = Properties {
            rest,
            ..Properties::default()
        };
        for Member { name, value, .. } in self.members("properties")? {
            properties
                .named
                .insert(name.to_string(), self.schema(value)?);
        }
        for Member { name, value, .. } in self.members("patternProperties")? {
            properties
                .patterns
                .push((self.pattern(name, value)?, self.schema(value)?));
        }
        if properties != Properties::default() {
            self.rules.push(Rule::Properties(properties));
        }
        let names = self.schema_under("propertyNames")?;
        self.rules.extend(names.map(Rule::PropertyNames));
        Ok(())
    }

    fn required(&mut self, names: Json<'a>) -> Result<Rule> {
        self.count(names.weight())?;
        let names = self
            .list(names)?
            .iter()
            .map(|name| self.text(name).map(str::to_owned));
        Ok(Rule::Required(names.collect::<Result<_>>()?))
    }

    fn dependencies(&mut self) -> Result<()> {
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for Member { name, value, .. } in self.members(keyword)? {
                let id = if matches!(value, Value::Array(_)) {
                    let required = self.required(value)?;
                    self.add_node(value, vec![required])?
                } else {
                    self.schema(value)?
                };
                self.add_repeated(Rule::Dependency(name.to_string(), id))?;
            }
        }
        Ok(())
    }

    fn arrays(&mut self) -> Result<()> {
        // Draft 2020-12 dropped the list under `items`, but it has only one meaning.
        let (prefix, rest) = match self.get("items") {
            Some(Value::Array(_)) => ("items", "additionalItems"),
            _ => ("prefixItems", "items"),
        };
        let prefix = self.schemas_under(prefix)?.unwrap_or_default();
        let rest = self.schema_under(rest)?;
        if !prefix.is_empty() || rest.is_some() {
            self.rules.push(Rule::Items(Items { prefix, rest }));
        }
        if let Some(schema) = self.schema_under("contains")? {
            let min = self.size("minContains")?.unwrap_or(1);
            let max = self.size("maxContains")?.unwrap_or(usize::MAX);
            self.rules.push(Rule::Contains { schema, min, max });
        }
        match self.get("uniqueItems") {
            Some(Value::Bool(true)) => self.rules.push(Rule::UniqueItems),
            Some(Value::Bool(false)) | None => {}
            Some(other) => return Err(self.expected(other, "true or false")),
        }
        Ok(())
    }

    fn references(&mut self) -> Result<()> {
        for keyword in ["$ref", "$recursiveRef", "$dynamicRef"] {
            let Some(value) = self.get(keyword) else {
                continue;
            };
            let reference = self.text(value)?;
            self.count(reference.len())?;
            let target = self.resources.follow(self.place.resource, reference);
            let mut target = target.map_err(|problem| self.resources.error(value, &problem))?;
            let anchored = |&resource: &usize| {
                let anchors = self.resources.dynamic_anchors(resource);
                let value = anchors.get(uri::split_fragment(reference).1)?;
                Some(Place { value, resource })
            };
            if keyword != "$ref" && anchored(&target.resource).is_some() {
                target = self.scope.iter().find_map(anchored).unwrap_or(target);
            }
            let id = self.schema_at(target)?;
            self.rules.push(Rule::Also(id));
        }
        Ok(())
    }

    fn combinations(&mut self) -> Result<()> {
        for id in self.schemas_under("allOf")?.unwrap_or_default() {
            self.add_repeated(Rule::Also(id))?;
        }
        let rules = [
            self.schemas_under("anyOf")?.map(Rule::AnyOf),
            self.schemas_under("oneOf")?.map(Rule::OneOf),
            self.schema_under("not")?.map(Rule::Not),
        ];
        self.rules.extend(rules.into_iter().flatten());
        if let Some(test) = self.schema_under("if")? {
            let then = self.schema_under("then")?.unwrap_or(ANY);
            let otherwise = self.schema_under("else")?.unwrap_or(ANY);
            self.rules.push(Rule::If {
                test,
                then,
                otherwise,
            });
        }
        Ok(())
    }

    /// Where no other schema has a say, `unevaluatedProperties` is `additionalProperties`, which is
    /// cheaper to validate and easier to compare. Likewise for items.
    fn unevaluated(&mut self) -> Result<()> {
        let is_alone = self.rules.iter().all(|rule| {
            rule.schemas_in_place().is_empty() && !matches!(rule, Rule::Contains { .. })
        });
        for (keyword, of) in [
            ("unevaluatedProperties", Types::OBJECT),
            ("unevaluatedItems", Types::ARRAY),
        ] {
            let Some(id) = self.schema_under(keyword)? else {
                continue;
            };
            let rest = self.rules.iter_mut().find_map(|rule| match (rule, of) {
                (Rule::Properties(Properties { rest, .. }), Types::OBJECT) => Some(rest),
                (Rule::Items(Items { rest, .. }), Types::ARRAY) => Some(rest),
                _ => None,
            });
            match rest {
                Some(rest) if is_alone => *rest = rest.or(Some(id)),
                _ => self.rules.push(Rule::Unevaluated(of, id)),
            }
        }
        Ok(())
    }
}
