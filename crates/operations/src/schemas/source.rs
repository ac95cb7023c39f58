//! The schemas with which searches and the indexer decode records.

use std::sync::Arc;

use highwater_net::access::Caller;
use highwater_proto::ApiError;
use highwater_registry::Registry;
use highwater_schema::{Part, SchemaId};
use highwater_search::{KnownSchema, SchemaSource, StaleSchemas};
use tokio::time::Instant;

use super::rights::Rights;
use super::store::SchemaStore;

/// How much a [`SchemaView`] knows of the registry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Freshness {
    /// It may have schemas that were deleted long ago.
    Old,
    /// It may lack the newest schemas.
    Recent,
    /// It has every schema that the records which were read before can name.
    Newest,
}

/// A copy of the registry that is only updated when a record needs it. A topic without schemas can
/// therefore be searched while the registry has no leader, and so can one with known schemas.
#[derive(Clone)]
pub(crate) struct SchemaView {
    store: Arc<SchemaStore>,
    registry: Arc<Registry>,
    freshness: Freshness,
    /// Only schemas that this caller may read are used. `None` for the broker itself.
    caller: Option<Caller>,
}

impl SchemaView {
    pub(crate) fn new(store: &Arc<SchemaStore>, caller: Option<Caller>) -> Self {
        let freshness = if store.is_recent() {
            Freshness::Recent
        } else {
            Freshness::Old
        };
        Self {
            store: Arc::clone(store),
            registry: store.known().registry,
            freshness,
            caller,
        }
    }

    /// Updates the copy after [`StaleSchemas`].
    ///
    /// # Errors
    /// A record has a schema that is unknown here, and the registry has not answered in time.
    pub(crate) async fn update(&mut self, by: Instant) -> Result<(), ApiError> {
        if self.freshness == Freshness::Old {
            // The schemas that are known remain usable without a leader.
            drop(self.store.refresh().await);
            self.registry = self.store.known().registry;
            self.freshness = Freshness::Recent;
        } else {
            self.registry = self.store.newest(by).await?.registry;
            self.freshness = Freshness::Newest;
        }
        Ok(())
    }
}

impl SchemaSource for SchemaView {
    fn find(&self, id: SchemaId) -> Result<Result<KnownSchema, String>, StaleSchemas> {
        if self.freshness == Freshness::Old {
            return Err(StaleSchemas);
        }
        let registry = &*self.registry;
        let rights = self.caller.as_ref().map(|caller| Rights {
            caller,
            image: self.store.image(),
        });
        let can_read = |subject: &str| rights.as_ref().is_none_or(|it| it.can_read(subject));
        let is_readable = |id: u32| rights.is_none() || registry.is_used_in(vec![id], can_read);
        let Some(schema) = registry.schema_where(id, is_readable) else {
            if self.freshness != Freshness::Newest {
                return Err(StaleSchemas);
            }
            return Ok(Err(match &rights {
                Some(rights) if registry.schema(id).is_ok() => {
                    rights.refuse_schema(registry, id).message.clone()
                }
                _ => format!("the registry has no schema {id}"),
            }));
        };
        let model = match self.store.models.of(registry, schema) {
            Ok(model) => model,
            Err(error) => return Ok(Err(format!("the schema {id} cannot be parsed: {error}"))),
        };
        let mut holders = Vec::from_iter(registry.holders(schema.id));
        holders.retain(|version| can_read(&version.subject));
        let subjects = holders.iter().map(|version| version.subject.as_str());
        Ok(Ok(KnownSchema {
            model,
            is_only_for_values: Part::are_all_for_values(subjects),
        }))
    }
}
