//! Reader of the JSON file of mosquitto's dynamic security plugin: clients, and the roles that each has in their order.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use heronry_mqtt::topic;
use serde::Deserialize;

use super::{
    lines::{self, Place},
    report::Omissions,
    rules::obstacle,
};
use crate::Failure;

/// The plugin's file.
#[derive(Debug)]
pub(super) struct DynamicSecurity {
    pub(super) place: Place,
    pub(super) defaults: Defaults,
    /// By their user names.
    pub(super) clients: BTreeMap<String, Client>,
    roles: BTreeMap<String, Role>,
    /// The roles of the group for clients without a user name.
    anonymous: Vec<Membership>,
}

#[derive(Deserialize)]
struct File {
    #[serde(default, rename = "defaultACLAccess")]
    defaults: Defaults,
    clients: Vec<Client>,
    #[serde(default)]
    groups: Vec<Group>,
    #[serde(default)]
    roles: Vec<Role>,
    #[serde(rename = "anonymousGroup")]
    anonymous_group: Option<String>,
}

/// What is allowed where no role decides.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Defaults {
    pub(super) publish_client_send: bool,
    pub(super) publish_client_receive: bool,
    pub(super) subscribe: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct Client {
    username: String,
    /// The only client identifier with which it may log in.
    pub(super) clientid: Option<String>,
    #[serde(default)]
    pub(super) disabled: bool,
    /// Since mosquitto 2.1; before it the next three.
    encoded_password: Option<String>,
    password: Option<String>,
    salt: Option<String>,
    iterations: Option<u32>,
    /// After reading: its own, and then those of its groups.
    #[serde(default)]
    roles: Vec<Membership>,
}

#[derive(Deserialize)]
struct Group {
    groupname: String,
    #[serde(default)]
    roles: Vec<Membership>,
    #[serde(default)]
    clients: Vec<Membership>,
}

/// A role of a client or a group, or a client of a group.
#[derive(Clone, Debug, Deserialize)]
struct Membership {
    #[serde(rename = "rolename", alias = "username")]
    name: String,
    priority: Option<i64>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Role {
    pub(super) rolename: String,
    pub(super) allowwildcardsubs: Option<bool>,
    /// After reading: in the order in which the plugin tries them.
    #[serde(default)]
    pub(super) acls: Vec<RoleAcl>,
}

#[derive(Debug, Deserialize)]
pub(super) struct RoleAcl {
    pub(super) acltype: AclType,
    pub(super) topic: String,
    #[serde(default)]
    priority: i64,
    #[serde(default)]
    pub(super) allow: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum AclType {
    PublishClientSend,
    PublishClientReceive,
    SubscribeLiteral,
    SubscribePattern,
    UnsubscribeLiteral,
    UnsubscribePattern,
}

impl DynamicSecurity {
    /// Reads the file, and reports what rules cannot say.
    ///
    /// # Errors
    /// It cannot be read, or a part is not understood. To skip that might drop a denial.
    pub(super) fn read(path: &Path, omissions: &mut Omissions) -> Result<Self, Failure> {
        let (lines, place) = (lines::read(path)?, Place::of_file(path));
        let text = Vec::from_iter(lines.iter().map(|line| line.text.as_str())).join("\n");
        let mut file: File = serde_json::from_str(&text).map_err(|error| {
            let at = lines
                .get(error.line().saturating_sub(1))
                .map_or(&place, |line| &line.place);
            let error = error.to_string();
            at.invalid(error.rsplit_once(" at line ").map_or(&*error, |(problem, _)| problem))
        })?;
        for role in &mut file.roles {
            // Of two entries for one topic the plugin loads the first, whatever their priorities are.
            let mut seen = BTreeSet::new();
            role.acls.retain(|acl| seen.insert((acl.acltype, acl.topic.clone())));
            role.acls.sort_by_key(|acl| (acl.acltype, Reverse(acl.priority)));
            role.check(&place, omissions)?;
        }
        let lists = file.clients.iter_mut().map(|client| &mut client.roles);
        for roles in lists.chain(file.groups.iter_mut().map(|group| &mut group.roles)) {
            roles.sort_by(|a, b| (a.rank(), &a.name).cmp(&(b.rank(), &b.name)));
        }
        // The first entry of a name counts.
        let mut clients = BTreeMap::from_iter(file.clients.into_iter().rev().map(|it| (it.username.clone(), it)));
        let groups = file.groups.iter();
        let mut members = Vec::from_iter(groups.flat_map(|group| group.clients.iter().map(move |it| (it, group))));
        members.sort_by_key(|&(member, group)| (member.rank(), &group.groupname));
        for (member, group) in members {
            if let Some(client) = clients.get_mut(&member.name) {
                client.roles.extend_from_slice(&group.roles);
            }
        }
        for client in clients.values_mut() {
            client.clientid.take_if(|id| id.is_empty());
        }
        if clients.values().any(|client| client.clientid.is_some()) {
            omissions.at(
                &place,
                "`clientid`: an account may log in with any identifier; `%c` stays the one in the file",
            );
        }
        let anonymous = file
            .groups
            .into_iter()
            .find(|it| Some(&it.groupname) == file.anonymous_group.as_ref());
        Ok(Self {
            place,
            defaults: file.defaults,
            clients,
            roles: file
                .roles
                .into_iter()
                .rev()
                .map(|it| (it.rolename.clone(), it))
                .collect(),
            anonymous: anonymous.map(|group| group.roles).unwrap_or_default(),
        })
    }

