//! The schema registry's operations.

mod rights;
mod source;
mod store;
mod validation;

use std::sync::Arc;
use std::time::Duration;

use highwater_net::access::{Caller, Permission, QuotaKind, Resource};
use highwater_net::audit::{Change, Event};
use highwater_proto::ApiError;
use highwater_proto::boxed;
use highwater_registry::{Decider, Decision, Error, Missing, Registry};
pub use highwater_registry::{Registration, SettingsChange};
use highwater_schema::{Definition, Mode, Registered, SchemaId, Settings, Version};
pub(crate) use source::SchemaView;
pub use store::SchemaStore;
use tokio::time::Instant;
pub(crate) use validation::{Refusal, Validator};

use self::rights::Rights;
use crate::confirmation::{confirm, confirm_by};

/// The longest that a request waits for a leader: longer than an election.
const PATIENCE: Duration = Duration::from_secs(8);

/// Registers, finds and deletes schemas.
#[derive(Clone)]
pub struct Schemas(pub Arc<SchemaStore>);

/// What is wanted of a schema beside itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct SchemaDetails {
    /// A Protobuf schema's text is its descriptor in base64.
    pub serialized: bool,
    pub imports: bool,
    pub versions: bool,
}

/// A schema with what was wanted of it.
#[derive(Debug)]
pub struct DescribedSchema {
    pub schema: Registered,
    /// Names and texts.
    pub imports: Vec<(String, String)>,
    pub versions: Vec<Version>,
}

impl Schemas {
    /// Adds a schema to a subject, unless it is there.
    #[boxed]
    pub async fn register(
        &self,
        caller: &Caller,
        asked: Registration,
    ) -> Result<(Version, Registered), ApiError> {
        self.rights(caller).may(Permission::Write, &asked.subject)?;
        // Ids belong to all subjects.
        if asked.id.is_some() {
            confirm(
                self.0.controller(),
                caller,
                Permission::Alter,
                Resource::Cluster,
            )
            .await?;
        }
        let asked = Arc::new(asked);
        let allow = |registry: &Registry| {
            self.rights(caller)
                .may_read_references(registry, &asked.definition)
        };
        let audit = |(it, _): &(Version, Registered)| {
            caller.change("schema_registered", |event| {
                let event = event.with("subject", &it.subject);
                event.with("version", it.version).with("id", it.id)
            })
        };
        let held = Arc::clone(&asked);
        let decide = move |decider: &Decider<'_>| decider.register(&held);
        let admit = |bytes| {
            let may_add = self.rights(caller).may_add_references(&asked.definition);
            async move {
                may_add?;
                caller.spend(QuotaKind::Produce, bytes).await
            }
        };
        self.change_if(caller, allow, admit, decide, audit).await
    }

    /// The version of a subject that has a schema.
    #[boxed]
    pub async fn find(
        &self,
        caller: &Caller,
        subject: String,
        definition: Definition,
        deleted: bool,
    ) -> Result<(Version, Registered), ApiError> {
        self.rights(caller).may(Permission::Describe, &subject)?;
        let (registry, by) = (self.newest(caller).await?, deadline(caller));
        self.rights(caller)
            .may_read_references(&registry, &definition)?;
        let find = move |decider: &Decider<'_>| decider.find(&subject, &definition, deleted);
        self.0.work(registry, by, find).await
    }

    /// What keeps a schema from following a version of a subject, or from being registered.
    #[boxed]
    pub async fn check(
        &self,
        caller: &Caller,
        subject: String,
        definition: Definition,
        version: Option<u32>,
    ) -> Result<Vec<String>, ApiError> {
        self.rights(caller).may(Permission::Describe, &subject)?;
        let (registry, by) = (self.newest(caller).await?, deadline(caller));
        self.rights(caller)
            .may_read_references(&registry, &definition)?;
        let check = move |decider: &Decider<'_>| decider.check(&subject, &definition, version);
        self.0.work(registry, by, check).await
    }

