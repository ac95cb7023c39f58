//! The settings of subjects, and those of the registry, whose name is empty.

use highwater_schema::{Compatibility, Mode, Setting, Settings};

use crate::decider::{Decider, Decision, Edits, check_subject};
use crate::error::Error;
use crate::record::{Key, Value};
use crate::registry::Registry;

const DEFAULTS: Settings = Settings {
    compatibility: Some(Compatibility::Backward),
    normalize: Some(false),
    mode: Some(Mode::ReadWrite),
};

/// A request to change settings.
#[derive(Clone, Debug, Default)]
pub struct SettingsChange {
    /// The subject, which need not exist; empty: the registry.
    pub subject: String,
    /// What is set.
    pub set: Settings,
    /// What is unset before that.
    pub unset: Vec<Setting>,
    /// Begin the mode `IMPORT` although there are schemas.
    pub force: bool,
}

impl Registry {
    /// What a subject sets itself.
    pub fn settings(&self, subject: &str) -> Settings {
        self.settings.get(subject).copied().unwrap_or_default()
    }

    /// What holds for a subject. Nothing is `None`.
    pub fn effective_settings(&self, subject: &str) -> Settings {
        let of_all = self.settings("");
        let mut settings = self.settings(subject).or(of_all).or(DEFAULTS);
        // Ids belong to all subjects, so during an import none may give them out.
        if let (Some(Mode::ReadOnlyOverride), _) | (Some(Mode::Import), Some(Mode::ReadWrite)) =
            (of_all.mode, settings.mode)
        {
            settings.mode = of_all.mode;
        }
        settings
    }
}

impl Decider<'_> {
    /// Changes settings.
    pub fn alter(&self, change: &SettingsChange) -> Result<Decision<()>, Error> {
        let (registry, subject) = (self.registry, &change.subject);
        if !subject.is_empty() {
            check_subject(subject)?;
        }
        let (old, stays) = (registry.settings(subject), |it| !change.unset.contains(&it));
        let new = change.set.or(Settings {
            compatibility: old.compatibility.filter(|_| stays(Setting::Compatibility)),
            normalize: old.normalize.filter(|_| stays(Setting::Normalize)),
            mode: old.mode.filter(|_| stays(Setting::Mode)),
        });
        if new == old {
            return self.decide(&Edits::new(), ());
        }
        if new.mode == old.mode {
            self.writable_mode(subject)?;
        }
        let is_in_scope = |name: &&str| subject.is_empty() || name == subject;
        let mut in_scope = registry.subjects().filter(is_in_scope);
        if new.mode == Some(Mode::Import)
            && registry.effective_settings(subject).mode != new.mode
            && !change.force
            && in_scope.any(|name| !registry.versions(name, false).is_empty())
        {
            return Err(Error::NotEmpty);
        }
        let value = (new != Settings::default()).then_some(Value::Settings(new));
        self.decide(&vec![(Key::Settings(subject.clone()), value)], ())
    }
}
