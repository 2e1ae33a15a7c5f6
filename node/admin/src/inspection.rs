//! Inspection of sessions and subscribers: the calls behind `heronry session` and `heronry topic show`.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use heronry_broker::{
    link::Conn,
    shard::{Administer, Administered, Findings, Inspect, SessionInfo, SubscribersOf, Subscription},
};
use heronry_node_control::{BrokerError, SessionCursor, ShardOfMap, Target};
use heronry_proto::admin::{
    MqttSubscription, MqttWill, PubsubSubscribersReply, PubsubSubscribersRequest, Session, SessionDetails,
};
use heronry_xmpp::jid::{self, BareJid, Jid};
use tonic::{Code, Status};

use super::service::{AdminService, Replies};

/// Sessions whose details are asked for at the same time.
const DETAILED_AT_ONCE: usize = 16;

impl AdminService {
    /// An address as an operator writes it: of an account by [`Self::known_account`], a service or another domain, with
    /// a resource or without.
    pub(super) async fn address(&self, text: &str) -> Result<Jid, Status> {
        let (bare, resource) = self.split_resource(text);
        let bare = match self.known_account(bare).await {
            Ok(account) => account.to_string(),
            Err(error) if self.is_name(bare) => self.only_account_named(bare).await?.ok_or(error)?.to_string(),
            Err(_) => bare.to_owned(),
        };
        let jid = Jid::parse(&format!("{bare}{resource}"))
            .map_err(|_| Status::invalid_argument(format!("{text:?} is not an address")))?;
        self.caller().require_domain(jid.domain())?;
        Ok(jid)
    }

