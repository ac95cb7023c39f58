//! Keeps other writers out of a Highwater topic while its link follows.
//!
//! The topic has the config `owner=_mirror` meanwhile, which only the mirror overrides. A topic of
//! a streams app has `owner=_mirror:APP`, and returns to the app at the promotion.

use std::collections::BTreeMap;

use crate::{Cluster, Config, Result};

pub(crate) const OWNER: &str = "owner";
const MIRROR: &str = "_mirror";

/// The config `owner` of a topic, which is empty if it has none.
pub(crate) struct Owner<'a>(pub(crate) &'a str);

impl<'a> Owner<'a> {
    pub(crate) fn of(configs: &'a BTreeMap<String, Config>) -> Self {
        Self(configs.get(OWNER).map_or("", |config| &config.value))
    }

    pub(crate) fn is_mirror(&self) -> bool {
        self.0.split(':').next() == Some(MIRROR)
    }

    /// The owner without the fence.
    fn app(&self) -> Option<&'a str> {
        let mut app = self.0;
        if self.is_mirror() {
            app = app.split_once(':')?.1;
        }
        Some(app).filter(|app| !app.is_empty())
    }

    /// The owner with the fence.
    pub(crate) fn fenced(&self) -> String {
        match self.app() {
            Some(app) => format!("{MIRROR}:{app}"),
            None => MIRROR.to_owned(),
        }
    }
}

/// Opens the topic to its own producers.
pub(crate) async fn lift(cluster: &dyn Cluster, topic: &str) -> Result<()> {
    if !cluster.is_native() {
        return Ok(());
    }
    let configs = cluster.configs(topic).await?;
    let owner = Owner::of(&configs);
    if owner.is_mirror() {
        cluster.set_configs(topic, &[(OWNER, owner.app())]).await?;
    }
    Ok(())
}
