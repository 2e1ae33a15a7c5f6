//! The facts of XMPP: what a stanza reveals to its reader, and what its sender needs where it leaves and where it arrives.

use std::sync::Arc;

use super::notifications::{has_items, topics_in, undated_stamp};
use super::{
    Accounts, Age, Asking, Audience, Content, Denial, Facts, Party, Permit, Read, ReadPermit, Target, WritePermit,
    may_read, may_write,
};
use crate::engine::account::gateway_store;
use crate::engine::{Awake, Config, Engine, Io, SessionIndex};
use crate::identity::SessionIdentity;
use crate::link::Forward;
use crate::link::address::{NodeAddress, node_of_notification};
use crate::policy::Label;
use heronry_xmpp::jid::{self, BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::security_labels::{SecurityLabel, is_label};
use heronry_xmpp::xep::{delay, hints, stanza_ids};
use heronry_xmpp::xml::Element;

/// The namespace of XEP-0184.
const NS_RECEIPTS: &str = "urn:xmpp:receipts";

/// Lets a session be given a stanza, or a form of it for this recipient.
pub type SessionPermit<'a> = Permit<'a, Read, SessionIndex, &'a Stanza>;

/// What a stanza reveals, found once for all its readers.
pub struct Revealed<'a> {
    stanza: &'a Stanza,
    /// Its qualified topic, or else its sender.
    source: &'a str,
    /// There are none unless it is a notification of a service with rules.
    topics: Vec<String>,
    /// The stamp of a last item whose age its node could not check.
    undated: Option<u64>,
    label: Option<Label>,
    is_signal: bool,
    /// It has waited in a queue, and its node admits only these by now.
    remaining: Option<Box<Accounts>>,
    /// It has waited in a queue, and is a message that access rules may refuse.
    is_waiting_message: bool,
}

impl<'a> Revealed<'a> {
    /// What a stanza reveals.
    #[inline]
    pub fn by(stanza: &'a Stanza, config: &Config) -> Self {
        let topics = config.policies.have_rules().then(|| topics_in(stanza, config));
        let sender = stanza.from.as_ref().map_or("", Jid::bare_str);
        Self::of(topics.unwrap_or_default(), stanza, sender, config)
    }

    /// What a stanza with these topics reveals, which comes from a qualified topic or a bare JID.
    #[inline]
    pub fn of(topics: Vec<String>, stanza: &'a Stanza, source: &'a str, config: &Config) -> Self {
        let is_of_server = |from: &Jid| from.local().is_none() && config.serves(from.domain());
        Self {
            stanza,
            source,
            undated: (!topics.is_empty() && config.policies.name_things())
                .then(|| undated_stamp(stanza))
                .flatten(),
            topics,
            label: config
                .policies
                .have_labels()
                .then(|| Label::of(stanza, None, config))
                .flatten(),
            is_signal: !stanza.kind.is_message() || stanza.kind.is_error() || stanza.from.iter().all(is_of_server),
            remaining: None,
            is_waiting_message: false,
        }
    }

    /// What a stanza reveals that has waited in a queue since this stamp.
    pub(crate) fn after_waiting(stanza: &'a Stanza, since: u64, facts: &Facts<'_>) -> Self {
        let ends = stanza.from.as_ref().zip(stanza.to.as_ref());
        let remaining = ends.filter(|(from, _)| from.is_bare()).and_then(|(from, to)| {
            let node = NodeAddress::new(from.to_bare(), node_of_notification(stanza.id.as_deref()?)?);
            facts.remaining_readers((node.entity(), to.as_str()), jid::slot(to.bare_str()), since)
        });
        // The account has added the last two.
        let is_mark = |child: &Element| is_hint(child) || [delay::NS, stanza_ids::NS].contains(&child.ns());
        Self {
            remaining: remaining.filter(|_| has_items(stanza)).map(Box::new),
            is_waiting_message: ends.is_some_and(|(from, to)| is_governed(facts.config, stanza, from, to))
                && !is_response(stanza, is_mark),
            ..Self::by(stanza, facts.config)
        }
    }

    /// The same for a stanza of any kind that no shard has compared with its readers' block lists.
    pub const fn blockable(mut self) -> Self {
        self.is_signal = false;
        self
    }

