//! Requests (`<iq/>`) to a device: the senders from which a session takes them (RFC 6121 §8.5.3.1).

use super::Denial;
use crate::devices::Cause;
use crate::engine::account::last_activity;
use crate::engine::{Awake, Engine, Io, IqFromStrangers, SessionIndex};
use crate::link::Forward;
use crate::policy::{Subject, Verdict};
use heronry_xmpp::jid::Jid;

const NOT_CONNECTED: (Cause, &str) = (Cause::NoRecipient, "the resource is not connected");
const BEHIND: (Cause, &str) = (
    Cause::TooSlow,
    "the recipient is behind, and such a request is not queued",
);
const REFUSED: (Cause, &str) = (
    Cause::DeniedRequest,
    "no rule allows `request`, and the sender is no approved contact",
);

impl Engine {
    /// Asks whether the addressed session, if there is one, takes a request.
    ///
    /// # Errors
    /// The cause and the detail of the refusal, for operators only.
    #[inline]
    pub(in crate::engine) fn may_request(
        &self,
        addressed: Option<SessionIndex>,
        forward: &Forward,
        io: &Io<'_>,
    ) -> Result<(), (Cause, &'static str)> {
        let index = addressed.ok_or(NOT_CONNECTED)?;
        let from = forward.stanza.from.as_ref();
        if from.is_some_and(|from| self.shares_presence(index, from, io)) {
            return Ok(());
        }
        let session = self.sessions.get(index).ok_or(NOT_CONNECTED)?;
        // XEP-0012 §4: the idle time is only for those who may see the presence.
        if last_activity::is_asked(&forward.stanza) {
            return Err(REFUSED);
        }
        if self.config.iq_from_strangers == IqFromStrangers::Deliver && session.presence.is_some() {
            return Ok(());
        }
        let from = Subject::at(from.ok_or(REFUSED)?.as_str(), forward.identity.as_deref());
        let to = Subject::at(session.full.as_str(), session.identity.as_deref());
        if !self.config.policies.verdict_on_request(&from, &to).permits() {
            return Err(REFUSED);
        }
        // It must not wait in the session's queue, since its rule may be gone when it leaves that.
        if session.drain.is_some() || !session.has_credit(&self.config.limits) {
            return Err(if session.is_attached() { BEHIND } else { NOT_CONNECTED });
        }
        self.count_request_in_dry_runs(&from, &to);
        Ok(())
    }

    /// The same for an operator, about any session of an account. Only the recipient's shard knows its contacts, so
    /// another one refuses nothing. The clause says why the request needs no rule, and may be empty.
    ///
    /// # Errors
    /// [`Denial::Stranger`].
    pub(super) fn explain_request(
        &self,
        from: &Subject<'_>,
        to: &Subject<'_>,
        io: &Io<'_>,
    ) -> Result<(Verdict, String), Denial> {
        let verdict = self.config.policies.verdict_on_request(from, to);
        if verdict.permits() {
            return Ok((verdict, String::new()));
        }
        let parsed = |address: &str| Jid::parse(address).map_err(|_| Denial::Stranger);
        let (sender, recipient) = (parsed(&from.address())?, parsed(to.account)?);
        let exemption = if !self.config.is_account(&recipient) || self.config.shard_of(to.account) != self.id {
            String::new()
        } else if sender.bare_str() == to.account {
            "the clients of one account may send requests to each other".to_owned()
        } else if self.is_seen_by(&recipient.to_bare(), Some(&sender), io) {
            "the recipient shares its presence with the account".to_owned()
        } else if self.config.iq_from_strangers == IqFromStrangers::Deliver {
            "`delivery.iq_from_strangers` is `deliver`".to_owned()
        } else {
            let recipient = self.if_awake(recipient, io).ok_or(Denial::Unreadable)?;
            self.explain_directed_presence(&sender, &recipient)
                .ok_or(Denial::Stranger)?
        };
        Ok((Verdict::Ungoverned, exemption))
    }

    /// The directed presence (RFC 6121 §4.6) by which a session of an account admits a sender, as a clause. A bare JID
    /// stands for any of its clients.
    fn explain_directed_presence(&self, sender: &Jid, account: &Awake<Jid>) -> Option<String> {
        let is_sender =
            |to: &&Jid| to.bare_str() == sender.bare_str() && (to.is_bare() || sender.is_bare() || *to == sender);
        self.sessions.of_account(account).iter().find_map(|index| {
            let session = self.sessions.get(*index)?;
            let to = session.flags.as_ref()?.directed.iter().find(is_sender)?;
            let whose = if to.is_bare() {
                ""
            } else {
                ", which admits only that client"
            };
            Some(format!("{} has sent directed presence to {to}{whose}", session.full))
        })
    }
}
