//! The fields that an expression names, and how they are found in JSON.
//!
//! One pass over an object finds all its wanted members, and builds no tree. A member with wanted
//! members of its own gets a further pass over its own text.

use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer as _, IgnoredAny};
use serde_json::value::RawValue;

use crate::record::Part;

/// The most steps of a path, because each step reads a part of the JSON again.
pub(crate) const MAX_STEPS: usize = 16;

/// An index into [`Fields`].
pub(crate) type FieldId = usize;

/// The JSON text of each field in one record, by [`FieldId`].
pub(crate) type Found<'a> = Vec<Option<&'a str>>;

/// The named fields of keys and values, as two trees.
#[derive(Debug)]
pub(crate) struct Fields {
    /// The roots of the key and of the value come first. A parent comes before its children.
    nodes: Vec<Node>,
    /// Whether the key and the value are read, whole or by their fields.
    is_read: [bool; 2],
}

#[derive(Debug)]
struct Node {
    part: Part,
    /// The member's name in an object.
    name: String,
    /// The element's index in an array, if the name is a number.
    index: Option<usize>,
    children: Vec<FieldId>,
    /// The path as the user has written it. `None` if only longer paths pass through this node.
    source: Option<String>,
}

impl Node {
    fn new(part: Part, name: &str) -> Self {
        Self {
            part,
            name: name.to_owned(),
            index: name.parse().ok(),
            children: Vec::new(),
            source: None,
        }
    }
}

impl Default for Fields {
    fn default() -> Self {
        Self {
            nodes: vec![Node::new(Part::Key, ""), Node::new(Part::Value, "")],
            is_read: [false; 2],
        }
    }
}

impl Fields {
    /// Adds a path, unless it is there already.
    pub(crate) fn add(&mut self, part: Part, path: &[String], source: &str) -> FieldId {
        self.mark_as_read(part);
        let mut id = part as FieldId;
        for name in path {
            let mut children = self.nodes[id].children.iter();
            if let Some(child) = children.find(|child| self.nodes[**child].name == *name) {
                id = *child;
                continue;
            }
            let child = self.nodes.len();
            self.nodes.push(Node::new(part, name));
            self.nodes[id].children.push(child);
            id = child;
        }
        self.nodes[id].source = Some(source.to_owned());
        id
    }

    pub(crate) fn mark_as_read(&mut self, part: Part) {
        self.is_read[part as usize] = true;
    }

    pub(crate) fn is_read(&self, part: Part) -> bool {
        self.is_read[part as usize]
    }

    /// The fields that the user has named, with their parts and their paths as written.
    pub(crate) fn named(&self) -> impl Iterator<Item = (FieldId, Part, &str)> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter_map(|(id, node)| Some((id, node.part, node.source.as_deref()?)))
    }

    /// Fills in the fields of a key or a value. Returns false, and leaves them out, if `document`
    /// is not JSON. Of several members with the same name, the first counts.
    pub(crate) fn find<'a>(&self, part: Part, document: &'a [u8], found: &mut Found<'a>) -> bool {
        let Ok(document) = str::from_utf8(document) else {
            return false;
        };
        found.resize(self.nodes.len(), None);
        let root = part as FieldId;
        if self.find_children(root, document, found).is_err() {
            for child in &self.nodes[root].children {
                found[*child] = None;
            }
            return false;
        }
        for (id, node) in self.nodes.iter().enumerate() {
            if node.part == part
                && !node.children.is_empty()
                && let Some(json) = found[id]
                && self.find_children(id, json, found).is_err()
            {
                return false;
            }
        }
        true
    }

    fn find_children<'a>(
        &self,
        parent: FieldId,
        json: &'a str,
        found: &mut Found<'a>,
    ) -> serde_json::Result<()> {
        let mut parser = serde_json::Deserializer::from_str(json);
        let children = Children {
            nodes: &self.nodes,
            ids: &self.nodes[parent].children,
        };
        if json.trim_ascii_start().starts_with(['{', '[']) {
            parser.deserialize_any(Members { children, found })?;
        } else {
            parser.deserialize_ignored_any(IgnoredAny)?;
        }
        parser.end()
    }
}

/// The wanted members of one object or array. As a seed, it reads a name and returns its field.
#[derive(Clone, Copy)]
struct Children<'a> {
    nodes: &'a [Node],
    ids: &'a [FieldId],
}

impl Children<'_> {
    fn find(self, is_wanted: impl Fn(&Node) -> bool) -> Option<FieldId> {
        let mut ids = self.ids.iter().copied();
        ids.find(|id| is_wanted(&self.nodes[*id]))
    }
}

impl<'de> DeserializeSeed<'de> for Children<'_> {
    type Value = Option<FieldId>;

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Self::Value, D::Error> {
        // As bytes, so that a name with half of a surrogate pair does not fail the document.
        parser.deserialize_bytes(self)
    }
}

impl de::Visitor<'_> for Children<'_> {
    type Value = Option<FieldId>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the name of a member")
    }

    fn visit_bytes<E>(self, name: &[u8]) -> Result<Self::Value, E> {
        Ok(self.find(|node| node.name.as_bytes() == name))
    }
}

/// Keeps the text of the wanted members, and skips the others.
struct Members<'a, 'de> {
    children: Children<'a>,
    found: &'a mut Found<'de>,
}

impl<'de> de::Visitor<'de> for Members<'_, 'de> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object or an array")
    }

    fn visit_map<A: de::MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        while let Some(field) = object.next_key_seed(self.children)? {
            if let Some(id) = field {
                let member: &RawValue = object.next_value()?;
                self.found[id].get_or_insert(member.get());
            } else {
                object.next_value::<IgnoredAny>()?;
            }
        }
        Ok(())
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        let mut index = 0;
        while let Some(element) = array.next_element::<&RawValue>()? {
            if let Some(id) = self.children.find(|node| node.index == Some(index)) {
                self.found[id] = Some(element.get());
            }
            index += 1;
        }
        Ok(())
    }
}