    /// Asks for a reader, and records nothing.
    ///
    /// # Errors
    /// The denial.
    pub(crate) fn ask<'r>(
        &self,
        facts: &Facts<'_>,
        reader: &Party<'r, '_>,
    ) -> Result<ReadPermit<'r, &'a Stanza>, Denial> {
        self.as_content(facts.config, reader, |content| {
            may_read(facts, reader, self.stanza, content)
        })
    }

    #[inline]
    fn as_content<T>(&self, config: &Config, reader: &Party<'_, '_>, ask: impl FnOnce(&Content<'_>) -> T) -> T {
        // A stanza without a sender is from its reader's server.
        let is_unsigned = self.stanza.from.is_none() && config.policies.have_labels();
        let own = is_unsigned
            .then(|| Label::of(self.stanza, Some(reader.domain()), config))
            .flatten();
        let source = if is_unsigned { reader.account() } else { self.source };
        let sender = self.stanza.from.as_ref().filter(|_| !self.is_signal);
        let audience = match (&self.remaining, &self.stanza.from) {
            (Some(readers), _) => Audience::Remaining(readers),
            (None, Some(sender)) if self.is_waiting_message => Audience::of_waiting_message(sender, config),
            _ => Audience::All,
        };
        let label = self.label.as_ref().or(own.as_ref());
        ask(&Content::stanza(
            (source, sender),
            self.is_signal,
            audience,
            &self.topics,
            self.undated.map_or(Age::Live, |at| Age::LastItem(&self.topics[0], at)),
            label,
        ))
    }
}

