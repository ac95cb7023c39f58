//! The simulated bucket as a place for backups, for tests and the simulator.

use std::ops::Range;

use bytes::Bytes;
use highwater_partition::remote::SimBucket;

use crate::objects::{Error, Listed, Objects};

impl Objects for SimBucket {
    fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        let put = self.with_objects(|all| all.insert(path.to_owned(), bytes));
        put.map(drop).ok_or_else(down)
    }

    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes, Error> {
        let found = self.with_objects(|all| all.get(path).cloned());
        let bytes =
            (found.ok_or_else(down)?).ok_or_else(|| Error::lost(path, "it is not there"))?;
        let Some(range) = range else {
            return Ok(bytes);
        };
        let part = highwater_partition::remote::part(&bytes, range);
        part.ok_or_else(|| Error::lost(path, "it is too short"))
    }

    fn list(&self, folder: &str) -> Result<Vec<Listed>, Error> {
        let prefix = format!("{folder}/");
        let listed = self.with_objects(|all| {
            let below = all.iter().filter(|(path, _)| path.starts_with(&prefix));
            let listed = below.map(|(path, bytes)| Listed {
                path: path.clone(),
                bytes: bytes.len() as u64,
            });
            listed.collect()
        });
        listed.ok_or_else(down)
    }

    fn folders(&self, parent: &str) -> Result<Vec<String>, Error> {
        let prefix = if parent.is_empty() {
            String::new()
        } else {
            format!("{parent}/")
        };
        let folder = |path: &String| {
            let (name, _) = path.strip_prefix(&prefix)?.split_once('/')?;
            Some(format!("{prefix}{name}"))
        };
        let all = self.with_objects(|all| all.keys().filter_map(folder).collect::<Vec<_>>());
        let mut all = all.ok_or_else(down)?;
        all.dedup();
        Ok(all)
    }

    fn delete(&self, paths: &[String]) -> Result<(), Error> {
        let deleted = self.with_objects(|all| paths.iter().for_each(|it| drop(all.remove(it))));
        deleted.ok_or_else(down)
    }
}

fn down() -> Error {
    Error::Unavailable("the bucket is down".to_owned())
}
