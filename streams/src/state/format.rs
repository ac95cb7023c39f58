//! The bytes of a user's value in changelogs and repartition topics.
//!
//! ```text
//! format id: u32, big-endian | the value in postcard, or in MessagePack if its type needs that
//! ```
//!
//! MessagePack may come with a note about its [`nulls`].

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, PoisonError};

use crc_fast::{CrcAlgorithm, Digest};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::earlier::Earlier;
use super::outline::Outline;
use super::{nulls, shape};
use crate::BoxError;

/// What an app can keep as state or move between partitions. Implemented for every type with these
/// bounds, so deriving `Serialize` and `Deserialize` is enough.
///
/// The two must agree: a field that is skipped is not kept, and an app warns if it finds that a
/// value would be read back as another.
pub trait Stored: Serialize + DeserializeOwned + Send + 'static {}

impl<T: Serialize + DeserializeOwned + Send + 'static> Stored for T {}

pub(crate) struct Format<T> {
    /// A hash of the type's shape and encoding.
    pub(crate) id: u32,
    is_postcard: bool,
    /// For a type that is too deep for postcard: the id of the values that 0.1.2 has written in it.
    postcard_id: Option<u32>,
    /// Values with this id may have been written as another type, since the shape lacks parts.
    has_hidden_parts: bool,
    upgrades: Vec<Upgrade>,
    /// For each other id that was asked for, the earlier form of the type that has it.
    earlier: Mutex<BTreeMap<u32, Option<Arc<Earlier>>>>,
    value: PhantomData<fn() -> T>,
}

/// The CRC-32C of a shape, continued from the checksum 1 for postcard and 0 otherwise.
pub(super) fn id_of(shape: &str, is_postcard: bool) -> u32 {
    let start = !u32::from(is_postcard);
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, start.into());
    digest.update(shape.as_bytes());
    u32::try_from(digest.finalize()).expect("a checksum of 32 bits")
}

impl<T: Stored> Format<T> {
    pub(crate) fn new(upgrades: &[Upgrade]) -> Self {
        let traced = shape::trace::<T>();
        // Postcard has no names, so it would misread a change that the shape does not show.
        let is_postcard = traced.fits_postcard && !traced.is_too_deep;
        let was_postcard = traced.fits_postcard && traced.is_too_deep;
        let id = id_of(&traced.shape, is_postcard);
        let upgrades = upgrades.iter().filter(|upgrade| upgrade.to == id);
        Self {
            id,
            is_postcard,
            postcard_id: was_postcard.then(|| id_of(&traced.shape, true)),
            has_hidden_parts: traced.has_hidden_parts,
            upgrades: upgrades.cloned().collect(),
            earlier: Mutex::default(),
            value: PhantomData,
        }
    }

    pub(crate) fn write(&self, value: &T, out: &mut Vec<u8>) -> Result<(), BoxError> {
        out.extend_from_slice(&self.id.to_be_bytes());
        if self.is_postcard {
            postcard::to_extend(value, out)?;
        } else {
            nulls::write(value, out)?;
        }
        Ok(())
    }

    pub(crate) fn read(&self, bytes: &[u8]) -> Result<T, BoxError> {
        let (id, value) = bytes.split_first_chunk().ok_or("the value is cut off")?;
        let id = u32::from_be_bytes(*id);
        if id == self.id {
            if self.is_postcard {
                return Ok(postcard::from_bytes(value)?);
            }
            return self.read_message_pack(value);
        }
        if let Some(upgrade) = self.upgrades.iter().find(|upgrade| upgrade.reads(id)) {
            return self.read(&(upgrade.convert)(bytes)?);
        }
        match self.earlier(id) {
            Some(earlier) if earlier.is_postcard => Ok(earlier.read_postcard(value)?),
            Some(_) => self.read_message_pack(value),
            None => Err("it was written as another type, which `state_from` can convert".into()),
        }
    }

    /// Serde passes over the fields that it does not know. So where the shape cannot show that a
    /// field was renamed or removed, this writes the value again and compares.
    fn read_message_pack(&self, bytes: &[u8]) -> Result<T, BoxError> {
        let value = nulls::read(bytes)?;
        if self.has_hidden_parts {
            let mut again = Vec::with_capacity(bytes.len());
            nulls::write_plain(&value, &mut again)?;
            if again != bytes {
                check_fields(bytes, &again)?;
            }
        }
        Ok(value)
    }