impl Engine {
    /// Asks whether a session may be given a stanza. The addresses behind a component were asked about before, so only a
    /// label counts for its session.
    ///
    /// # Errors
    /// The denial; [`Denial::Unreadable`] if the session is gone.
    #[inline]
    pub fn may_deliver<'a>(
        &self,
        index: SessionIndex,
        revealed: &Revealed<'a>,
        asking: Asking,
        io: &mut Io<'_>,
    ) -> Result<SessionPermit<'a>, Denial> {
        let session = self.sessions.get(index).ok_or(Denial::Unreadable)?;
        let reader = Party::of_session(session);
        let permit = revealed.as_content(&self.config, &reader, |content| match session.is_domain() {
            true => self.may_read(&reader, revealed.stanza, &only_labelled(content), asking, io),
            false => self.may_read(&reader, revealed.stanza, content, asking, io),
        });
        if self.has_dry_runs() && permit.is_ok() && asking == Asking::First {
            self.count_delivery_in_dry_runs(&reader, revealed.stanza, revealed.source);
        }
        Ok(permit?.at(index))
    }

    /// Asks whether a stanza may be kept for an address of this shard, or be sent on to a foreign one.
    ///
    /// # Errors
    /// The denial.
    pub fn may_deliver_to<'a>(
        &self,
        to: &'a Awake<Jid>,
        revealed: &Revealed<'a>,
        io: &mut Io<'_>,
    ) -> Result<ReadPermit<'a, &'a Stanza>, Denial> {
        let needs_identity = !revealed.topics.is_empty() || revealed.label.is_some();
        let identity = if needs_identity {
            self.identity_at(to, io)?
        } else {
            SessionIdentity::default()
        };
        let has_block_list =
            !revealed.is_signal && self.config.is_account(to) && self.has_block_list(&to.to_bare(), io);
        let reader = Party::at(to, identity.as_deref()).blocking(has_block_list);
        let permit = revealed.as_content(&self.config, &reader, |content| {
            self.may_read(&reader, revealed.stanza, content, Asking::First, io)
        });
        Ok(permit?.at(to.as_str()))
    }

    /// Asks whether a stanza may leave for another domain. Access rules were asked by its service, if it has topics.
    ///
    /// # Errors
    /// The denial.
    pub(in crate::engine) fn may_export<'a>(
        &self,
        to: &'a Jid,
        stanza: &'a Stanza,
        io: &mut Io<'_>,
    ) -> Result<ReadPermit<'a, &'a Stanza>, Denial> {
        let source = stanza.from.as_ref().map_or("", Jid::bare_str);
        let (revealed, reader) = (
            Revealed::of(Vec::new(), stanza, source, &self.config),
            Party::at(to, None),
        );
        revealed.as_content(&self.config, &reader, |content| {
            // Isolation stops presence and requests too. An error goes back to its sender.
            let sender = stanza.from.as_ref().filter(|_| !stanza.kind.is_error());
            self.may_read(&reader, stanza, &Content { sender, ..*content }, Asking::First, io)
        })
    }

    /// Asks whether a stanza may leave the shard of its sender, and returns the label that marks it from then on.
    ///
    /// # Errors
    /// The refusal for the sender.
    #[inline]
    pub(in crate::engine) fn may_send(
        &self,
        sender: &Party<'_, '_>,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) -> Result<Option<Label>, StanzaError> {
        let labels = if self.config.policies.have_labels() {
            labels_of(stanza, &self.config)?
        } else {
            Vec::new()
        };
        let to = stanza.to.as_ref();
        let place = to.or(stanza.from.as_ref()).map_or("", Jid::bare_str);
        let decision = self.may_write(sender, stanza, (place, &Target::Leaving(to, &labels)), io);
        let _permit = decision.map_err(|denial| denial.error())?;
        if self.has_dry_runs() {
            self.count_sending_in_dry_runs(sender, stanza);
        }
        let marks = |label: &Label| stanza.kind.is_message() && label.catalogue.domain() == sender.domain();
        Ok(labels.into_iter().find(marks))
    }

    /// Asks whether a stanza may reach an address of this shard. A service asks about labels and rules itself.
    ///
    /// # Errors
    /// The denial.
    pub(in crate::engine) fn may_arrive<'a>(
        &self,
        forward: &'a Forward,
        (to, is_for_service): (&'a Awake<Jid>, bool),
        io: &mut Io<'_>,
    ) -> Result<WritePermit<'a, &'a Forward>, Denial> {
        let (stanza, config) = (&*forward.stanza, &*self.config);
        let from = stanza.from.as_ref().unwrap_or(to);
        let is_delivered =
            || !is_for_service && (stanza.kind.is_message() || (stanza.kind.is_request() && !to.is_bare()));
        let label = (config.policies.have_labels() && is_delivered())
            .then(|| Label::of(stanza, None, config))
            .flatten();
        let is_message = !is_for_service && is_governed(config, stanza, from, to) && !is_response(stanza, is_hint);
        let identity = if is_message || label.is_some() {
            self.identity_at(to, io)?
        } else {
            SessionIdentity::default()
        };
        let has_block_list = !is_for_service
            && config.is_account(to)
            && self.has_block_list(&to.to_bare(), io)
            && !gateway_store::is_request(config, stanza);
        let target = Target::Arriving {
            to: &Party::at(to, identity.as_deref()).blocking(has_block_list),
            label: label.as_ref(),
            is_message,
        };
        let permit = self.may_write(
            &Party::at(from, forward.identity.as_deref()),
            forward,
            (to.bare_str(), &target),
            io,
        );
        if self.has_dry_runs() && permit.is_ok() && is_delivered() {
            self.count_arrival_in_dry_runs(to, stanza, io);
        }
        Ok(permit?.at(from.as_str()))
    }

    /// An error message with nothing but its condition, if access rules would refuse its sender a message to this address.
    /// Nothing is recorded, since it is still delivered.
    pub(in crate::engine) fn bare_error(&self, forward: &Forward, to: &Awake<Jid>, io: &Io<'_>) -> Option<Stanza> {
        let (stanza, from) = (&forward.stanza, forward.stanza.from.as_ref()?);
        if !stanza.kind.is_error() || !is_governed(&self.config, stanza, from, to) {
            return None;
        }
        let decision = self.identity_at(to, io).and_then(|identity| {
            let (to, label, is_message) = (&Party::at(to, identity.as_deref()), None, true);
            let sender = Party::at(from, forward.identity.as_deref());
            may_write(
                &self.facts(io),
                &sender,
                (),
                &Target::Arriving { to, label, is_message },
            )
            .map(drop)
        });
        decision.err()?;
        let error = stanza.stanza_error()?;
        let error = StanzaError::from(error.condition).with_type(error.type_);
        Some(stanza.head().with_payload(&error.to_element()))
    }

    /// Whether an account of this shard is to have nothing to do with another address: see [`Facts::check_contact`].
    /// Presence and subscriptions ask this.
    pub fn blocks(&self, account: &BareJid, other: &Jid, io: &Io<'_>) -> bool {
        let (has_block_list, account) = (self.has_block_list(account, io), account.into());
        let party = Party::at(&account, None).blocking(has_block_list);
        self.facts(io).check_contact(&party, other).is_err()
    }

    /// The identity at an address of this shard: that of the session which gets its messages, or else that in its
    /// account's row.
    ///
    /// # Errors
    /// The row cannot be read.
    pub(crate) fn identity_at(&self, jid: &Awake<Jid>, io: &Io<'_>) -> Result<SessionIdentity, Denial> {
        if !self.config.is_account(jid) {
            return Ok(SessionIdentity::default());
        }
        let account = jid.to_bare();
        let addressed = self.sessions.addressed(jid.by_ref());
        let index = addressed.or_else(|| self.most_available(&account));
        if let Some(session) = index.and_then(|index| self.sessions.get(index)) {
            return Ok(session.identity.clone());
        }
        let row = self.account(&account, io).map_err(|error| {
            tracing::error!(%error, "an account's row cannot be read");
            Denial::Unreadable
        })?;
        Ok(SessionIdentity::of(row.and_then(|row| row.identity)))
    }
}

