//! Session negotiation: a connection's requests for credentials, resource binding, stream management and resumption.
//!
//! The same connection may repeat each request after a failover; the session row shows whether it was carried out.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::devices::Cause;
use crate::devices::events::Arrival;
use crate::devices::{Contact, Remote};
use crate::engine::account::anonymous::is_admitted;
use crate::engine::account::management::{AccountRow, key};
use crate::engine::rights::{Asking, Revealed};
use crate::engine::session::{
    Inbound, ManagedRow, Outbound, QueueRow, Session, SessionRow, Stage, WAITING, queue_key, queue_prefix, session_key,
};
use crate::engine::terms::lost::{Resumption, refusal};
use crate::engine::{Awake, Conflict, Hooks, Io, Output, RefusalReason, Router, Service, SessionIndex, Transaction};
use crate::identity::{LoginGrant, SessionIdentity};
use crate::link::{Binding, Conn, EdgeId, Managed, ResumeRefused, SessionFlags, SessionId, ToEdge};
use heronry_rows::Rows;
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::random::{self, Random};
use heronry_xmpp::sasl::{Credentials, ScramHash, ScramKeys, is_anonymous};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xep::sm::Enable;

/// The most rows of deliveries in flight that a resumption reads; the credit keeps them far fewer.
const UNDER_WAY_ROWS: usize = 4096;

/// Random bytes in an SM-ID (XEP-0198 §5): it is a bearer secret.
const SECRET_BYTES: usize = 16;

/// The options of a bind request.
pub(crate) struct Wanted<'a> {
    /// The resource; the account chooses when absent.
    pub(crate) resource: Option<&'a str>,
    /// The resource is the client's own (XEP-0386 §3.2.1), so a session that holds it is a former one of the same
    /// client.
    pub(crate) own: bool,
    /// Enables stream management with the bind.
    pub(crate) enable: Option<Enable>,
    /// Enables carbons with the bind.
    pub(crate) carbons: bool,
    /// What the login gives the session.
    pub(crate) grant: Option<&'a LoginGrant>,
    /// The other end of the connection.
    pub(crate) remote: Option<&'a Remote>,
}