    /// Whether values with this id are of this type, or of it before it gained optional fields.
    pub(crate) fn reads(&self, id: u32) -> bool {
        id == self.id || self.earlier(id).is_some()
    }

    fn earlier(&self, id: u32) -> Option<Arc<Earlier>> {
        let mut known = self.earlier.lock().unwrap_or_else(PoisonError::into_inner);
        let found = known.entry(id);
        let found = found.or_insert_with(|| Earlier::find::<T>(id).map(Arc::new));
        found.clone()
    }
}

fn check_fields(stored: &[u8], again: &[u8]) -> Result<(), BoxError> {
    let stored: Outline = nulls::read(stored)?;
    let again: Outline = nulls::read(again)?;
    let Some(field) = stored.field_lost_in(&again) else {
        return Ok(());
    };
    let message = format!(
        "it has the field {field:?}, which its type no longer has. Keep the field, give a renamed \
         one `#[serde(alias = {field:?})]`, or convert the type with `state_from`"
    );
    Err(message.into())
}

type Convert = dyn Fn(&[u8]) -> Result<Vec<u8>, BoxError> + Send + Sync;

/// Converts stored values from one format to another when they are read.
#[derive(Clone)]
pub(crate) struct Upgrade {
    pub(crate) from: u32,
    /// See [`Format::postcard_id`].
    from_postcard: Option<u32>,
    pub(crate) to: u32,
    convert: Arc<Convert>,
}

impl Upgrade {
    /// Whether it converts values of the format with this id.
    pub(crate) fn reads(&self, id: u32) -> bool {
        id == self.from || Some(id) == self.from_postcard
    }

    /// The upgrades for a value, and for the containers that operators keep such values in.
    pub(crate) fn all<Old: Stored, New: Stored>(
        convert: impl Fn(Old) -> New + Send + Sync + 'static,
    ) -> [Self; 4] {
        let convert = Arc::new(convert);
        [
            Self::new(&convert, |f, old: Old| f(old)),
            Self::new(&convert, |f, old: Option<Old>| old.map(f)),
            Self::new(&convert, |f, old: Vec<Old>| {
                Vec::from_iter(old.into_iter().map(f))
            }),
            Self::new(&convert, |f, old: Vec<Option<Old>>| {
                Vec::from_iter(old.into_iter().map(|old| old.map(f)))
            }),
        ]
    }

