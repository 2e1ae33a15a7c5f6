//! The MQTT target: a bridge to another broker, at least once in both directions. Sections are those of MQTT 5.0.
//!
//! The bridge has no task. It runs while the runner waits for [`Transport::send`] or [`Transport::broken`].

mod copies;
mod crossing;
mod hang_ups;
mod inward;
mod link;
mod outward;
mod rules;
#[cfg(test)]
mod tests;

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use futures::future::BoxFuture;
use heronry_mqtt::{
    Ack, Packet, Property, Publish, QoS, Reason, RetainHandling, SubAck, Subscribe, SubscriptionOptions, Unsubscribe,
    relay::{HOP, Hop, digest},
    topic,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};

pub(crate) use self::rules::outward_filters;
use self::{
    copies::Fork,
    crossing::Crossing,
    inward::Inward,
    link::{Link, Session, refusal},
    outward::Outward,
    rules::Rules,
};
use crate::{
    Access, Batch, Context, Position, Problem, Record, RecordId, Rejected, Settings,
    kinds::Kind,
    network,
    verdict::{Answers, Transport},
};

const CLIENT_ID_BYTES_MAX: usize = 256;

/// Filters in one SUBSCRIBE or UNSUBSCRIBE. AWS IoT takes no more.
const FILTERS_MAX: usize = 8;

/// The reasons of a DISCONNECT that one publish may have caused (§3.14.2.1).
const ABOUT_A_PACKET: [Reason; 6] = [
    Reason::MALFORMED_PACKET,
    Reason::PROTOCOL_ERROR,
    Reason::NOT_AUTHORIZED,
    Reason::TOPIC_NAME_INVALID,
    Reason::PACKET_TOO_LARGE,
    Reason::PAYLOAD_FORMAT_INVALID,
];

pub(crate) const KIND: Kind = Kind {
    schemes: &["mqtt", "mqtts"],
    settings: &["bridge", "client_id", "state_topic", "retained", "rate"],
    check,
    open: |context| Box::pin(async { Ok(Box::new(open(context).await?) as Box<dyn Transport>) }),
    preview: |settings, reading| preview(settings, reading.record),
    probe: |context| Box::pin(probe(context)),
};

/// The sink's note.
#[derive(Clone, Serialize, Deserialize)]
struct Note {
    /// The bridge's mark on messages, and its usual client identifier. Sites have equal names, so it has a time too.
    mark: String,
    /// What its session may be subscribed to.
    filters: Vec<String>,
    /// The other broker has confirmed those subscriptions.
    #[serde(default)]
    is_subscribed: bool,
    /// Its last parting from a copy of the cluster's disks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fork: Option<Fork>,
}

impl Note {
    async fn save(&self, context: &Context) -> Result<(), Problem> {
        let text = serde_json::to_string(self).unwrap_or_default();
        context.cluster.save_note(text).await
    }
}

struct Bridge {
    context: Arc<Context>,
    note: Note,
    crossing: Arc<Crossing>,
    link: Link,
    inward: Inward,
    outward: Outward,
    /// The last record with QoS 1 of each part.
    last_sent: Position,
    /// Requests that the other broker has not answered: pings, SUBSCRIBE and UNSUBSCRIBE.
    requests: usize,
    /// When it has last answered, or was last sent a request or a publish.
    progressed: Instant,
}

