//! Plugins of a mosquitto: which listeners each serves. Two that version 2.1 ships stand for `password_file` and
//! `acl_file`. The file of dynamic security takes the place of an ACL file.

use super::{
    conf::{Setting, Settings},
    lines::{Place, first_word},
    report::Omissions,
};

const NOT_RUN: &str = "plugins are not run, so their users, roles and rules are missing";

/// The library of dynamic security, and the setting of the listeners that it serves.
pub(super) const DYNAMIC_SECURITY: &str = "mosquitto_dynamic_security";

/// Plugins of mosquitto that have no say in logins and rights.
const WITHOUT_SAY: [&str; 2] = ["mosquitto_persist_sqlite", "mosquitto_sparkplug_aware"];

/// The index of a line `listener`; `None` for the listener without one.
pub(super) type ListenerIndex = Option<usize>;

/// The plugins of a configuration, in the order of their lines.
#[derive(Default)]
pub(super) struct Plugins(Vec<Plugin>);

struct Plugin {
    /// The option that loads it, with its line.
    loaded: (String, Setting),
    /// `None`: all.
    listeners: Option<Vec<ListenerIndex>>,
    /// The older option that it stands for, with its file.
    file: Option<(&'static str, Setting)>,
}

impl Plugins {
    /// Takes a line if it is about plugins.
    ///
    /// # Errors
    /// It uses a plugin that is not loaded.
    pub(super) fn take(
        &mut self,
        name: &str,
        setting: &Setting,
        at: ListenerIndex,
        per_listener: bool,
    ) -> Result<(), &'static str> {
        let listeners = match name {
            "plugin" | "auth_plugin" if per_listener => Some(vec![at]),
            "plugin" | "auth_plugin" | "global_plugin" => None,
            "plugin_load" => Some(Vec::new()),
            "plugin_use" => {
                let is_used = |it: &&mut Plugin| first_word(&it.loaded.1.value).0 == first_word(&setting.value).0;
                let used = self.0.iter_mut().find(is_used).and_then(|it| it.listeners.as_mut());
                return used
                    .map(|listeners| listeners.push(at))
                    .ok_or("no `plugin_load` has this name");
            }
            _ => {
                if let Some(((option, library), last)) = file_option(name).zip(self.0.last_mut())
                    && last.is(library)
                {
                    last.file = Some((option, setting.clone()));
                }
                return Ok(());
            }
        };
        let (loaded, file) = ((name.to_owned(), setting.clone()), None);
        self.0.push(Plugin {
            loaded,
            listeners,
            file,
        });
        Ok(())
    }

    /// Reports those that are not carried over.
    pub(super) fn report(&self, omissions: &mut Omissions) {
        for plugin in self.0.iter().filter(|plugin| plugin.file.is_none()) {
            let (option, Setting { place, .. }) = &plugin.loaded;
            let why = if plugin.has_say() {
                NOT_RUN
            } else {
                "plugins are not run"
            };
            omissions.at(place, format!("`{option}`: {why}"));
        }
    }

    /// Gives a listener the files of its plugins, and `plugin` for any other that has a say.
    ///
    /// # Errors
    /// The line that gives it a second file of a kind.
    pub(super) fn add_to(&self, settings: &mut Settings, index: ListenerIndex) -> Result<(), Place> {
        let serves = |it: &&Plugin| it.has_say() && it.listeners.as_ref().is_none_or(|all| all.contains(&index));
        let mut outcome = Ok(());
        for plugin in self.0.iter().filter(serves) {
            if plugin.is(DYNAMIC_SECURITY) && plugin.file.is_some() {
                settings.set(DYNAMIC_SECURITY, plugin.loaded.1.clone());
            }
            match &plugin.file {
                Some((option, file)) if settings.text(option).is_some_and(|other| other != file.value) => {
                    outcome = Err(file.place.clone());
                }
                Some((option, file)) => settings.set(option, file.clone()),
                None => settings.set("plugin", plugin.loaded.1.clone()),
            }
        }
        outcome
    }
}

impl Plugin {
    /// Whether its library has this name, before `.so` or `.dll`.
    fn is(&self, library: &str) -> bool {
        let file = self.loaded.1.value.rsplit(['/', '\\', ' ', '\t']).next();
        file.and_then(|file| file.split('.').next()) == Some(library)
    }

    fn has_say(&self) -> bool {
        !WITHOUT_SAY.iter().any(|library| self.is(library))
    }
}

/// `password_file` or `acl_file`, if an option of a plugin names such a file, and the plugin's library.
pub(super) fn file_option(name: &str) -> Option<(&'static str, &'static str)> {
    let own = name
        .strip_prefix("plugin_opt_")
        .or_else(|| name.strip_prefix("auth_opt_"))?;
    match own {
        "password_file" => Some(("password_file", "mosquitto_password_file")),
        "acl_file" => Some(("acl_file", "mosquitto_acl_file")),
        "config_file" => Some(("acl_file", DYNAMIC_SECURITY)),
        _ => None,
    }
}