    /// The roles of a client, or of those without a user name, in the order in which they decide.
    pub(super) fn roles_of(&self, client: Option<&Client>) -> Vec<&Role> {
        let named = client.map_or(&self.anonymous, |client| &client.roles);
        named.iter().filter_map(|it| self.roles.get(&it.name)).collect()
    }
}

impl Client {
    /// Its hash as a password file has it.
    pub(super) fn hash(&self) -> Option<String> {
        let of_parts = || {
            Some(format!(
                "$7${}${}${}",
                self.iterations?,
                self.salt.as_ref()?,
                self.password.as_ref()?
            ))
        };
        self.encoded_password.clone().or_else(of_parts)
    }
}

impl Membership {
    fn rank(&self) -> Reverse<i64> {
        Reverse(self.priority.unwrap_or(-1))
    }
}

impl Role {
    fn check(&self, place: &Place, omissions: &mut Omissions) -> Result<(), Failure> {
        let mut report = |what: &str| omissions.at(place, format!("the role {:?}: {what}", self.rolename));
        if self.allowwildcardsubs == Some(false) {
            report("filters with wildcards are granted, and get the topics that may be read");
        }
        for RoleAcl {
            acltype, topic, allow, ..
        } in &self.acls
        {
            if topic.is_empty() || !topic::is_filter(&format!("/{topic}")) {
                return Err(place.invalid(format_args!("{topic:?} is not a topic filter")));
            }
            for (pattern, meaning) in [("%c", "client's identifier"), ("%u", "user's name")] {
                if topic.split('/').any(|level| level == pattern) {
                    report(&format!(
                        "in {topic}, `{pattern}` is the {meaning}, as since mosquitto 2.1"
                    ));
                }
            }
            if let Some(why) =
                obstacle(topic).or_else(|| topic.starts_with("$share").then_some("rules name no `$share/GROUP/`"))
            {
                report(&format!("{topic} is left out: {why}"));
            }
            match acltype {
                _ if *allow && topic.starts_with("$CONTROL") && *acltype == AclType::PublishClientSend => {
                    report("`$CONTROL` does nothing: accounts and rules are changed by commands and the API");
                }
                _ if *allow => {}
                AclType::SubscribeLiteral if topic.contains(['+', '#']) => {
                    report(&format!(
                        "the filter {topic} is granted, and gets the topics that may be read"
                    ));
                }
                AclType::SubscribeLiteral | AclType::SubscribePattern => {
                    report(&format!("{topic} cannot be read through a wider filter either"));
                }
                AclType::UnsubscribeLiteral | AclType::UnsubscribePattern => report("clients may always unsubscribe"),
                AclType::PublishClientSend | AclType::PublishClientReceive => {}
            }
        }
        Ok(())
    }
}