fn check(settings: &Settings, _: &Access) -> Result<Vec<String>, String> {
    let url = network::parse(&settings.to)?;
    if url.path().len() > 1 || url.query().is_some() || url.fragment().is_some() {
        return Err("write mqtt://USER@HOST:PORT, and the topics as `bridge`".to_owned());
    }
    if url.username().is_empty() && (settings.password.is_some() || url.password().is_some()) {
        return Err("a password needs a user, as in mqtts://USER@HOST".to_owned());
    }
    let is_valid = |id: &str| (1..=CLIENT_ID_BYTES_MAX).contains(&id.len()) && !id.contains(char::is_control);
    if !settings.client_id.as_deref().is_none_or(is_valid) {
        return Err(format!(
            "`client_id` has 1 to {CLIENT_ID_BYTES_MAX} bytes and no control character"
        ));
    }
    if !settings
        .state_topic
        .as_deref()
        .is_none_or(|name| is_valid(name) && topic::is_name(name))
    {
        return Err(format!(
            "`state_topic` has 1 to {CLIENT_ID_BYTES_MAX} bytes, and neither wildcards nor control characters"
        ));
    }
    Rules::of(settings)?;
    Ok(vec![network::host(&url).to_owned()])
}

async fn open(context: Context) -> Result<Bridge, Problem> {
    let rules = Rules::of(&context.settings).map_err(Problem)?;
    let former = serde_json::from_str::<Note>(&context.note).ok();
    let new_mark = || format!("heronry-{}-{:x}", context.sink, context.generation);
    let mut note = Note {
        is_subscribed: false,
        fork: former.as_ref().and_then(|note| note.fork),
        mark: former.as_ref().map_or_else(new_mark, |note| note.mark.clone()),
        filters: rules.subscriptions().map(|(filter, _)| filter.to_owned()).collect(),
    };
    if former.is_none() {
        // The mark is durable before a message has it.
        note.save(&context).await?;
    }
    let client_id = context.settings.client_id.as_ref().unwrap_or(&note.mark);
    let session = if note.filters.is_empty() {
        Session::ForRepeats
    } else {
        Session::ForSubscriptions
    };
    let link = Link::open(&context, client_id, session).await?;
    note.is_subscribed = session == Session::ForSubscriptions;
    let was_subscribed = former.as_ref().is_some_and(|former| former.is_subscribed);
    if was_subscribed && note.is_subscribed && !link.is_resumed {
        context.cluster.has_lost_session();
    }
    let mark = note.mark.as_str().into();
    let mut bridge = Bridge::new(context.clone(), note.clone(), Crossing { rules, mark }, link);
    let filters = former.as_ref().map_or(&note.filters, |former| &former.filters);
    bridge.subscribe(filters.iter().filter(|filter| !note.filters.contains(filter)));
    if let Some(topic) = context.settings.state_topic.as_deref() {
        let connected = Publish {
            retain: true,
            topic: topic.into(),
            payload: "1".into(),
            ..Publish::default()
        };
        bridge.link.send(&Packet::Publish(connected));
        // A hang-up at this publish is no record's.
        bridge.request(&Packet::PingReq);
    }
    while bridge.requests > 0 {
        bridge.turn().await?;
    }
    if *filters != note.filters || was_subscribed != note.is_subscribed {
        note.save(&context).await?;
    }
    Ok(bridge)
}

fn preview(settings: &Settings, record: &Record) -> Result<Option<String>, String> {
    let (rules, mark) = (Rules::of(settings)?, "heronry".into());
    let publish = Crossing { rules, mark }.outward(record, Duration::ZERO)?;
    let text = |publish: Publish| format!("PUBLISH to {} with QoS {}", publish.topic.as_str(), publish.qos as u8);
    Ok(Some(
        publish.map_or_else(|| "nothing: it does not go out".to_owned(), text),
    ))
}

/// Logs in under another client identifier. Some brokers have one session for a user, so where messages may wait in the
/// sink's, this ends with the handshake.
async fn probe(mut context: Context) -> Result<Settings, Problem> {
    let settings = context.settings.clone();
    if Rules::of(&settings).map_err(Problem)?.subscriptions().next().is_some() {
        return link::dial(&context).await.map(|_| settings);
    }
    // The will would say that the sink is down.
    context.settings.state_topic = None;
    let name = context.settings.client_id.as_deref().unwrap_or("heronry");
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().subsec_micros();
    Link::open(&context, &format!("{name}-test-{now:x}"), Session::None).await?;
    Ok(settings)
}