    /// A schema by its id. One that is known here needs no leader.
    #[boxed]
    pub async fn schema(
        &self,
        caller: &Caller,
        id: SchemaId,
        wanted: SchemaDetails,
    ) -> Result<DescribedSchema, ApiError> {
        let rights = self.rights(caller);
        let readable = |registry: &Registry| {
            let is_used = |id| registry.is_used_in(vec![id], |it| rights.can_read(it));
            registry.schema_where(id, is_used).cloned()
        };
        rights.check_rule_age()?;
        // So that a deletion holds soon, also on a broker that is asked for nothing else.
        if !self.0.is_recent() {
            drop(self.0.refresh().await);
        }
        let mut registry = self.0.known().registry;
        if wanted.versions || readable(&registry).is_none() {
            registry = self.newest(caller).await?;
        }
        registry.schema(id).map_err(Error::from)?;
        let schema = readable(&registry).ok_or_else(|| rights.refuse_schema(&registry, id))?;
        let imports = match wanted.imports {
            true => registry.imports(&schema.definition)?,
            false => Vec::new(),
        };
        let versions = registry.holders(schema.id).filter(|_| wanted.versions);
        Ok(DescribedSchema {
            imports: Vec::from_iter(imports.iter().map(|it| (it.name.into(), it.text.into()))),
            versions: Vec::from_iter(versions.filter(|it| rights.can_read(&it.subject))),
            schema: self
                .shown(caller, &registry, schema, wanted.serialized)
                .await?,
        })
    }

    /// A version with its schema, and the ids of the schemas in use that refer to it.
    pub async fn version(
        &self,
        caller: &Caller,
        (subject, number): (&str, u32),
        deleted: bool,
        serialized: bool,
    ) -> Result<(Version, Registered, Vec<u32>), ApiError> {
        let registry = self.newest(caller).await?;
        self.rights(caller).may_read(&registry, subject, number)?;
        let version = registry.version(subject, number, deleted);
        let version = version.map_err(Error::from)?;
        let schema = registry.schema(SchemaId::Number(version.id));
        let schema = Arc::clone(schema.map_err(Error::from)?);
        let referrers = registry.referrers(subject, version.version);
        let referrers = referrers.filter(|id| registry.holders(*id).any(|it| !it.is_deleted));
        let referrers = Vec::from_iter(referrers);
        let schema = self.shown(caller, &registry, schema, serialized).await?;
        Ok((version, schema, referrers))
    }

    /// The versions of a subject; without a name, of all that the caller may describe.
    #[boxed]
    pub async fn versions(
        &self,
        caller: &Caller,
        subject: &str,
        deleted: bool,
    ) -> Result<Vec<Version>, ApiError> {
        if subject.is_empty() {
            let rights = self.rights(caller);
            rights.check_rule_age()?;
            let registry = self.newest(caller).await?;
            let subjects = registry.subjects().filter(|it| rights.can_read(it));
            return Ok(Vec::from_iter(
                subjects.flat_map(|it| registry.versions(it, deleted)),
            ));
        }
        self.rights(caller).may(Permission::Describe, subject)?;
        match self.newest(caller).await?.versions(subject, deleted) {
            none if none.is_empty() => Err(Error::from(Missing::Subject(subject.into())).into()),
            versions => Ok(versions),
        }
    }

    /// Deletes one version of a subject or all, and returns their numbers.
    #[boxed]
    pub async fn delete(
        &self,
        caller: &Caller,
        subject: String,
        version: Option<u32>,
        is_permanent: bool,
    ) -> Result<Vec<u32>, ApiError> {
        let check = || self.rights(caller).may(Permission::Alter, &subject);
        confirm_by(self.0.controller(), caller, check).await?;
        let audit = |numbers: &Vec<u32>| {
            caller.change("schemas_deleted", |event| {
                (event.with("subject", &subject))
                    .with_some("version", version.and(numbers.first()))
                    .with("permanent", is_permanent)
            })
        };
        let name = subject.clone();
        let decide = move |decider: &Decider<'_>| decider.delete(&name, version, is_permanent);
        self.change(caller, decide, audit).await
    }

    /// What a subject sets itself, and what holds for it. Anybody may know those of the registry.
    #[boxed]
    pub async fn settings(
        &self,
        caller: &Caller,
        subject: &str,
    ) -> Result<(Settings, Settings), ApiError> {
        if !subject.is_empty() {
            self.rights(caller).may(Permission::Describe, subject)?;
        }
        let registry = self.newest(caller).await?;
        Ok((
            registry.settings(subject),
            registry.effective_settings(subject),
        ))
    }