impl<H: Hooks> Router<'_, H> {
    /// Sends the edge the credentials that verify the account's password.
    pub(crate) fn credentials(
        &mut self,
        edge: EdgeId,
        conn: Conn,
        account: &BareJid,
        hash: Option<ScramHash>,
        io: &mut Io<'_>,
    ) {
        let credentials = match self.engine.account(account, io) {
            Ok(_) if self.engine.is_closed(account.domain()) => Credentials::Unavailable,
            Ok(Some(row)) => row.credentials(hash),
            Ok(None) => Credentials::UnknownUser,
            Err(error) => {
                tracing::error!(%error, "credentials cannot be read");
                Credentials::Unavailable
            }
        };
        let mut transaction = Transaction::of(account);
        let credentials = Box::new(credentials);
        transaction.to_edge(edge, ToEdge::Credentials { conn, credentials });
        self.finish(transaction, io);
    }

    /// XEP-0480: adds further keys of the same password after a login, or the first ones in place of an old hash. There
    /// is no reply: if the keys are lost, the next login brings them again.
    pub(crate) fn add_keys(&mut self, account: &BareJid, version: u64, keys: &[ScramKeys], io: &mut Io<'_>) {
        let Ok(Some(row)) = self.engine.account(account, io) else {
            return;
        };
        if self.engine.restoring || row.version != version || row.has(keys) {
            return;
        }
        let mut transaction = Transaction::of(account);
        let event = if row.old_hash.is_some() {
            "hash-replaced"
        } else {
            "keys-added"
        };
        transaction.put(key(account), &row.with_more(keys));
        io.out.push(Output::Count(crate::engine::Event::Account(event)));
        self.finish(transaction, io);
    }

    /// RFC 6120 §7, XEP-0386 §3.2: binds a resource.
    pub(crate) fn bind(
        &mut self,
        edge: EdgeId,
        conn: Conn,
        account: &Awake<BareJid>,
        version: u64,
        wanted: &Wanted<'_>,
        io: &mut Io<'_>,
    ) {
        let mut transaction = Transaction::of(account);
        let bound = match self.bound_already(edge, conn, account) {
            Some(index) => {
                self.attach_again(index);
                let managed = wanted
                    .enable
                    .and_then(|enable| self.manage_again(&mut transaction, index, enable, io));
                Ok((index, managed))
            }
            None => self.bind_new(&mut transaction, edge, conn, account, version, wanted, io),
        };
        if let Ok((index, _)) = &bound {
            self.engine.expose(&mut transaction, *index);
            self.engine
                .session_connected(&mut transaction, *index, Arrival::Login, io);
        }
        let session = bound.and_then(|(index, managed)| {
            let session = self.engine.sessions.get(index);
            Ok((session.ok_or_else(StanzaError::internal_server_error)?, managed))
        });
        let id = session.as_ref().ok().map(|(session, _)| session.id);
        let result = session.map(|(session, managed)| Box::new(binding(session, managed)));
        transaction.to_edge(edge, ToEdge::Bound { conn, result });
        transaction.effects.extend(id.map(crate::engine::Effect::Read));
        self.finish(transaction, io);
        if let Some(id) = id.filter(|_| account.local().is_none()) {
            self.engine.greet_component(id, account.as_str(), io);
        }
    }

    /// Attaches a session that was bound for this connection in a former term, whose reply never arrived.
    fn attach_again(&mut self, index: SessionIndex) {
        let drain = self.engine.sessions.drain_mut(index);
        if let Some(until) = drain.and_then(|drain| drain.detached_until.take()) {
            self.engine.sessions.goes_on(index, until);
        }
    }

    /// Issues a new SM-ID: the first never reached the client, and only its hash is stored.
    fn manage_again(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        enable: Enable,
        io: &mut Io<'_>,
    ) -> Option<Managed> {
        let longest = self.engine.config.limits.resume_timeout_max;
        let session = self.engine.sessions.get_mut(index)?;
        let managed = manage(session, session.inbound.accepted(), enable, longest, io.random);
        transaction.put(session_key(&session.full.bare(), session.id), &session.row());
        Some(managed)
    }

    fn bound_already(&self, edge: EdgeId, conn: Conn, account: &Awake<BareJid>) -> Option<SessionIndex> {
        let mut indexes = self.engine.sessions.of_account(account).iter().copied();
        let is_at_conn = |session: &Session| session.edge == edge && session.conn == conn;
        indexes.find(|index| self.engine.sessions.is(*index, is_at_conn))
    }

    #[expect(clippy::too_many_arguments, reason = "the fields of one message")]
    fn bind_new(
        &mut self,
        transaction: &mut Transaction,
        edge: EdgeId,
        conn: Conn,
        account: &Awake<BareJid>,
        version: u64,
        wanted: &Wanted<'_>,
        io: &mut Io<'_>,
    ) -> Result<(SessionIndex, Option<Managed>), StanzaError> {
        let is_domain = account.local().is_none();
        if self.engine.is_dormant() || (!is_domain && self.engine.is_closed(account.domain())) {
            return Err(StanzaError::resource_constraint().with_text("a backup is being restored"));
        }
        if is_domain {
            self.engine.admit_domain(account, io)?;
        } else if !self.engine.config.admits(account.domain()) {
            return Err(StanzaError::not_authorized().with_text("this domain is not served here"));
        }
        let AccountRow {
            blocks, uses, identity, ..
        } = match is_domain {
            true => AccountRow::default(),
            false => self.check_version(account, version, io)?,
        };
        let mut full = match wanted.resource {
            // RFC 6120 §7.7.2.1.
            Some(resource) => account
                .with_resource(resource)
                .map_err(|_| StanzaError::bad_request())?,
            None => self.generated(account, io)?,
        };
        let former = self.engine.sessions.of_resource(account, full.resource());
        let takes_over = former.is_some_and(|former| self.engine.sessions.is(former, Session::is_attached))
            && (wanted.own || self.engine.config.conflict != Conflict::Rename);
        if !takes_over {
            self.take_connection(account, io)?;
        }
        if let Some(former) = former {
            // A session that waits to be resumed has no client to conflict with.
            let is_attached = self.engine.sessions.get(former).is_some_and(Session::is_attached);
            match self.engine.config.conflict {
                Conflict::Refuse if is_attached && !wanted.own => return Err(StanzaError::conflict()),
                Conflict::Rename if is_attached && !wanted.own => full = self.generated(account, io)?,
                _ => self.replace(transaction, former, io),
            }
        }
        if !is_domain && !self.make_room_for_session(transaction, account, io) {
            io.count_refusal(RefusalReason::SessionsPerAccount);
            return Err(StanzaError::resource_constraint()
                .with_text("too many resources are bound to this account (limits.shard.sessions_per_account_max)"));
        }
        self.engine.sessions_bound += 1;
        let term = self.engine.split.terms_before() + self.engine.term.term;
        let id = SessionId {
            term: term << 16 | u64::from(self.engine.term.round & 0xffff),
            counter: self.engine.sessions_bound,
            shard: self.engine.id.0,
        };
        let carbons = || SessionFlags {
            carbons: true,
            ..SessionFlags::default()
        };
        let mut session = Session {
            id,
            full,
            edge,
            conn,
            inbound: Inbound::default(),
            outbound: Outbound::default(),
            managed: None,
            priority: None,
            presence: None,
            flags: wanted.carbons.then(|| Arc::new(carbons())),
            blocks,
            uses: uses.unwrap_or_default(),
            identity: SessionIdentity::of(identity).with(wanted.grant),
            handed_over: 0,
            bound_at: self.bound_at(io),
            given: None,
            drain: None,
        };
        let longest = self.engine.config.limits.resume_timeout_max;
        let managed = wanted
            .enable
            .map(|enable| manage(&mut session, 0, enable, longest, io.random));
        transaction.put(session_key(account, id), &session.row());
        if self.engine.feature_level >= crate::levels::LAST_LOGIN && !is_domain && !is_anonymous(account) {
            let at = self.engine.stamp(io).0;
            let client = (&**account, Some(session.full.resource()));
            let contact = Contact::new(at, wanted.remote, wanted.grant);
            let (clients, besides) = (self.hooks.client_index(), session.full.as_str());
            let others = crate::engine::OtherSessions { clients, besides };
            self.engine.note_login(transaction, client, contact, &others, io);
        }
        let index = self.engine.sessions.insert(session, io.elapsed);
        self.engine.pushes().note_awake(transaction, index, io);
        Ok((index, managed))
    }

    fn generated(&self, account: &BareJid, io: &mut Io<'_>) -> Result<FullJid, StanzaError> {
        account
            .with_resource(&random::token(io.random))
            .map_err(|_| StanzaError::internal_server_error())
    }

    /// The credentials may have changed, or the account gone, since they were verified.
    fn check_version(&self, account: &BareJid, version: u64, io: &Io<'_>) -> Result<AccountRow, StanzaError> {
        if is_admitted(account, version) {
            return Ok(AccountRow::default());
        }
        match self.engine.account(account, io) {
            Ok(Some(row)) if row.version == version => Ok(row),
            Ok(_) => Err(StanzaError::not_authorized().with_text("the credentials of this account have changed")),
            Err(_) => Err(StanzaError::internal_server_error()),
        }
    }

    /// XEP-0198 §3.
    pub(crate) fn enable(&mut self, index: SessionIndex, base: u64, enable: Enable, io: &mut Io<'_>) {
        let longest = self.engine.config.limits.resume_timeout_max;
        let Some(session) = self.engine.sessions.get_mut(index) else {
            return;
        };
        let managed = manage(session, base, enable, longest, io.random);
        let account = session.full.bare();
        let mut transaction = Transaction::of(&account);
        transaction.put(session_key(&account, session.id), &session.row());
        let (edge, conn) = (session.edge, session.conn);
        self.engine.expose(&mut transaction, index);
        transaction.to_edge(edge, ToEdge::Managed { conn, managed });
        self.finish(transaction, io);
    }

    /// XEP-0198 §5.
    pub(crate) fn resume(&mut self, resumption: Resumption, io: &mut Io<'_>) {
        let resumable = self.resumable(&resumption, io).and_then(|index| {
            if !self.engine.sessions.is(index, Session::is_attached) {
                self.take_connection(&resumption.account, io).map_err(refusal)?;
            }
            Ok(index)
        });
        let refused = match resumable {
            Ok(index) if self.engine.sessions.get(index).is_some_and(Session::is_lost) => {
                return self.resume_lost(index, &resumption, io);
            }
            Ok(index) => self.resume_session(index, &resumption, io).err(),
            Err(refused) => Some(refused),
        };
        if let Some(refused) = refused {
            let mut transaction = Transaction::of(&resumption.account);
            resumption.answer(&mut transaction, Err(refused));
            self.finish(transaction, io);
        }
    }

    /// The session an SM-ID names, if it is this account's and may be resumed, or could be if it were not lost.
    pub(crate) fn resumable(&self, resumption: &Resumption, io: &Io<'_>) -> Result<SessionIndex, ResumeRefused> {
        let Resumption { account, previd, .. } = resumption;
        self.check_version(account, resumption.version, io).map_err(refusal)?;
        let is_proven = |managed: &ManagedRow| {
            let hash = Sha256::digest(previd.as_bytes());
            (managed.resumable || managed.lost) && bool::from(managed.id_hash.as_slice().ct_eq(hash.as_slice()))
        };
        let may_resume = |session: &Session| {
            session.full.bare_str() == account.as_str() && session.managed.as_deref().is_some_and(is_proven)
        };
        let named = session_of(previd).and_then(|id| self.engine.sessions.find(id));
        let index = named.filter(|index| self.engine.sessions.is(*index, may_resume));
        index.ok_or_else(|| ResumeRefused {
            error: StanzaError::item_not_found(),
            h: self.engine.gone.handled(account, previd),
        })
    }

    fn resume_session(
        &mut self,
        index: SessionIndex,
        resumption: &Resumption,
        io: &mut Io<'_>,
    ) -> Result<(), ResumeRefused> {
        let Resumption { account, previd, .. } = resumption;
        let Resumption { edge, conn, h, .. } = *resumption;
        let gone = || refusal(StanzaError::item_not_found());
        let identity = self
            .check_version(account, resumption.version, io)
            .map_err(refusal)?
            .identity;
        let former = self.engine.sessions.get(index).ok_or_else(gone)?;
        let held_elsewhere = former.is_attached() && (former.edge, former.conn) != (edge, conn);
        if held_elsewhere {
            // XEP-0198 §5: the former stream is closed; its state is committed before the new stream continues the
            // session.
            let mut transaction = Transaction::of(account);
            let (conn, error) = (former.conn, StreamError::conflict());
            transaction.to_edge(former.edge, ToEdge::Close { conn, error });
            self.engine.detach(&mut transaction, index, Some(Cause::TakenOver), io);
            self.finish(transaction, io);
        }
        let under_way = self.under_way(index, io).map_err(refusal)?;
        let session = self.engine.sessions.get_mut(index).ok_or_else(gone)?;
        // A former leader gave these to the device and had no time to remove their rows.
        let released = session.outbound.released();
        let (done, under_way): (Vec<_>, Vec<_>) = under_way.into_iter().partition(|(order, _)| *order <= released);
        // XEP-0198 §4: `h` leaves out what came before `<enabled/>`. A device that knows the SM-ID has read all of that.
        let base = session.managed.as_ref().map_or(0, |managed| managed.delivery_base);
        let early = under_way.partition_point(|(order, _)| *order <= base);
        let handled = early.saturating_add(h.wrapping_sub(session.outbound.acknowledged()) as usize);
        if handled > under_way.len() {
            let error = StanzaError::unexpected_request().with_text("h is higher than what was sent");
            return Err(refusal(error));
        }
        let until = session.detached_until();
        // A former leader may have committed deliveries that no copy has. Their rows must not be taken for the new ones.
        let last = session
            .outbound
            .last()
            .max(under_way.last().map_or(0, |(order, _)| *order));
        let has_had: Vec<_> = under_way[..handled].iter().map(|(_, row)| row.origin()).collect();
        self.engine.sessions.note_given(index, has_had, io.elapsed);
        let tenure = self.engine.tenure_at(edge, io);
        let session = self.engine.sessions.get_mut(index).ok_or_else(gone)?;
        (session.edge, session.conn) = (edge, conn);
        session.identity = SessionIdentity::of(identity).with(resumption.grant.as_deref());
        session.outbound = Outbound::after(last, base, h);
        session.inbound = session.inbound.again();
        if let Some(drain) = &mut session.drain {
            drain.detached_until = None;
            drain.reading = false;
            drain.read = None;
            drain.stage = if drain.stored { Stage::Stored } else { Stage::Waiting };
            // Rows may have been queued while the session was detached.
            drain.written = true;
        }
        let (id, full) = (session.id, session.full.clone());
        let mut transaction = Transaction::of(account);
        transaction.put(
            session_key(account, id),
            &SessionRow {
                tenure,
                ..session.row()
            },
        );
        let managed = session.managed.as_ref().map(|managed| Managed {
            id: managed.resumable.then(|| previd.clone()),
            max: managed.max,
            base: managed.frame_base,
            acknowledged: session.outbound.acknowledged(),
        });
        let resumed = Box::new(binding(session, managed));
        self.engine.expose(&mut transaction, index);
        resumption.answer(&mut transaction, Ok(resumed));
        if let Some(until) = until {
            self.engine.sessions.goes_on(index, until);
        }
        for (order, _) in done {
            transaction.delete(queue_key(&full, id, order));
        }
        self.resend(&mut transaction, index, under_way, handled, io);
        let contact = Contact::new(io.now.0, resumption.remote.as_deref(), resumption.grant.as_deref());
        self.engine
            .note_resumption(&mut transaction, &full, contact, self.hooks.client_index(), io);
        self.engine
            .session_connected(&mut transaction, index, Arrival::Resumed, io);
        self.engine.take_back_stored(&mut transaction, index, io);
        self.engine.pushes().note_awake(&mut transaction, index, io);
        let takes = self.engine.sessions.is(index, Session::takes_bare) && !self.engine.retrieves_stored(index);
        if takes && self.engine.stored_count(&mut transaction, account, io).messages > 0 {
            // A former leader may have been delivering the stored messages. They precede the stanzas queued since.
            if let Some(drain) = self.engine.sessions.drain_mut(index) {
                drain.stage = Stage::Stored;
            }
            self.engine.expect_stored(&mut transaction, index);
        }
        transaction.cause(crate::engine::Effect::Read(id));
        self.finish(transaction, io);
        self.services().account_wakes(account, io);
        Ok(())
    }

    /// The deliveries that were in flight when the session lost its socket, oldest first, each with its number in the
    /// queue.
    fn under_way(&self, index: SessionIndex, io: &Io<'_>) -> Result<Vec<(u64, QueueRow)>, StanzaError> {
        let session = self.engine.session(index).ok_or_else(StanzaError::item_not_found)?;
        let prefix = queue_prefix(&session.full, session.id);
        let rows = self.engine.overlay.over(io.rows).scan(&prefix, &prefix, UNDER_WAY_ROWS);
        let rows = rows.map_err(|error| {
            tracing::error!(%error, "the queue of a resumed session cannot be read");
            StanzaError::internal_server_error()
        })?;
        let row = |(key, value): (heronry_rows::Key, heronry_rows::Value)| {
            let order = u64::from_be_bytes(*key.last_chunk::<8>()?);
            Some((order, prost::Message::decode(value).ok()?))
        };
        let rows = rows.into_iter().filter_map(row);
        Ok(rows.take_while(|(order, _)| *order < WAITING).collect())
    }

    /// Drops the first `handled` deliveries, and sends the rest again as far as the session may still read them.
    fn resend(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        under_way: Vec<(u64, QueueRow)>,
        mut handled: usize,
        io: &mut Io<'_>,
    ) {
        for (order, row) in under_way {
            let Some(session) = self.engine.sessions.get(index) else {
                return;
            };
            transaction.delete(queue_key(&session.full, session.id, order));
            if handled > 0 {
                handled -= 1;
                continue;
            }
            let Some(item) = row.item() else { continue };
            let stanza = Arc::clone(&item.stanza);
            if (self.engine.services.is_withdrawn)(self.engine, &stanza, io) {
                continue;
            }
            let revealed = Revealed::after_waiting(&stanza, item.at.0, &self.engine.facts(io));
            let Ok(permit) = self.engine.may_deliver(index, &revealed, Asking::Again, io) else {
                continue;
            };
            // The row of a delivery in flight is keyed by the delivery's number.
            let key = queue_key(&session.full, session.id, session.outbound.last() + 1);
            transaction.put(key.clone(), &row);
            self.engine.deliver(transaction, &permit, item, Some(key), None);
        }
    }
}