    fn new<F: Send + Sync + 'static, Old: Stored, New: Stored>(
        function: &Arc<F>,
        apply: fn(&F, Old) -> New,
    ) -> Self {
        let (old, new) = (Format::<Old>::new(&[]), Format::<New>::new(&[]));
        let function = Arc::clone(function);
        Self {
            from: old.id,
            from_postcard: old.postcard_id,
            to: new.id,
            convert: Arc::new(move |bytes| {
                let mut out = Vec::new();
                new.write(&apply(&function, old.read(bytes)?), &mut out)?;
                Ok(out)
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    fn format<T: Stored>() -> Format<T> {
        Format::new(&[])
    }

    #[derive(Serialize, Deserialize)]
    enum Tree<T> {
        Empty,
        Leaf(Result<u8, T>),
        Branch(Vec<Tree<T>>),
    }

    #[test]
    fn the_id_follows_the_shape_and_not_the_name() {
        #[derive(Serialize, Deserialize)]
        struct Cents(u64);
        assert_eq!(format::<Cents>().id, format::<u64>().id);
        assert_ne!(format::<Tree<i64>>().id, format::<Tree<u64>>().id);
        assert!(format::<Tree<u64>>().is_postcard);
    }

    #[test]
    fn types_that_postcard_cannot_read_back_are_recognized() {
        #[derive(Serialize, Deserialize)]
        struct Sparse {
            #[serde(skip_serializing_if = "Option::is_none")]
            note: Option<String>,
        }
        #[derive(Serialize, Deserialize)]
        #[serde(tag = "type")]
        enum Tagged {
            Bid { price: u64 },
        }
        assert!(!format::<Vec<Sparse>>().is_postcard);
        assert!(!format::<Tagged>().is_postcard);
        assert!(!format::<Tree<serde_json::Value>>().is_postcard);
    }

    #[test]
    fn skipped_fields_and_infinite_numbers_are_read_back() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Server {
            #[serde(default = "http", skip_serializing_if = "is_http")]
            port: u16,
            load: f64,
        }
        fn http() -> u16 {
            80
        }
        fn is_http(port: &u16) -> bool {
            *port == http()
        }
        let (servers, mut bytes) = (
            vec![Server {
                port: 80,
                load: f64::INFINITY,
            }],
            Vec::new(),
        );
        format().write(&servers, &mut bytes).unwrap();
        assert_eq!(format::<Vec<Server>>().read(&bytes).unwrap(), servers);
    }

    #[test]
    fn each_earlier_type_needs_its_own_conversion() {
        #[derive(Serialize, Deserialize)]
        struct First {
            cents: u64,
        }
        #[derive(Serialize, Deserialize)]
        struct Second {
            cents: u64,
            note: Option<String>,
        }
        let mut bytes = Vec::new();
        format().write(&First { cents: 250 }, &mut bytes).unwrap();
        let mut upgrades = Vec::from(Upgrade::all(|old: Second| old.cents.to_string()));
        assert!(Format::<String>::new(&upgrades).read(&bytes).is_err());
        upgrades.extend(Upgrade::all(|old: First| old.cents.to_string()));
        let read = Format::<String>::new(&upgrades).read(&bytes);
        assert_eq!(read.unwrap(), "250");
    }

    fn reread<Old: Stored, New: Stored>(old: &Old) -> Result<New, String> {
        let mut bytes = Vec::new();
        format().write(old, &mut bytes).unwrap();
        format().read(&bytes).map_err(|error| error.to_string())
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Mail {
        mail: Option<String>,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Email {
        email: Option<String>,
    }

    fn mail() -> Mail {
        Mail {
            mail: Some("ann@example.com".to_owned()),
        }
    }

    #[test]
    fn a_field_that_is_renamed_in_a_flattened_struct_needs_an_alias() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct User<T> {
            #[serde(flatten)]
            contact: T,
        }
        #[derive(Serialize, Deserialize)]
        struct Aliased {
            #[serde(alias = "mail")]
            email: Option<String>,
        }
        let old = User { contact: mail() };
        let error = reread::<_, User<Email>>(&old).unwrap_err();
        assert!(error.contains(r#"it has the field "mail""#), "{error}");
        let aliased: User<Aliased> = reread(&old).unwrap();
        assert_eq!(aliased.contact.email, old.contact.mail);
    }

    type Deep<T> = Vec<Vec<Vec<Vec<Vec<Vec<T>>>>>>;

    fn deep<T>(value: T) -> Deep<T> {
        vec![vec![vec![vec![vec![vec![value]]]]]]
    }

    #[test]
    fn a_change_below_the_traced_depth_is_not_misread() {
        assert_eq!(reread(&deep(3_u64)), Ok(deep(3_i64)));
        let error = reread::<_, Deep<Email>>(&deep(mail())).unwrap_err();
        assert!(error.contains(r#"it has the field "mail""#), "{error}");
    }

    #[test]
    fn a_deep_value_in_postcard_is_read_and_converted() {
        let id = id_of(&shape::trace::<Deep<u64>>().shape, true);
        let mut bytes = id.to_be_bytes().to_vec();
        postcard::to_extend(&deep(3_u64), &mut bytes).unwrap();
        assert_eq!(format::<Deep<u64>>().read(&bytes).unwrap(), deep(3));
        let upgrades = Upgrade::all(|old: Deep<u64>| old.len());
        assert_eq!(Format::<usize>::new(&upgrades).read(&bytes).unwrap(), 1);
    }

    #[test]
    fn the_bytes_are_stable() {
        let mut bytes = Vec::new();
        format()
            .write(&Tree::Leaf(Err(Some(300_u64))), &mut bytes)
            .unwrap();
        assert_eq!(bytes, [156, 88, 159, 6, 1, 1, 1, 172, 2]);
    }
}
