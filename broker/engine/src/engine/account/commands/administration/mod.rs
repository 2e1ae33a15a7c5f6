//! XEP-0133: Service Administration, for the administrators of the cluster and those of a domain.
//!
//! Restart and shutdown work on a single node only: the nodes of a cluster are drained one by one.
//! Passwords are taken out of a form by the edge, which makes keys of them ([`keys`]): no shard sees one.

pub mod access_lists;
pub mod keys;
pub mod last_login;
mod notices;
mod order;
mod outcome;

use self::access_lists::AccessList;
use crate::engine::Config;
use crate::feature::Context;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{Field, FieldType, Form, Kind};
pub use notices::NoticeRow;
pub(crate) use notices::{Notice, ShownRow, heard_key};
pub(crate) use order::Order;
pub(crate) use outcome::Outcome;

/// The prefix of the commands' nodes, and the `FORM_TYPE` of their forms (§8.3).
const NS: &str = "http://jabber.org/protocol/admin";

/// The entry in the list of extensions. The commands are executed through XEP-0050.
pub static SPEC: Spec = Spec {
    document: "XEP-0133",
    title: "Service Administration",
    version: "1.3.1",
    host_features: &[],
    account_features: &[],
};

/// A command for administrators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// §4.1.
    AddUser,
    /// §4.2.
    DeleteUser,
    /// §4.3.
    DisableUser,
    /// §4.4.
    ReenableUser,
    /// §4.5.
    EndUserSession,
    /// §4.7.
    ChangeUserPassword,
    /// §4.8.
    GetUserRoster,
    /// §4.9.
    GetLastLogin,
    /// §4.10.
    GetStatistics,
    /// §4.11, §4.12, §4.29.
    Edit(AccessList),
    /// §4.13 to §4.17.
    Count(Users),
    /// §4.18 to §4.22.
    List(Users),
    /// §4.23.
    Announce,
    /// §4.24, §4.27.
    Set(Notice),
    /// §4.25.
    EditOfTheDay,
    /// §4.26, §4.28.
    Delete(Notice),
    /// §4.30, §4.31.
    Stop(Stop),
}

/// How the process is to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// It starts again.
    Restart,
    /// It exits.
    Shutdown,
}

/// A class of accounts to count or list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Users {
    /// All accounts.
    Registered,
    /// Those that may not log in.
    Disabled,
    /// Those with a session.
    Online,
    /// Those with a resource that is available.
    Active,
    /// Those online that are not active.
    Idle,
}

impl Task {
    /// In the order of the document.
    pub fn all() -> impl Iterator<Item = Self> {
        use Users::{Active, Disabled, Idle, Online, Registered};
        let users = [Registered, Disabled, Online, Active, Idle];
        [
            Self::AddUser,
            Self::DeleteUser,
            Self::DisableUser,
            Self::ReenableUser,
            Self::EndUserSession,
            Self::ChangeUserPassword,
            Self::GetUserRoster,
            Self::GetLastLogin,
            Self::GetStatistics,
            Self::Edit(AccessList::Blacklist),
            Self::Edit(AccessList::Whitelist),
        ]
        .into_iter()
        .chain(users.map(Self::Count))
        .chain(users.map(Self::List))
        .chain([
            Self::Announce,
            Self::Set(Notice::OfTheDay),
            Self::EditOfTheDay,
            Self::Delete(Notice::OfTheDay),
            Self::Set(Notice::Welcome),
            Self::Delete(Notice::Welcome),
            Self::Edit(AccessList::Admins),
            Self::Stop(Stop::Restart),
            Self::Stop(Stop::Shutdown),
        ])
    }

    fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::AddUser => ("add-user", "Add a user"),
            Self::DeleteUser => ("delete-user", "Delete users"),
            Self::DisableUser => ("disable-user", "Disable users"),
            Self::ReenableUser => ("reenable-user", "Re-enable users"),
            Self::EndUserSession => ("end-user-session", "End sessions of users"),
            Self::ChangeUserPassword => ("change-user-password", "Change a user's password"),
            Self::GetUserRoster => ("get-user-roster", "Get rosters of users"),
            Self::GetLastLogin => ("get-user-lastlogin", "Get last login times of users"),
            Self::GetStatistics => ("user-stats", "Get statistics of users"),
            Self::Edit(AccessList::Blacklist) => ("edit-blacklist", "Edit the blacklist"),
            Self::Edit(AccessList::Whitelist) => ("edit-whitelist", "Edit the whitelist"),
            Self::Edit(AccessList::Admins) => ("edit-admin", "Edit the list of administrators"),
            Self::Count(Users::Registered) => ("get-registered-users-num", "Get the number of registered users"),
            Self::Count(Users::Disabled) => ("get-disabled-users-num", "Get the number of disabled users"),
            Self::Count(Users::Online) => ("get-online-users-num", "Get the number of online users"),
            Self::Count(Users::Active) => ("get-active-users-num", "Get the number of active users"),
            Self::Count(Users::Idle) => ("get-idle-users-num", "Get the number of idle users"),
            Self::List(Users::Registered) => ("get-registered-users-list", "Get a list of registered users"),
            Self::List(Users::Disabled) => ("get-disabled-users-list", "Get a list of disabled users"),
            Self::List(Users::Online) => ("get-online-users-list", "Get a list of online users"),
            Self::List(Users::Active) => ("get-active-users", "Get a list of active users"),
            Self::List(Users::Idle) => ("get-idle-users", "Get a list of idle users"),
            Self::Announce => ("announce", "Send an announcement to online users"),
            Self::Set(Notice::OfTheDay) => ("set-motd", "Set the message of the day"),
            Self::EditOfTheDay => ("edit-motd", "Edit the message of the day"),
            Self::Delete(Notice::OfTheDay) => ("delete-motd", "Delete the message of the day"),
            Self::Set(Notice::Welcome) => ("set-welcome", "Set the welcome message"),
            Self::Delete(Notice::Welcome) => ("delete-welcome", "Delete the welcome message"),
            Self::Stop(Stop::Restart) => ("restart", "Restart the server"),
            Self::Stop(Stop::Shutdown) => ("shutdown", "Shut down the server"),
        }
    }

    /// Whether an account may execute the command. Lists, notices and the process are the whole cluster's.
    pub(crate) fn is_for(self, account: &Jid, config: &Config) -> bool {
        match self {
            Self::Edit(_) | Self::Set(_) | Self::EditOfTheDay | Self::Delete(_) | Self::Stop(_) => {
                config.is_admin(account)
            }
            _ => config.administers_own(account),
        }
    }

    /// The command's node.
    pub fn node(self) -> String {
        format!("{NS}#{}", self.texts().0)
    }

    /// The command's human-readable name.
    pub(crate) fn name(self) -> &'static str {
        self.texts().1
    }

    /// The command's form, if it has one. A form that edits a notice or a list is filled with the current content.
    ///
    /// # Errors
    /// When rows cannot be read.
    pub(crate) fn form_now(self, context: &Context<'_>) -> Result<Option<Form>, StanzaError> {
        let mut form = self.form();
        let values = match self {
            Self::EditOfTheDay => Notice::OfTheDay.lines(context)?,
            Self::Set(Notice::Welcome) => Notice::Welcome.lines(context)?,
            Self::Edit(list) => list.entries(context.config),
            _ => return Ok(form),
        };
        if let Some(field) = form.as_mut().and_then(|form| form.fields.last_mut()) {
            field.values = values;
        }
        Ok(form)
    }

    fn form(self) -> Option<Form> {
        let field = |type_, var, label| Field {
            type_: Some(type_),
            label: Some(label),
            required: !matches!(var, PASSWORD_VERIFY | MAX_ITEMS),
            ..Field::of(type_, var, Vec::new())
        };
        let user = || field(FieldType::JidSingle, ACCOUNT, "The address of the account");
        let password = |var, label| field(FieldType::TextPrivate, var, label);
        let fields = match self {
            Self::Count(_) | Self::Delete(_) => return None,
            Self::AddUser => vec![
                user(),
                password(PASSWORD, "The password"),
                password(PASSWORD_VERIFY, "The password again"),
            ],
            Self::ChangeUserPassword => vec![user(), password(PASSWORD, "The new password")],
            Self::DeleteUser
            | Self::DisableUser
            | Self::ReenableUser
            | Self::EndUserSession
            | Self::GetUserRoster
            | Self::GetLastLogin
            | Self::GetStatistics => {
                vec![field(FieldType::JidMulti, ACCOUNTS, "The addresses of the accounts")]
            }
            Self::Edit(list) => vec![Field {
                required: false,
                ..field(FieldType::JidMulti, list.field(), "The addresses")
            }],
            Self::List(_) => vec![Field {
                options: ["25", "50", "75", "100", "150", "200", "none"]
                    .map(str::to_owned)
                    .into(),
                ..field(FieldType::ListSingle, MAX_ITEMS, "The most to show")
            }],
            Self::Stop(_) => vec![
                Field {
                    options: ["30", "60", "120", "300"].map(str::to_owned).into(),
                    is_open: true,
                    ..field(FieldType::ListSingle, DELAY, "Seconds until then")
                },
                Field {
                    required: false,
                    ..field(FieldType::TextMulti, ANNOUNCEMENT, "An announcement")
                },
            ],
            Self::Announce => vec![field(FieldType::TextMulti, ANNOUNCEMENT, "The announcement")],
            Self::EditOfTheDay => vec![field(FieldType::TextMulti, Notice::OfTheDay.field(), "The message")],
            Self::Set(notice) => vec![field(FieldType::TextMulti, notice.field(), "The message")],
        };
        let form = Form {
            title: Some(self.name()),
            ..Form::new(Kind::Form, NS)
        };
        Some(fields.into_iter().fold(form, Form::with))
    }
}

impl Users {
    /// The field of a result with their number, and the one with their addresses.
    pub(crate) fn fields(self) -> (&'static str, &'static str) {
        match self {
            Self::Registered => ("registeredusersnum", "registereduserjids"),
            Self::Disabled => ("disabledusersnum", "disableduserjids"),
            Self::Online => ("onlineusersnum", "onlineuserjids"),
            Self::Active => ("activeusersnum", "activeuserjids"),
            Self::Idle => ("idleusersnum", "idleuserjids"),
        }
    }
}

/// Whether a node has the prefix of these commands, even if no such command is implemented.
pub(crate) fn is_node(node: &str) -> bool {
    node.strip_prefix(NS).is_some_and(|rest| rest.starts_with('#'))
}

/// The names of fields.
const ACCOUNT: &str = "accountjid";
const ACCOUNTS: &str = "accountjids";
const PASSWORD: &str = "password";
const PASSWORD_VERIFY: &str = "password-verify";
const MAX_ITEMS: &str = "max_items";
const DELAY: &str = "delay";
const ANNOUNCEMENT: &str = "announcement";