    /// Changes the settings of a subject or of the registry.
    #[boxed]
    pub async fn alter(&self, caller: &Caller, change: SettingsChange) -> Result<(), ApiError> {
        let check = || match change.subject.is_empty() || change.set.mode == Some(Mode::Import) {
            true => caller.may(Permission::Alter, Resource::Cluster),
            false => self.rights(caller).may(Permission::Alter, &change.subject),
        };
        confirm_by(self.0.controller(), caller, check).await?;
        let audit =
            |(): &()| caller.change("schema_settings_altered", |it| with_settings(it, &change));
        let held = change.clone();
        let decide = move |decider: &Decider<'_>| decider.alter(&held);
        self.change(caller, decide, audit).await
    }

    /// Ends an import whose source is lost. Returns the id above which new schemas get theirs.
    #[boxed]
    pub async fn finish_import(&self, caller: &Caller) -> Result<u32, ApiError> {
        let controller = self.0.controller();
        confirm(controller, caller, Permission::Alter, Resource::Cluster).await?;
        let audit =
            |id: &u32| caller.change("schema_import_finished", |it| it.with("skipped_to", *id));
        let decide = |decider: &Decider<'_>| decider.finish_import();
        self.change(caller, decide, audit).await
    }

    fn rights<'a>(&self, caller: &'a Caller) -> Rights<'a> {
        Rights {
            caller,
            image: self.0.image(),
        }
    }

    async fn newest(&self, caller: &Caller) -> Result<Arc<Registry>, ApiError> {
        Ok(self.0.newest(deadline(caller)).await?.registry)
    }

    /// A change that is authorized already, and is charged to no quota.
    async fn change<T: Send + 'static>(
        &self,
        caller: &Caller,
        decide: impl Fn(&Decider<'_>) -> Result<Decision<T>, Error> + Clone + Send + 'static,
        audit: impl Fn(&T) -> Change,
    ) -> Result<T, ApiError> {
        let admit = |_| std::future::ready(Ok(()));
        self.change_if(caller, |_| Ok(()), admit, decide, audit)
            .await
    }

    /// See [`SchemaStore::change`]. Only a request that changes something is audited.
    async fn change_if<T: Send + 'static, F: Future<Output = Result<(), ApiError>>>(
        &self,
        caller: &Caller,
        allow: impl Fn(&Registry) -> Result<(), ApiError>,
        admit: impl Fn(u64) -> F,
        decide: impl Fn(&Decider<'_>) -> Result<Decision<T>, Error> + Clone + Send + 'static,
        audit: impl Fn(&T) -> Change,
    ) -> Result<T, ApiError> {
        let mut begun = None;
        let begin = |answer: Option<&T>| {
            if let Some(overtaken) = std::mem::replace(&mut begun, answer.map(&audit)) {
                overtaken.cancel();
            }
        };
        let outcome = self
            .0
            .change(deadline(caller), allow, admit, decide, begin)
            .await;
        if let Some(change) = begun {
            change.end(outcome.as_ref().err());
        }
        outcome
    }

    async fn shown(
        &self,
        caller: &Caller,
        registry: &Arc<Registry>,
        schema: Arc<Registered>,
        serialized: bool,
    ) -> Result<Registered, ApiError> {
        if !serialized {
            return Ok(Registered::clone(&schema));
        }
        let serialize = move |decider: &Decider<'_>| {
            let mut shown = Registered::clone(&schema);
            let model = decider.models.of(decider.registry, &schema);
            if let Some(text) = model.ok().and_then(|model| model.serialized()) {
                shown.definition.text = text;
            }
            Ok(shown)
        };
        self.0
            .work(Arc::clone(registry), deadline(caller), serialize)
            .await
    }
}

/// Early enough for the caller to hear why.
fn deadline(caller: &Caller) -> Instant {
    let now = Instant::now();
    let left = (caller.deadline()).map(|end| end.saturating_duration_since(now) / 4 * 3);
    now + left.map_or(PATIENCE, |left| left.min(PATIENCE))
}

fn with_settings(event: Event, change: &SettingsChange) -> Event {
    let subject = Some(&change.subject).filter(|it| !it.is_empty());
    let unset = Vec::from_iter(change.unset.iter().map(|it| it.name())).join(",");
    (event.with_some("subject", subject))
        .with_some("compatibility", change.set.compatibility)
        .with_some("normalize", change.set.normalize)
        .with_some("mode", change.set.mode)
        .with_some("unset", Some(unset).filter(|it| !it.is_empty()))
}
