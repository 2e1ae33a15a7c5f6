//! Consequences of an account's evaluation, translated into effects on sessions, shards and edges.

use std::sync::Arc;

use crate::engine::hooks::Nodes;
use crate::engine::{Awake, Effect, Engine, Event, Hooks, Io, Output, Router, SessionIndex, Transaction};
use crate::feature::{Audience, Consequence, Said};
use crate::link::{SessionFlags, ToEdge};
use heronry_rows::Timestamp;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{IqType, PresenceType, Stanza};
use heronry_xmpp::xml::Element;

impl<H: Hooks> Router<'_, H> {
    /// Adds the consequences of an evaluation of `account` to the transaction. `requester` is the session that sent the
    /// request, if any.
    pub(crate) fn carry_out(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        requester: Option<SessionIndex>,
        consequences: Vec<Consequence>,
        io: &mut Io<'_>,
    ) {
        for consequence in consequences {
            match consequence {
                Consequence::Push(to, content) => {
                    self.engine
                        .push_change(transaction, account, requester, to, &content, io);
                }
                Consequence::Deliver(to, stanza) => {
                    self.engine.address(transaction, account, requester, to, &stanza, io);
                }
                Consequence::Remember(flag) => {
                    if let Some(index) = requester {
                        self.engine.remember(transaction, index, |flags| match flag {
                            Said::Roster => flags.roster = true,
                            Said::Blocklist => flags.blocklist = true,
                            Said::Carbons(wanted) => flags.carbons = wanted,
                            Said::RetrievesStored => flags.retrieves_stored = true,
                            Said::HasInbox => flags.has_inbox = true,
                        });
                    }
                }
                Consequence::Send(stanza) => self.engine.durably(transaction, Arc::new(stanza), io),
                Consequence::Show(to) => {
                    self.show_clients(transaction, account, PresenceType::Available, &to, io);
                    for (_, presence) in self.engine.shown_by(account) {
                        self.engine
                            .send_presence(transaction, presence, vec![to.clone()], Vec::new(), None, io);
                    }
                    if self.engine.reaches(&to) {
                        transaction.cause(Effect::WelcomeForeign(BareJid::clone(account), to.to_bare()));
                    }
                }
                Consequence::Lost(loss, messages) => self.engine.count_loss(loss, account.as_str(), messages, io),
                Consequence::Incident(incident) => io.report(incident.of(account.as_str())),
                Consequence::Hide(from) => self.hide(transaction, account, &from, io),
                Consequence::Withdraw(from) => self.engine.withdraw(transaction, account, &from, io),
                Consequence::Probe(contact) => {
                    for (_, presence) in self.engine.shown_by(account) {
                        self.engine
                            .send_presence(transaction, presence, Vec::new(), vec![contact.clone()], None, io);
                    }
                }
                Consequence::RelationChanged(..) | Consequence::Blocked(..) => {
                    self.nodes().access_changed(transaction, account, &consequence, io);
                }
                Consequence::Sees(contact) => {
                    self.engine
                        .request_last_items_of_contact(transaction, account, &contact, io);
                }
                // Callers that can defer their answer remove these beforehand.
                Consequence::Gather(_)
                | Consequence::PublishAvatar(_)
                | Consequence::ReadRoster(_)
                | Consequence::Results(_) => {}
                Consequence::Audit(audit) => io.out.push(Output::Audit(Box::new(audit))),
                Consequence::UsesArchive => self
                    .engine
                    .note_uses(transaction, account, |uses| uses.archive = true, io),
                Consequence::UsesPush(any) => self.engine.note_uses(transaction, account, |uses| uses.push = any, io),
                Consequence::CountService(what) => io.out.push(Output::Count(Event::Service(what))),
                Consequence::Registration(effect) => self.engine.enqueue_registration(transaction, *effect, io),
                Consequence::Blocks(any) => {
                    self.engine.note_blocks(transaction, account, any, io);
                    for index in self.engine.sessions.of_account(account).to_vec() {
                        if let Some(session) = self.engine.sessions.get_mut(index) {
                            session.blocks = any;
                        }
                    }
                }
            }
        }
    }
}

impl Engine {
    /// Pushes a change of a roster or a blocklist to resources of its account.
    pub(crate) fn push_change(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        requester: Option<SessionIndex>,
        to: Audience,
        change: &Element,
        io: &mut Io<'_>,
    ) {
        let Timestamp(id) = self.stamp(io);
        let push = Stanza::iq(IqType::Set, format!("push-{id:x}"), Some(change));
        self.address(transaction, account, requester, to, &push, io);
    }

    /// Gives a stanza to the account's resources in the audience, committed with the transaction.
    fn address(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        requester: Option<SessionIndex>,
        to: Audience,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) {
        let indexes: Vec<SessionIndex> = match to {
            Audience::Origin => requester.into_iter().collect(),
            to => self.audience(account, to),
        };
        for index in indexes {
            let Some(session) = self.sessions.get(index) else {
                continue;
            };
            let mut stanza = stanza.clone();
            // An existing `to` is not rewritten (RFC 6121 §8.5.2.1.2).
            if stanza.to.is_none() {
                stanza.to = Some(Jid::from(&session.full));
            }
            self.enqueue_durably(transaction, index, Arc::new(stanza), io);
        }
    }

    /// The sessions of an account that are in the audience.
    pub(crate) fn audience(&self, account: &Awake<BareJid>, audience: Audience) -> Vec<SessionIndex> {
        let indexes = self.sessions.of_account(account).iter().copied();
        let is_in = |index: &SessionIndex| self.sessions.get(*index).is_some_and(|session| session.is_in(audience));
        indexes.filter(is_in).collect()
    }

    /// Changes a session's flags and sends its edge a copy.
    pub(crate) fn remember(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        change: impl FnOnce(&mut SessionFlags),
    ) {
        let Some(session) = self.sessions.get_mut(index) else {
            return;
        };
        let before = session.flags.as_deref().cloned().unwrap_or_default();
        let mut after = before.clone();
        change(&mut after);
        if after == before {
            return;
        }
        session.flags = (after != SessionFlags::default()).then(|| Arc::new(after));
        if session.is_attached() {
            let (conn, flags) = (session.conn, session.flags.clone());
            transaction.to_edge(session.edge, ToEdge::Remember { conn, flags });
        }
    }

    /// The presence of each available resource of an account.
    pub(crate) fn shown_by(&self, account: &Awake<BareJid>) -> Vec<(SessionIndex, Arc<Stanza>)> {
        let indexes = self.sessions.of_account(account).iter();
        indexes
            .filter_map(|index| Some((*index, Arc::clone(self.sessions.get(*index)?.presence.as_ref()?))))
            .collect()
    }

    /// The unavailable presence that the broker sends on behalf of a resource.
    pub(crate) fn unavailable(&self, index: SessionIndex) -> Option<Arc<Stanza>> {
        let full = &self.sessions.get(index)?.full;
        Some(Arc::new(
            Stanza::presence(PresenceType::Unavailable, []).with_from(full),
        ))
    }
}