impl Transport for Bridge {
    fn send<'a>(&'a mut self, batch: &'a Batch, answers: &'a mut Answers) -> BoxFuture<'a, Result<Position, Problem>> {
        Box::pin(async move {
            let ids = Vec::from_iter(batch.records.iter().map(|record| record.id));
            self.part_from_copy(&ids).await?;
            for record in &batch.records {
                match self.publish_of(record) {
                    Ok(Some(publish)) => self.outward.push(record.id, publish),
                    Ok(None) => {}
                    Err(reason) => answers.rejected.push(Rejected { id: record.id, reason }),
                }
            }
            let outcome = self.deliver_past_hang_ups(&batch.through).await;
            let witness = std::mem::take(&mut self.outward).report(answers);
            outcome?;
            if let Some(witness) = witness.filter(|_| answers.doubt().is_some())
                && self.is_taken_alone(witness).await?
            {
                answers.taken();
            }
            Ok(batch.through.clone())
        })
    }

    fn broken(&mut self) -> BoxFuture<'_, Problem> {
        Box::pin(async move {
            loop {
                if let Err(problem) = self.turn().await {
                    return problem;
                }
            }
        })
    }
}

impl Bridge {
    fn new(context: Context, note: Note, crossing: Crossing, link: Link) -> Self {
        Self {
            last_sent: context.position.clone(),
            context: Arc::new(context),
            note,
            crossing: Arc::new(crossing),
            link,
            inward: Inward::default(),
            outward: Outward::default(),
            requests: 0,
            progressed: Instant::now(),
        }
    }