    /// An address before its resource, and from the slash on. A slash in front of `@DOMAIN` is a part of the name.
    pub(super) fn split_resource<'t>(&self, text: &'t str) -> (&'t str, &'t str) {
        let from = |start: usize| text.split_at(text[start..].find('/').map_or(text.len(), |slash| start + slash));
        let after_domain = text.find('@').map(from).filter(|(bare, _)| self.account(bare).is_ok());
        after_domain.unwrap_or_else(|| from(0))
    }

    /// As [`Self::address`], but a topic is refused. It reads as a resource of a pubsub service, or of an account that
    /// is named without its domain and does not exist.
    pub(super) async fn traced_address(&self, text: &str) -> Result<Jid, Status> {
        let jid = self.address(text).await?;
        let is_topic = if jid.local().is_none() {
            !jid.is_bare() && self.pubsub_service(jid.domain()).is_ok()
        } else {
            let lookup = || self.broker().user_messages(jid.to_bare(), false);
            !text.contains('@') && matches!(lookup().await, Err(BrokerError::NotFound(_)))
        };
        if is_topic {
            return Err(Status::invalid_argument(format!(
                "{text:?} is no account, and topics cannot be traced: name a publisher or a subscriber"
            )));
        }
        Ok(jid)
    }

    /// The account of this name, if exactly one of our domains has one.
    async fn only_account_named(&self, name: &str) -> Result<Option<BareJid>, Status> {
        let mut found = None;
        for domain in self.implied_domains() {
            let Ok(account) = jid::local_account(name, domain) else {
                return Ok(None);
            };
            match self.broker().user_messages(account.clone(), false).await {
                Ok(_) if found.is_some() => return Ok(None),
                Ok(_) => found = Some(account),
                Err(BrokerError::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(found)
    }

    /// As [`Self::account`]. A name with a dot, which reads as a domain, is enough too if there is such an account.
    /// So is the address of a placeholder, whose domain need not be served.
    pub(super) async fn known_account(&self, text: &str) -> Result<BareJid, Status> {
        let error = match self.account(text) {
            Ok(account) => return Ok(account),
            Err(error) => error,
        };
        if let [domain] = self.implied_domains()
            && !text.eq_ignore_ascii_case(domain)
            && let Ok(account) = jid::local_account(text, domain)
            && self.broker().user_messages(account.clone(), false).await.is_ok()
        {
            return Ok(account);
        }
        if let Ok(account) = super::credentials::address(text)
            && self.caller().sees(account.domain())
            && self.broker().user_messages(account.clone(), false).await.is_ok()
        {
            return Ok(account);
        }
        Err(error)
    }

    /// The sessions at an address, or all; a page is asked for when the one before has been sent.
    pub(super) fn session_pages(&self, at: Option<Jid>) -> Replies<Vec<SessionInfo>> {
        let admin = self.clone();
        let pages = stream::try_unfold(Some(None::<SessionCursor>), move |after| {
            let (admin, at) = (admin.clone(), at.clone());
            async move {
                let Some(after) = after else { return Ok(None) };
                let (sessions, next) = admin.session_page(at.as_ref(), after).await?;
                Ok(Some((sessions, next.map(Some))))
            }
        });
        pages.boxed()
    }

    /// One such page, without the sessions that the caller may not see, and where the next begins.
    pub(super) async fn session_page(
        &self,
        at: Option<&Jid>,
        after: Option<SessionCursor>,
    ) -> Result<(Vec<SessionInfo>, Option<SessionCursor>), Status> {
        let full = at.filter(|at| !at.is_bare());
        // Below feature level 13 the sessions of its account are listed.
        if let Some(full) = full.filter(|_| after.is_none())
            && let Ok(sessions) = self.sessions_at(full.as_str()).await
        {
            return Ok((sessions, None));
        }
        let (mut sessions, next) = self.broker().session_list(at.map(Jid::to_bare), after).await?;
        sessions.retain(|session| {
            self.caller().sees(session.full.domain()) && full.is_none_or(|full| session.full.as_str() == full.as_str())
        });
        Ok((sessions, next))
    }

    /// Sessions as the Admin service tells of them.
    pub(super) async fn described(&self, sessions: Vec<SessionInfo>, details: bool) -> Result<Vec<Session>, Status> {
        if !details {
            return Ok(sessions.iter().map(session).collect());
        }
        let detailed = stream::iter(sessions).map(|info| self.clone().detailed(info));
        detailed.buffered(DETAILED_AT_ONCE).try_collect().await
    }

    async fn detailed(self, info: SessionInfo) -> Result<Session, Status> {
        let (mut session, name) = (session(&info), info.full.as_str().to_owned());
        let question = if info.is_mqtt {
            Inspect::Client(name)
        } else {
            Inspect::Session(name)
        };
        let Some(mut found) = self.inspect_account(info.full.bare_str(), question.clone()).await? else {
            return Ok(session);
        };
        if found.is_fleet && found.expiry.is_none() {
            // The account's shard has only the losses of a session that is in another one.
            let host = Target::Slot(jid::slot(info.full.as_str()));
            found = Findings {
                lost: found.lost,
                lost_by_account: found.lost_by_account,
                ..self.inspect(host, question).await?
            };
        }
        let identity = found.identity.unwrap_or_default();
        let mut details = SessionDetails {
            roles: identity.roles,
            attributes: identity.attributes,
            claims: identity.claims,
            lost: found.lost,
            lost_by_account: found.lost_by_account,
            subscriptions: found.subscriptions.into_iter().map(subscription).collect(),
            will: found.will.map(|will| MqttWill {
                topic: will.topic,
                qos: will.qos,
                retain: will.retain,
                bytes: will.bytes,
                delay: will.delay,
            }),
            queued_messages: found.queued,
            oldest_unconfirmed: found.oldest_unconfirmed,
            expiry: found.expiry,
            ..SessionDetails::default()
        };
        let mut certificate = found.remote.and_then(|remote| remote.certificate);
        if let Some(conn) = found.conn
            && let Some(connection) = self.broker().connection(info.edge, Conn(conn)).await
        {
            (details.address, details.transport) = (Some(connection.address), Some(connection.transport));
            (details.tls, session.protocol) = (connection.tls, connection.protocol);
            (details.version, details.keep_alive) = (connection.version, connection.keep_alive);
            (details.received, details.sent) = (connection.received, connection.sent);
            certificate = connection
                .certificate
                .and_then(|bytes| prost::Message::decode(bytes).ok());
        }
        details.certificate = certificate.as_ref().map(crate::devices::client_certificate);
        session.details = Some(details);
        Ok(session)
    }

    /// The MQTT subscriptions that match a node, shard by shard.
    pub(super) fn subscriber_pages(
        &self,
        request: &PubsubSubscribersRequest,
    ) -> Result<Replies<PubsubSubscribersReply>, Status> {
        let topic = format!("{}/{}", self.pubsub_service(&request.service)?, request.node);
        let (admin, first) = (self.clone(), ShardOfMap::first(&self.shard_map()?).0);
        let pages = stream::try_unfold(Some((first, 0)), move |position| {
            let (admin, topic) = (admin.clone(), topic.clone());
            async move {
                let Some((shard, from)) = position else { return Ok(None) };
                let (subscriptions, next) = admin.subscriber_page(topic, shard, from).await?;
                Ok(Some((PubsubSubscribersReply { subscriptions }, next)))
            }
        });
        Ok(pages.boxed())
    }

    /// One such page for `SERVICE/NODE`, and the [`ShardOfMap`] and the place in it at which the next begins.
    pub(super) async fn subscriber_page(
        &self,
        topic: String,
        shard: u16,
        from: u32,
    ) -> Result<(Vec<MqttSubscription>, Option<(u16, u32)>), Status> {
        let question = Inspect::Subscribers(SubscribersOf { topic, from });
        let found = self.inspect(ShardOfMap(shard), question).await?;
        let following = ShardOfMap(shard).next(&self.shard_map()?).map(|next| (next.0, 0));
        let next = found.next.map(|from| (shard, from)).or(following);
        Ok((found.subscriptions.into_iter().map(subscription).collect(), next))
    }

    /// Asks the shard of an account; `None` while the cluster's feature level is too low.
    pub(super) async fn inspect_account(&self, account: &str, question: Inspect) -> Result<Option<Findings>, Status> {
        match self.inspect(Target::Slot(jid::slot(account)), question).await {
            Err(error) if error.code() == Code::FailedPrecondition => Ok(None),
            found => found.map(Some),
        }
    }

    pub(super) async fn inspect(&self, shard: impl Into<Target> + Send, question: Inspect) -> Result<Findings, Status> {
        match self.ask_shard(shard, Administer::Inspect(question)).await? {
            Administered::Findings(found) => Ok(*found),
            _ => Err(Status::internal("a shard has not answered what it was asked")),
        }
    }
}

fn session(info: &SessionInfo) -> Session {
    let protocol = match info.full.local() {
        _ if info.is_mqtt => "mqtt",
        None => "domain",
        Some(_) if info.full.resource().starts_with("gateway-") => "gateway",
        Some(_) => "xmpp",
    };
    Session {
        jid: info.full.as_str().to_owned(),
        node_id: info.edge.0,
        detached_since: info.detached_since,
        resumable: info.resumable,
        priority: info.priority.map(i32::from),
        unconfirmed: info.unconfirmed,
        bound_at: info.bound_at,
        queued_bytes: info.queued_bytes,
        protocol: protocol.to_owned(),
        details: None,
    }
}

fn subscription(found: Subscription) -> MqttSubscription {
    MqttSubscription {
        jid: found.client,
        filter: found.filter,
        qos: found.qos,
        connected: found.connected,
    }
}
