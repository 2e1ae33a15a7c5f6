//! Security labels in a dry run: what is allowed now is decided again, by the catalogue that is on trial.

use std::sync::Arc;

use super::{Denial, Facts, Party, ReadCheck, Target, check_read, may_write};
use crate::config::Config;
use crate::engine::{Awake, Engine, Io};
use crate::policy::{Action, Catalogue, Level};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xep::security_labels::SecurityLabel;

/// A point at which a label is compared. Topics are as clients write them.
#[derive(Clone, Copy)]
pub enum Passage<'a> {
    /// A party sends something to this address.
    Sending(Option<&'a Jid>),
    /// It publishes to a topic; the flag says whether that is a shadow's, which keeps no labels.
    Publishing(&'a str, bool),
    /// A topic takes its publish, whose sending was counted before.
    Keeping(&'a str),
    /// It gets a value of a topic.
    Reading(&'a str),
    /// It gets a message from this address.
    Receiving(&'a str),
}

impl Engine {
    /// Counts an attempt at these domains that is allowed now, and what the labels of a dry run would say. `given` reads
    /// the label that it carries.
    #[cold]
    pub fn count_label_in_dry_runs(
        &self,
        party: &Party<'_, '_>,
        (domains, passage): (&[&str], Passage<'_>),
        given: &dyn Fn(&Catalogue) -> Option<Level>,
    ) {
        let config = &*self.config;
        for trial in &self.trials {
            let is_at = |domain: &&str| match config.serves(domain) {
                true => *domain == trial.domain,
                false => config.domain_of(domain) == Some(trial.domain.as_str()),
            };
            let Some(catalogue) = trial.catalogue.as_ref().filter(|_| domains.iter().any(is_at)) else {
                continue;
            };
            let denial = match decide(config, catalogue, party, passage, given(catalogue)) {
                Some(Err(Denial::Label(denial))) => Some(denial.whole_clause()),
                Some(_) => None,
                None => continue,
            };
            let (action, target) = match passage {
                Passage::Sending(to) => (Action::Message, to.map_or("", Jid::bare_str)),
                Passage::Publishing(topic, _) | Passage::Keeping(topic) => (Action::Publish, topic),
                Passage::Reading(topic) => (Action::Subscribe, topic),
                Passage::Receiving(from) => (Action::Message, from),
            };
            party.as_subject(|subject| trial.count_label(subject, action, target, denial));
        }
    }

    /// Counts a stanza in its sender's shard.
    #[cold]
    pub(super) fn count_sending_in_dry_runs(&self, sender: &Party<'_, '_>, stanza: &Stanza) {
        let to = stanza.to.as_ref();
        let domains = [sender.domain(), to.map_or("", Jid::domain)];
        self.count_stanza(sender, (&domains, Passage::Sending(to)), stanza);
    }

    /// Counts the stanza of a client in its recipient's shard, whether it is delivered or stored.
    #[cold]
    pub(super) fn count_arrival_in_dry_runs(&self, to: &Awake<Jid>, stanza: &Stanza, io: &Io<'_>) {
        if let Some(from) = stanza.from.as_ref().filter(|from| self.is_client(from))
            && let Ok(identity) = self.identity_at(to, io)
        {
            let (recipient, passage) = (Party::at(to, identity.as_deref()), Passage::Receiving(from.bare_str()));
            self.count_stanza(&recipient, (&[from.domain()], passage), stanza);
        }
    }

    /// Counts the stanza of a service or a node for a session. `source` is its qualified topic, or its sender.
    #[cold]
    pub(super) fn count_delivery_in_dry_runs(&self, reader: &Party<'_, '_>, stanza: &Stanza, source: &str) {
        if let Some(from) = stanza.from.as_ref().filter(|from| !self.is_client(from)) {
            let passage = match self.config.split_topic(source) {
                Some((_, topic)) => Passage::Reading(&topic[1..]),
                None => Passage::Receiving(from.bare_str()),
            };
            self.count_stanza(reader, (&[from.domain()], passage), stanza);
        }
    }

    fn count_stanza(&self, party: &Party<'_, '_>, place: (&[&str], Passage<'_>), stanza: &Stanza) {
        self.count_label_in_dry_runs(party, place, &|it| it.highest(&SecurityLabel::all_in(stanza)));
    }

    fn is_client(&self, sender: &Jid) -> bool {
        (!sender.is_bare() && self.config.is_account(sender)) || self.config.is_remote(sender)
    }
}

/// `None` if the attempt has no label, not even by default.
fn decide(
    config: &Config,
    catalogue: &Arc<Catalogue>,
    party: &Party<'_, '_>,
    passage: Passage<'_>,
    given: Option<Level>,
) -> Option<Result<(), Denial>> {
    let facts = Facts::without_rows(config);
    let write = |target: &Target<'_>| may_write(&facts, party, (), target).map(drop);
    let send = |to: Option<&Jid>| {
        let label = given.clone().map(|level| catalogue.label(level));
        write(&Target::Leaving(to, label.as_slice()))
    };
    let keep = |topic: &str, is_shadow: bool| {
        let bounds = catalogue.bounds(Some(topic));
        let label = bounds.label_for(given.clone())?;
        let highest = if is_shadow { Level::LOWEST } else { bounds.clearance };
        Some(write(&Target::Copy(Some(&label), &highest)))
    };
    let label = match passage {
        Passage::Sending(to) => return given.is_some().then(|| send(to)),
        Passage::Publishing(topic, is_shadow) => return keep(topic, is_shadow).map(|kept| send(None).and(kept)),
        Passage::Keeping(topic) => return keep(topic, false),
        Passage::Receiving(_) => catalogue.label(given?),
        Passage::Reading(topic) => {
            // The topic has added the default label of the policy in force.
            let former = config.catalogue_at(catalogue.domain()).map(|it| it.bounds(Some(topic)));
            let default = former.as_ref().and_then(|it| it.default_name());
            let own = given.filter(|level| Some(level) != default.map(|name| catalogue.level(name)).as_ref());
            catalogue.bounds(Some(topic)).label_for(own)?
        }
    };
    Some(check_read(&facts, party, ReadCheck::Label(Some(&label))))
}