impl Label {
    /// A message with the catalogue's own `<securitylabel/>`, so that its marking says what is enforced.
    pub(crate) fn mark(&self, message: &Stanza) -> Arc<Stanza> {
        Arc::new(message.without(is_label).with_appended(&self.to_element()))
    }
}

fn only_labelled<'a>(content: &Content<'a>) -> Content<'a> {
    Content::stanza(
        (content.source, None),
        true,
        Audience::All,
        &[],
        Age::Live,
        content.label,
    )
}

/// The label of a stanza by the catalogue of its sender's domain, and by that of its recipient's.
///
/// # Errors
/// Presence and errors have none (XEP-0258 §5, §5.3).
#[cold]
fn labels_of(stanza: &Stanza, config: &Config) -> Result<Vec<Label>, StanzaError> {
    let given = SecurityLabel::all_in(stanza);
    let catalogues = stanza
        .from
        .iter()
        .chain(&stanza.to)
        .filter_map(|jid| config.catalogue_at(jid.domain()));
    let labels = Vec::from_iter(catalogues.filter_map(|catalogue| Some(catalogue.label(catalogue.highest(&given)?))));
    if !labels.is_empty() && (stanza.kind.is_presence() || stanza.kind.is_error()) {
        return Err(StanzaError::bad_request().with_text("presence and errors have no security label"));
    }
    Ok(labels)
}

/// Whether a stanza is a message to another account, and a rule of either domain names `message`.
#[inline]
fn is_governed(config: &Config, stanza: &Stanza, from: &Jid, to: &Jid) -> bool {
    config.policies.have_rules()
        && stanza.kind.is_message()
        && from.bare_str() != to.bare_str()
        && [from, to]
            .iter()
            .any(|jid| config.policies.govern_messages(jid.domain()))
}

/// Whether a message only says what has become of another: an error (RFC 6120 §8.3) or a receipt (XEP-0184 §5). So a
/// rule for one direction is enough for reliable delivery. Beside a receipt it may have only such marks.
fn is_response(message: &Stanza, is_mark: fn(&Element) -> bool) -> bool {
    let is_receipt = |child: &Element| child.is("received", NS_RECEIPTS) && child.nodes().is_empty();
    let is_only_receipt = |root: Element| {
        root.children().any(is_receipt) && root.children().all(|child| is_receipt(child) || is_mark(child))
    };
    message.kind.is_error() || (message.mentions("received") && message.root_element().is_ok_and(is_only_receipt))
}

fn is_hint(child: &Element) -> bool {
    child.ns() == hints::NS && child.nodes().is_empty()
}
