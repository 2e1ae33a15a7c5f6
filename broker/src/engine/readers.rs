//! Readers of notifications: the access rules for what a pubsub service sends to XMPP addresses, and security labels.
//!
//! The rules are asked in the subscriber's shard, whenever a notification is given to a session, stored, taken out of a
//! row, or handed to another domain. So a subscription needs no review when a policy or a role changes.

use super::{Config, Engine, Io, SessionIndex, labels};
use crate::engine::account::delivery::Disposition;
use crate::extensions;
use crate::identity::SessionIdentity;
use crate::policy::{Action, Holder, Label, Subject};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Stanza;

/// What a stanza reveals, and so what its reader needs.
#[derive(Debug, Default)]
pub(crate) struct Revealed {
    /// The qualified topics whose names or values it has. There are none unless it is a notification of a service with
    /// rules.
    topics: Vec<String>,
    /// Its label, with its qualified topic or else its sender.
    label: Option<(Label, String)>,
}

impl Revealed {
    /// What a stanza reveals.
    pub(crate) fn by(stanza: &Stanza, config: &Config) -> Self {
        let topics = config
            .policies
            .have_rules()
            .then(|| extensions::topics_in(stanza, config));
        let sender = stanza.from.as_ref().map_or("", Jid::bare_str);
        Self::of(topics.unwrap_or_default(), stanza, sender, config)
    }

    /// These topics, and the label of a stanza that comes from a qualified topic or a bare JID.
    #[inline]
    pub(crate) fn of(topics: Vec<String>, stanza: &Stanza, source: &str, config: &Config) -> Self {
        let label = config.policies.have_labels().then(|| Label::of(stanza, None, config));
        let label = label.flatten().map(|label| (label, source.to_owned()));
        Self { topics, label }
    }

    /// Whether a session may have them. No row is read.
    pub(crate) fn may_reach_session(&self, engine: &Engine, index: SessionIndex, io: &mut Io<'_>) -> bool {
        self.is_nothing()
            || engine.sessions.get(index).is_some_and(|session| {
                self.may_reach(
                    engine,
                    &Subject::at(session.full.as_str(), session.identity.as_deref()),
                    io,
                )
            })
    }

    /// Whether an address of this shard may have them, which may be foreign or offline.
    pub(crate) fn may_reach_address(&self, engine: &Engine, jid: &Jid, io: &mut Io<'_>) -> bool {
        self.is_nothing()
            || identity_at(engine, jid, io)
                .is_some_and(|identity| self.may_reach(engine, &Subject::at(jid.as_str(), identity.as_deref()), io))
    }

    /// Takes the sessions that may not have them out of a disposition. Returns whether a recipient is left.
    pub(super) fn narrow(
        &self,
        engine: &Engine,
        to: &Jid,
        disposition: &mut Disposition<SessionIndex>,
        io: &mut Io<'_>,
    ) -> bool {
        match disposition {
            Disposition::Deliver(indexes) => {
                indexes.retain(|index| self.may_reach_session(engine, *index, io));
                !indexes.is_empty()
            }
            Disposition::Store => self.may_reach_address(engine, to, io),
            Disposition::Bounce(_) | Disposition::Ignore => true,
        }
    }

    /// Whether a subject may have them. Nothing is counted.
    pub(crate) fn are_open_to(&self, subject: &Subject<'_>, config: &Config) -> bool {
        let may_read = |topic: &String| config.verdict(subject, Action::Subscribe, topic).permits();
        let is_cleared = |(label, _): &(Label, String)| label.check(Holder::Recipient, subject).is_ok();
        self.topics.iter().all(may_read) && self.label.iter().all(is_cleared)
    }

    #[inline]
    fn is_nothing(&self) -> bool {
        self.topics.is_empty() && self.label.is_none()
    }

    fn may_reach(&self, engine: &Engine, subject: &Subject<'_>, io: &mut Io<'_>) -> bool {
        let may_read = |topic: &String| engine.permits(subject, Action::Subscribe, topic, io);
        self.topics.iter().all(may_read)
            && (self.label.iter()).all(|(label, source)| labels::reaches(engine, label, subject, source, io))
    }
}

/// The identity at an address of this shard: that of the session which gets its messages, or else that in its account's
/// row. `None` if the row cannot be read.
pub(super) fn identity_at(engine: &Engine, jid: &Jid, io: &Io<'_>) -> Option<SessionIdentity> {
    if !engine.config.is_account(jid) {
        return Some(SessionIdentity::default());
    }
    let account = jid.to_bare();
    let addressed = jid
        .resource()
        .and_then(|resource| engine.sessions.of_resource(account.as_str(), resource));
    let index = addressed.or_else(|| engine.most_available(&account));
    if let Some(session) = index.and_then(|index| engine.sessions.get(index)) {
        return Some(session.identity.clone());
    }
    let row = engine.account(&account, io);
    let row = row.inspect_err(|error| tracing::error!(%error, "an account's row cannot be read"));
    Some(SessionIdentity::of(row.ok()?.and_then(|row| row.identity)))
}
