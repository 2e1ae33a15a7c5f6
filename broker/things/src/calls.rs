//! Calls: requests whose answer waits for another party. A call is a row with a deadline, so a failover loses none.

use std::sync::Arc;

use bytes::Bytes;

use super::bridge::{control, read};
use super::commands::{self, answers, delivery};
use super::evaluation::{Evaluation, Reply};
use super::index::IndexTerm;
use super::provisioning::tokens::{self, Proofs};
use super::rollouts::jobs;
use super::route::Request;
use super::row::Row;
use super::{Limits, Result, notices, registry};
use heronry_broker_engine::engine::session::Session;
use heronry_broker_engine::rows::Quota;
use heronry_broker_engine::rows::unreadable;
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{IqType, Stanza};
use heronry_xmpp::xep::iot::NodeRef;
use heronry_xmpp::xml::Element;

/// What a call waits for. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(super) enum Purpose {
    /// The thing's consent to be disowned.
    Disown = 0,
    /// The proof of a token, from the sender of the request.
    Challenge = 1,
    /// Sensor data.
    Read = 2,
    /// Events, until it is cancelled.
    Events = 3,
    /// What was set.
    Set = 4,
    /// A control form, or the result of a concentrator.
    Browse = 5,
    /// Changes of the twin, for a Sensor-Over-XMPP subscriber.
    Watch = 6,
    /// The certificate of a partner's token. Not below feature level 17.
    Certificate = 7,
}

/// A call, by its number.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct CallRow {
    /// The id of the iq that it has sent, and of a read at the thing: 1 to 2³¹ − 1.
    #[prost(uint32, tag = "1")]
    pub(super) number: u32,
    #[prost(enumeration = "Purpose", tag = "2")]
    pub(super) purpose: i32,
    /// The request that waits: [`Stanza::encode`].
    #[prost(bytes = "bytes", tag = "3")]
    request: Bytes,
    /// The full JID of its sender.
    #[prost(string, tag = "4")]
    pub(super) caller: String,
    /// Whether the request has had its iq result; what follows goes in messages.
    #[prost(bool, tag = "5")]
    pub(super) replied: bool,
    #[prost(uint64, tag = "6")]
    pub(super) deadline: u64,
    /// The thing's session that was asked last; empty while none was.
    #[prost(bytes = "vec", tag = "7")]
    pub(super) session: Vec<u8>,
    #[prost(message, required, tag = "8")]
    pub(super) proofs: Proofs,
    /// The nodes that the thing was asked to set.
    #[prost(message, repeated, tag = "9")]
    pub(super) nodes: Vec<NodeRef>,
    /// The parameters, likewise.
    #[prost(string, repeated, tag = "10")]
    pub(super) names: Vec<String>,
    /// Those of them whose new value a Sensor-Over-XMPP thing has published.
    #[prost(string, repeated, tag = "11")]
    pub(super) confirmed: Vec<String>,
    /// The digest of the answer to a challenge, or the address that is asked for a certificate.
    #[prost(bytes = "vec", tag = "12")]
    pub(super) expected: Vec<u8>,
    /// When it was made. Older programs neither set nor read this and the next two.
    #[prost(uint64, tag = "120")]
    pub(super) created: u64,
    /// When the thing was first asked.
    #[prost(uint64, tag = "121")]
    sent: u64,
    /// How often it was asked.
    #[prost(uint32, tag = "122")]
    pub(super) attempts: u32,
}

impl Row for CallRow {
    const TABLE: Table = Table::ThingCall;

    fn terms(&self, _: &BareJid) -> Vec<IndexTerm> {
        vec![
            IndexTerm::deadline(self.deadline),
            IndexTerm::mention(self.caller.split('/').next().unwrap_or_default()),
        ]
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Some(Quota::new(
            "requests of this kind for one thing",
            self.purpose.to_be_bytes(),
            limits.calls_max,
        ))
    }

    fn expire(self, cx: &mut Evaluation<'_>, _: &Key) -> Result<()> {
        self.conclude(cx, None)
    }

    fn forget(self, cx: &mut Evaluation<'_>, _: &Key, _: &BareJid) -> Result<()> {
        self.end(cx)
    }
}

impl CallRow {
    /// A call for a request, not stored yet, that waits as long as an answer may take.
    pub(super) fn new(cx: &mut Evaluation<'_>, purpose: Purpose, request: &Request) -> Result<Self> {
        let device = cx.change_device(|device| device.last_call = device.next_number())?;
        cx.caused.subscribes |= matches!(purpose, Purpose::Events | Purpose::Watch);
        Ok(Self {
            number: device.last_call,
            purpose: purpose.into(),
            request: request.stanza.encode(),
            caller: request.from.as_str().to_owned(),
            deadline: cx.after(cx.limits.answer_timeout),
            proofs: cx.proofs.clone(),
            created: cx.now,
            ..Self::default()
        })
    }

    /// The call that an id names.
    pub(super) fn find(cx: &Evaluation<'_>, id: &str) -> Result<Option<Self>> {
        id.parse::<u32>()
            .map_or(Ok(None), |number| cx.get(&cx.key::<Self>(number.to_be_bytes())))
    }

    pub(super) fn id(&self) -> String {
        self.number.to_string()
    }

    /// Whether it is control that may wait, and so a [command](commands::sets).
    pub(super) fn is_waiting_set(&self) -> bool {
        self.purpose() == Purpose::Set && self.replied
    }

