//! The users of a mosquitto: those of its password files and ACL files, each with its account and the ACL that holds
//! for it.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map},
    path::Path,
};

use heronry_xmpp::{
    jid::{BareJid, local_account},
    sasl::OldHash,
};

use super::{
    acl::Acl,
    conf::{Conf, Listener},
    dynamic::DynamicSecurity,
    lines::{self, Line, Place},
    report::Omissions,
};
use crate::Failure;

/// A user name of mosquitto that an account can have.
#[derive(Debug)]
pub(super) struct User {
    pub(super) place: Place,
    pub(super) name: String,
    pub(super) password: Password,
    /// The index of its realm.
    pub(super) realm: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Password {
    /// As in the password file.
    Hash(String),
    /// Only an ACL file names the user.
    None,
    /// Its hash is not understood, or it is disabled. It gets no account, so that a later run can make one with the password.
    Unusable,
}

/// The listeners with one ACL file, or with none. Only `per_listener_settings` makes several.
#[derive(Debug)]
pub(super) struct Realm {
    pub(super) file: Option<String>,
    /// Without this and the next, everything is allowed.
    pub(super) acl: Option<Acl>,
    pub(super) dynamic: Option<DynamicSecurity>,
    /// Whether anonymous clients get its rights.
    pub(super) has_anonymous: bool,
    /// Whether the accounts that no file names get them.
    pub(super) has_rest: bool,
}

#[derive(Debug, Default)]
pub(super) struct Users {
    pub(super) accounts: BTreeMap<BareJid, User>,
    pub(super) realms: Vec<Realm>,
}

impl Password {
    fn of(name: &str, hash: &str, place: &Place, omissions: &mut Omissions) -> Self {
        match OldHash::parse(hash) {
            Ok(_) => Self::Hash(hash.to_owned()),
            Err(error) => {
                omissions.at(place, format!("the user {name:?} is left out: {error}"));
                Self::Unusable
            }
        }
    }
}

impl Users {
    /// Reads the files that a configuration names. A user of several listeners gets the rights at the first one that
    /// has an ACL file.
    ///
    /// # Errors
    /// A file cannot be read, or an ACL file has a line that mosquitto would not start with.
    pub(super) fn read(conf: &Conf, domain: &str, omissions: &mut Omissions) -> Result<Self, Failure> {
        let mut listeners = Vec::from_iter(&conf.listeners);
        listeners.sort_by_key(|listener| listener.settings.get("acl_file").is_none());
        let (mut users, mut password_files) = (Self::default(), BTreeSet::new());
        for listener in &listeners {
            let realm = users.add_realm(listener, domain, omissions)?;
            if let Some(file) = listener
                .settings
                .text("password_file")
                .filter(|file| password_files.insert(*file))
            {
                users.add_passwords(&lines::read(Path::new(file))?, realm, domain, omissions);
            }
            let files = ["password_file", "acl_file"];
            if files
                .iter()
                .any(|file| listener.settings.text(file) != listeners[0].settings.text(file))
            {
                let sentence = "this listener has other files than another one, but an account has the same password and rights at all";
                omissions.at(&listener.place, sentence);
            }
        }
        for realm in 0..users.realms.len() {
            let sections = users.realms[realm].acl.iter().flat_map(|acl| &acl.users);
            let named = sections.map(|(name, section)| User {
                place: section.place.clone(),
                name: name.clone(),
                password: Password::None,
                realm,
            });
            let mut named = Vec::from_iter(named);
            named.sort_by_key(|user| user.place.line);
            named.into_iter().for_each(|user| users.add(user, domain, omissions));
        }
        let certified = listeners.iter().find(|listener| listener.identity().is_some());
        let rest = certified.and_then(|listener| users.realm_of(listener));
        users.realms[rest.unwrap_or_default()].has_rest = true;
        Ok(users)
    }

    /// The users that get accounts.
    pub(super) fn importable(&self) -> impl Iterator<Item = (&BareJid, &User)> {
        self.accounts
            .iter()
            .filter(|(_, user)| user.password != Password::Unusable)
    }

    /// The index of a listener's realm.
    pub(super) fn realm_of(&self, listener: &Listener) -> Option<usize> {
        let file = listener.settings.text("acl_file");
        self.realms.iter().position(|realm| realm.file.as_deref() == file)
    }

    /// Whether anonymous clients are served at this listener. They have the rights of one realm only.
    pub(super) fn serves_anonymous(&self, listener: &Listener) -> bool {
        listener.admits_anonymous()
            && self
                .realm_of(listener)
                .is_some_and(|realm| self.realms[realm].has_anonymous)
    }