    /// Asks for the inward topics, and for no others that the session may have.
    fn subscribe<'a>(&mut self, stale: impl Iterator<Item = &'a String>) {
        let options = |qos| SubscriptionOptions {
            qos,
            no_local: true,
            retain_as_published: true,
            // A session that goes on has had the retained values.
            retain_handling: RetainHandling::IfNew,
        };
        let stale = Vec::from_iter(stale.map(|filter| filter.as_str().into()));
        for (id, filters) in (1..=u16::MAX).rev().zip(stale.chunks(FILTERS_MAX).map(<[_]>::to_vec)) {
            self.request(&Packet::Unsubscribe(Unsubscribe {
                id,
                filters,
                ..Unsubscribe::default()
            }));
        }
        let wanted = Vec::from_iter(
            self.crossing
                .rules
                .subscriptions()
                .map(|(filter, qos)| (filter.into(), options(qos))),
        );
        for (id, filters) in (1..).zip(wanted.chunks(FILTERS_MAX).map(<[_]>::to_vec)) {
            self.request(&Packet::Subscribe(Subscribe {
                id,
                filters,
                ..Subscribe::default()
            }));
        }
    }

    /// The publish for a record as the other broker takes it, if it goes out, or the reason why it cannot.
    fn publish_of(&mut self, record: &Record) -> Result<Option<Publish>, String> {
        // Only an answer shows that the centre has a record, and a repeat does no harm there.
        let raised = (self.link.limits.is_trusting && record.qos == 0).then(|| Record {
            qos: 1,
            ..record.clone()
        });
        let record = raised.as_ref().unwrap_or(record);
        let Some(mut publish) = self.crossing.outward(record, self.context.cluster.now())? else {
            return Ok(None);
        };
        let limits = &self.link.limits;
        publish.qos = publish.qos.min(limits.qos_max);
        publish.retain &= limits.has_retain;
        let RecordId { at, part } = record.id;
        let last = self
            .last_sent
            .get_mut(&part)
            .filter(|_| publish.qos == QoS::AtLeastOnce);
        let after = last.map_or(at, |last| std::mem::replace(last, at));
        let hop = Hop {
            stream: self.stream_of(at),
            generation: self.generation(),
            part,
            after,
            at,
            digest: digest(&record.topic, &record.payload),
            epoch: record.epoch,
        };
        publish
            .properties
            .extend([Property::User(HOP.into(), hop.to_string().into())]);
        let (bytes, bytes_max) = (publish.size(self.link.version), limits.packet_bytes_max);
        if bytes > bytes_max {
            return Err(format!(
                "its packet has {bytes} bytes, and the other broker takes {bytes_max}"
            ));
        }
        Ok(Some(publish))
    }

    async fn deliver(&mut self) -> Result<(), Problem> {
        loop {
            if self.outward.send(&mut self.link) {
                self.progressed = Instant::now();
            }
            if self.outward.is_answered() {
                break;
            }
            self.turn().await?;
        }
        if self.outward.unanswered.is_some() {
            self.request(&Packet::PingReq);
            while self.requests > 0 {
                self.turn().await?;
            }
            self.outward.unanswered = None;
        }
        Ok(())
    }

    /// Waits for one event and deals with it. It is cancel safe.
    async fn turn(&mut self) -> Result<(), Problem> {
        let (is_owed, timeout) = (
            self.requests > 0 || !self.outward.is_answered(),
            self.context.settings.timeout(),
        );
        let deadline = self.progressed
            + if is_owed {
                timeout
            } else {
                self.link.limits.keep_alive / 2
            };
        let may_read = self.inward.has_room();
        let paced_until = self.link.paced_until.take();
        tokio::select! {
            biased;
            acknowledgements = self.inward.committed(&self.context, &self.crossing) => {
                acknowledgements?.iter().for_each(|packet| self.link.send(packet));
                if !may_read {
                    // Answers may have waited behind messages that there was no room for.
                    self.progressed = Instant::now();
                }
            }
            exchanged = self.link.exchange(may_read) => {
                while let Some(packet) = self.link.received()? {
                    self.take(packet)?;
                }
                exchanged?;
            }
            () = sleep_until(paced_until.unwrap_or(deadline)), if paced_until.is_some() => {}
            () = sleep_until(deadline), if may_read => match is_owed {
                true => return Err(Problem(format!("the other broker has not answered within {timeout:?}"))),
                false => self.request(&Packet::PingReq),
            },
        }
        Ok(())
    }

    fn take(&mut self, packet: Packet) -> Result<(), Problem> {
        match packet {
            Packet::Publish(publish) => self.inward.push(publish),
            Packet::PubRel(ack) => self.link.send(&Packet::PubComp(Ack::new(ack.id))),
            Packet::PubAck(ack) => {
                self.outward.acknowledged(&ack)?;
                self.link.window = self.link.limits.window.min(self.link.window + 1);
                self.progressed = Instant::now();
            }
            Packet::SubAck(ack) => self.subscribed(&ack)?,
            Packet::PingResp | Packet::UnsubAck(_) => self.answered(),
            Packet::Disconnect(why) => {
                self.link.has_hung_up = ABOUT_A_PACKET.contains(&why.reason);
                return Err(refusal("has ended the connection", why.reason, &why.properties));
            }
            _ => {
                return Err(Problem(
                    "the other broker sends a packet that is not for a client".to_owned(),
                ));
            }
        }
        Ok(())
    }

    fn subscribed(&mut self, ack: &SubAck) -> Result<(), Problem> {
        self.answered();
        let before = usize::from(ack.id.saturating_sub(1)) * FILTERS_MAX;
        let mut answers = self.crossing.rules.subscriptions().skip(before).zip(&ack.reasons);
        match answers.find(|(_, reason)| reason.is_error()) {
            Some(((filter, _), reason)) => Err(refusal(
                &format!("refuses the subscription to {filter}"),
                *reason,
                &ack.properties,
            )),
            None => Ok(()),
        }
    }

    fn request(&mut self, packet: &Packet) {
        self.link.send(packet);
        (self.requests, self.progressed) = (self.requests + 1, Instant::now());
    }

    fn answered(&mut self) {
        (self.requests, self.progressed) = (self.requests.saturating_sub(1), Instant::now());
    }
}