/// Enables XEP-0198 on a session: the device's frames count after `base`, and deliveries count from now on. `longest`
/// bounds how long the session outlives its socket, in seconds.
fn manage(session: &mut Session, base: u64, enable: Enable, longest: u32, random: &mut dyn Random) -> Managed {
    let mut secret = [0; SECRET_BYTES];
    random.fill(&mut secret);
    // An anonymous account ends with its socket.
    let resumable = enable.resume && !is_anonymous(&session.full.bare());
    let max = enable.max_seconds.map_or(longest, |max| max.min(longest));
    let id = sm_id(session.id, &secret);
    session.outbound.count_from_here();
    session.managed = Some(Box::new(ManagedRow {
        id_hash: Sha256::digest(id.as_bytes()).to_vec(),
        max,
        frame_base: base,
        delivery_base: session.outbound.last(),
        resumable,
        lost: false,
    }));
    Managed {
        id: resumable.then(|| id.into()),
        max,
        base,
        acknowledged: 0,
    }
}

/// The session's state with which the edge starts.
fn binding(session: &Session, managed: Option<Managed>) -> Binding {
    Binding {
        session: session.id,
        full: session.full.clone(),
        accepted: session.inbound.accepted(),
        released: session.outbound.released(),
        managed,
        presence: session.presence.clone(),
        flags: session.flags.clone(),
        given: session.given(),
    }
}

/// XEP-0198 §5: the SM-ID names the session and holds the secret that proves it.
fn sm_id(session: SessionId, secret: &[u8; SECRET_BYTES]) -> String {
    let mut bytes = session.to_bytes().to_vec();
    bytes.extend_from_slice(secret);
    URL_SAFE_NO_PAD.encode(bytes)
}

fn session_of(previd: &str) -> Option<SessionId> {
    let bytes = URL_SAFE_NO_PAD.decode(previd).ok()?;
    SessionId::from_bytes(bytes.get(..bytes.len().checked_sub(SECRET_BYTES)?)?)
}