    fn add_realm(&mut self, listener: &Listener, domain: &str, omissions: &mut Omissions) -> Result<usize, Failure> {
        let index = self.realm_of(listener).unwrap_or(self.realms.len());
        if index == self.realms.len() {
            let file = listener.settings.text("acl_file");
            let (acl, dynamic) = match file.map(Path::new) {
                Some(file) if listener.has_dynamic_security() => (None, Some(DynamicSecurity::read(file, omissions)?)),
                Some(file) => (Some(Acl::parse(&lines::read(file)?)?), None),
                None => (None, None),
            };
            if let Some(dynamic) = &dynamic {
                self.add_clients(dynamic, index, domain, omissions);
            }
            self.realms.push(Realm {
                file: file.map(str::to_owned),
                acl,
                dynamic,
                has_anonymous: false,
                has_rest: false,
            });
        }
        if listener.has_plugin() && !listener.has_dynamic_security() && self.realms[index].acl.is_none() {
            omissions.at(
                &listener.place,
                "a plugin may decide on rights here, so the rules allow nothing",
            );
            self.realms[index].acl = Some(Acl::default());
        }
        if listener.settings.is_on("use_username_as_clientid") {
            // Here a client chooses its identifier, and could take that of another user.
            for (name, client) in self.realms[index].dynamic.iter_mut().flat_map(|it| &mut it.clients) {
                client.clientid = Some(name.clone());
            }
            let patterns = self.realms[index].acl.iter_mut().flat_map(|acl| &mut acl.patterns);
            for entry in patterns.filter(|entry| entry.filter.contains("%c")) {
                entry.filter = entry.filter.replace("%c", "%u");
                omissions.at(
                    &entry.place,
                    "`%c` is the user name at all listeners, because of `use_username_as_clientid`",
                );
            }
        }
        if listener.admits_anonymous() {
            match self.realms.iter().position(|realm| realm.has_anonymous) {
                Some(other) if other != index => {
                    let sentence =
                        "anonymous clients are refused here, because those of another listener have other rights";
                    omissions.at(&listener.place, sentence);
                }
                _ => self.realms[index].has_anonymous = true,
            }
        }
        Ok(index)
    }

    fn add_passwords(&mut self, lines: &[Line], realm: usize, domain: &str, omissions: &mut Omissions) {
        for Line { place, text } in lines {
            let mut fields = text.split(':').map(str::trim_ascii);
            let (Some(name), Some(hash)) = (fields.next(), fields.next()) else {
                omissions.at(place, "this line is not NAME:HASH");
                continue;
            };
            let password = Password::of(name, hash, place, omissions);
            let (place, name) = (place.clone(), name.to_owned());
            self.add(
                User {
                    place,
                    name,
                    password,
                    realm,
                },
                domain,
                omissions,
            );
        }
    }

    fn add_clients(&mut self, file: &DynamicSecurity, realm: usize, domain: &str, omissions: &mut Omissions) {
        for (name, client) in &file.clients {
            let (place, name) = (file.place.clone(), name.clone());
            let password = match client.hash() {
                _ if client.disabled => {
                    omissions.at(&place, format!("the user {name:?} is left out: it is disabled"));
                    Password::Unusable
                }
                Some(hash) => Password::of(&name, &hash, &place, omissions),
                None => Password::None,
            };
            self.add(
                User {
                    place,
                    name,
                    password,
                    realm,
                },
                domain,
                omissions,
            );
        }
    }

    fn add(&mut self, user: User, domain: &str, omissions: &mut Omissions) {
        let User { place, name, .. } = &user;
        let first = match local_account(name, domain).map(|account| self.accounts.entry(account)) {
            Err(error) => return omissions.at(place, format!("the user {name:?} is left out: {error}")),
            Ok(btree_map::Entry::Vacant(entry)) => {
                entry.insert(user);
                return;
            }
            Ok(btree_map::Entry::Occupied(entry)) => entry.into_mut(),
        };
        if first.name != *name {
            let (other, at) = (&first.name, &first.place);
            let why =
                format!("the name differs from {other:?} ({at}) only in letter case or form, so both mean one account");
            omissions.at(place, format!("the user {name:?} is left out: {why}"));
        } else if matches!(user.password, Password::Hash(_)) && user.password != first.password {
            // mosquitto finds the last line of a name.
            let lost = match first.place.file == place.file {
                true => std::mem::replace(first, user),
                false => user,
            };
            let (name, at) = (&lost.name, &first.place);
            omissions.at(
                &lost.place,
                format!("the user {name:?} has the password of {at}, not this one"),
            );
        }
    }
}