    /// When the thing was first asked, if it was.
    pub(super) fn first_sent(&self) -> Option<u64> {
        (!self.session.is_empty()).then_some(self.sent)
    }

    /// Stores the call as one that this session of the thing is asked now.
    pub(super) fn store_sent(&mut self, cx: &mut Evaluation<'_>, session: &[u8]) -> Result<()> {
        (self.sent, self.attempts) = (self.first_sent().unwrap_or(cx.now), self.attempts.saturating_add(1));
        self.session = session.to_vec();
        self.store(cx)
    }

    /// The request that waits; the evaluation goes on with the proofs of its tokens.
    pub(super) fn reopen(&self, cx: &mut Evaluation<'_>) -> Result<Request> {
        cx.proofs = self.proofs.clone();
        self.request()
    }

    pub(super) fn request(&self) -> Result<Request> {
        let stanza = Stanza::decode(self.request.clone()).map_err(unreadable)?;
        Request::read(Arc::new(stanza), None)
    }

    /// Stores the call, and sends the thing its iq.
    pub(super) fn ask(
        mut self,
        cx: &mut Evaluation<'_>,
        thing: &Session,
        type_: IqType,
        payload: &Element,
    ) -> Result<()> {
        self.store_sent(cx, &thing.id.to_bytes())?;
        cx.send(&thing.full, Stanza::iq(type_, self.id(), Some(payload)));
        Ok(())
    }

    pub(super) fn store(&self, cx: &mut Evaluation<'_>) -> Result<()> {
        cx.store(self.number.to_be_bytes(), self)
    }

    pub(super) fn end(&self, cx: &mut Evaluation<'_>) -> Result<()> {
        if self.is_waiting_set() {
            commands::stir(cx)?;
        }
        cx.delete::<Self>(&cx.key::<Self>(self.number.to_be_bytes()))
    }

    /// Its iq is answered, or its deadline has come.
    fn conclude(self, cx: &mut Evaluation<'_>, answer: Option<&Request>) -> Result<()> {
        let request = self.reopen(cx)?;
        let reply = match self.purpose() {
            Purpose::Read | Purpose::Events => return read::conclude(cx, self, &request, answer),
            Purpose::Set => return control::conclude(cx, &self, &request, answer),
            Purpose::Watch => return self.end(cx),
            Purpose::Challenge => return tokens::conclude(cx, &self, &request, answer),
            Purpose::Certificate => tokens::partner_answered(cx, &self, &request, answer),
            Purpose::Disown => registry::disowned(cx, &request, answer),
            Purpose::Browse => control::browsed(cx, &request, answer),
        };
        cx.reply(&request, reply);
        self.end(cx)
    }
}

/// The calls of the home, the oldest first. Their quota bounds them.
fn all(cx: &Evaluation<'_>) -> Result<Vec<CallRow>> {
    let max = cx.limits.calls_max.saturating_mul(Purpose::Certificate as usize + 1);
    Ok(cx.all::<CallRow>("", max)?.into_iter().map(|(_, call)| call).collect())
}

/// The calls of the home for one purpose, the oldest first.
pub(super) fn with_purpose(cx: &Evaluation<'_>, purpose: Purpose) -> Result<Vec<CallRow>> {
    if !cx.has_any::<CallRow>(&i32::from(purpose).to_be_bytes())? {
        return Ok(Vec::new());
    }
    let mut calls = all(cx)?;
    calls.retain(|call| call.purpose() == purpose);
    Ok(calls)
}

/// The calls of the home that are commands, the oldest first.
pub(super) fn waiting_sets(cx: &Evaluation<'_>) -> Result<Vec<CallRow>> {
    let sets = with_purpose(cx, Purpose::Set)?.into_iter();
    Ok(sets.filter(CallRow::is_waiting_set).collect())
}

/// An iq result or error. It counts only from the party that was asked.
pub(super) fn answered(cx: &mut Evaluation<'_>, answer: &Request) -> Result<Reply> {
    let id = answer.stanza.id.as_deref().unwrap_or_default();
    let is_of_thing = answer.sender == cx.home;
    let was_asked = |call: &CallRow| match call.purpose() {
        Purpose::Challenge => call.caller == answer.from.as_str(),
        Purpose::Certificate => call.expected == answer.from.as_str().as_bytes(),
        _ => is_of_thing && !call.session.is_empty(),
    };
    match CallRow::find(cx, id)?.filter(was_asked) {
        Some(call) => call.conclude(cx, Some(answer))?,
        None if is_of_thing && let Some(id) = id.strip_prefix(delivery::IQ_ID) => {
            answers::in_iq(cx, id, &answer.stanza)?;
        }
        None if is_of_thing && id.starts_with(jobs::IQ_ID) => jobs::answered(cx, id, &answer.stanza)?,
        None if is_of_thing => notices::answered(cx, id)?,
        None => {}
    }
    Ok(Reply::Done)
}

/// The thing has woken: a subscription to its events is sent to it, unless this session has had it.
pub(super) fn subscribe_again(cx: &mut Evaluation<'_>, call: CallRow) -> Result<()> {
    let is_due = |thing: &&Session| call.session != thing.id.to_bytes() && call.deadline > cx.now;
    let Some(thing) = cx.awake()?.filter(is_due) else {
        return Ok(());
    };
    let request = call.reopen(cx)?;
    read::send(cx, call, &request, thing)
}
