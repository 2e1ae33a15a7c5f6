//! Administrative orders: submitted commands, parsed in the same way by the administrator's shard and by the shards
//! that execute them.

use std::time::Duration;

use super::{ACCOUNT, ACCOUNTS, ANNOUNCEMENT, DELAY, MAX_ITEMS, Notice, Task, keys};
use crate::engine::Config;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::sasl::{ScramKeys, is_anonymous};
use heronry_xmpp::xep::data_forms::{self, Form};
use heronry_xmpp::xml::Element;

/// Accounts that one command may be about.
const SUBJECTS_MAX: usize = 100;

/// Addresses in one answer.
const LISTED_MAX: usize = 1000;

/// A command with the values of its form.
#[derive(Clone, Debug)]
pub(crate) struct Order {
    pub(crate) task: Task,
    /// The accounts of this cluster, or their resources, that the order concerns. Empty: all accounts.
    pub(crate) subjects: Vec<Jid>,
    /// The keys derived from the submitted password.
    pub(crate) keys: Vec<ScramKeys>,
    /// The text of an announcement or a notice.
    pub(crate) text: String,
    /// The new content of an access list.
    pub(crate) entries: Vec<String>,
    /// The maximum number of addresses to list.
    pub(crate) max: usize,
    /// How long a restart or shutdown waits; zero when that is missing or invalid.
    pub(crate) delay: Duration,
}

impl Order {
    /// Reads a submitted command.
    ///
    /// # Errors
    /// A sentence for the administrator that describes the mistake.
    pub(crate) fn parse(task: Task, command: &Element, config: &Config) -> Result<Self, String> {
        let form = command
            .child("x", data_forms::NS)
            .and_then(|form| Form::parse(form).ok());
        let values = |var: &str| -> Vec<String> {
            let field = form.iter().flat_map(|form| &form.fields).find(|field| field.var == var);
            let values = field.into_iter().flat_map(|field| &field.values);
            values
                .map(|value| value.trim().to_owned())
                .filter(|value| !value.is_empty())
                .collect()
        };
        let subject = |address: String| {
            let jid = Jid::parse(&address).map_err(|_| format!("{address} is no address"))?;
            match config.is_account(&jid) && !is_anonymous(&jid.to_bare()) {
                true => Ok(jid),
                false => Err(format!("{address} is no account of this server")),
            }
        };
        let named = [values(ACCOUNT), values(ACCOUNTS)].concat().into_iter();
        let mut subjects: Vec<Jid> = Vec::new();
        for jid in named.map(subject) {
            let jid = jid?;
            // XEP-0004 §3.3: duplicate addresses are ignored.
            if !subjects.contains(&jid) {
                subjects.push(jid);
            }
        }
        let has_field = |var: &str| form.iter().flat_map(|form| &form.fields).any(|field| field.var == var);
        let entries = match task {
            Task::Edit(_) if !subjects.is_empty() => return Err("a list is edited for all accounts".to_owned()),
            Task::Edit(list) if !has_field(list.field()) => return Err(format!("{} is missing", list.field())),
            Task::Edit(list) => list.parse(&values(list.field()), config)?,
            _ => Vec::new(),
        };
        let order = Self {
            task,
            entries,
            subjects,
            keys: keys::read(command),
            delay: Duration::from_secs(values(DELAY).concat().parse::<u16>().map_or(0, u64::from)),
            text: [ANNOUNCEMENT, Notice::OfTheDay.field(), Notice::Welcome.field()]
                .map(values)
                .concat()
                .join("\n"),
            max: values(MAX_ITEMS)
                .iter()
                .find_map(|max| max.parse().ok())
                .map_or(LISTED_MAX, |max: usize| max.min(LISTED_MAX)),
        };
        order.is_complete().map(|()| order)
    }

    /// Whether an account may give the order. A domain's administrator names only ordinary accounts of that domain.
    pub(crate) fn is_for(&self, account: &Jid, config: &Config) -> bool {
        let is_subject = |jid: &Jid| jid.domain() == account.domain() && !config.has_cluster_rights(jid);
        config.is_admin(account) || (self.task.is_for(account, config) && self.subjects.iter().all(is_subject))
    }

    fn is_complete(&self) -> Result<(), String> {
        let missing = match self.task {
            Task::Count(_) | Task::List(_) | Task::Delete(_) | Task::Edit(_) => return Ok(()),
            Task::Announce | Task::Set(_) | Task::EditOfTheDay => {
                self.text.is_empty().then_some("there is nothing to announce")
            }
            Task::Stop(_) => self.delay.is_zero().then_some("the delay is 1 to 65535 seconds"),
            _ if self.subjects.is_empty() => Some("no account is named"),
            _ if self.subjects.len() > SUBJECTS_MAX => Some("too many accounts are named"),
            Task::AddUser | Task::ChangeUserPassword if self.subjects.len() > 1 => Some("one account is needed"),
            Task::AddUser | Task::ChangeUserPassword if self.keys.is_empty() => {
                Some("a password is needed, the same wherever it is asked for")
            }
            _ => None,
        };
        missing.map_or(Ok(()), |missing| Err(missing.to_owned()))
    }
}
