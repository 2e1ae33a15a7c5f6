//! Links (AMQP 1.0 §2.6): what a client sends is published, and what it receives comes from a subscription.

use std::sync::Arc;

use fe2o3_amqp::{
    Receiver,
    acceptor::{LinkAcceptor, LinkEndpoint, ListenerSessionHandle},
    link::RecvError,
    types::definitions::{self, AmqpError, LinkError, Role},
};
use heronry_gateway::{Error, ErrorKind, Protocol, Session};
use heronry_xmpp::jid::Jid;
use tokio::task::JoinSet;

use crate::{
    connection::Connection,
    message::{self, Message},
    queue,
    screen::{LinkId, error},
    source::{Source, send},
};

/// Serves the links of a session until it ends.
pub(crate) async fn accept_links(connection: Arc<Connection>, channel: u16, mut session: ListenerSessionHandle) {
    let acceptor = LinkAcceptor::builder()
        .max_message_size(connection.message_bytes_max as u64)
        .build();
    let mut links = JoinSet::new();
    while let Some(attach) = session.next_incoming_attach().await {
        let id = (channel, attach.handle.0);
        let credit = connection.screen().credit(id);
        // Subscribe first: a client that sees its link open misses nothing from then on.
        let source = match attach.role {
            Role::Receiver => Some(connection.counted(Source::open(&connection.account, &attach, &credit).await)),
            Role::Sender => None,
        };
        while links.try_join_next().is_some() {}
        match (acceptor.accept_incoming_attach(attach, &mut session).await, source) {
            (Ok(LinkEndpoint::Receiver(receiver)), _) => links.spawn(receive(connection.clone(), id, receiver)),
            (Ok(LinkEndpoint::Sender(sender)), Some(source)) => links.spawn(send(source, credit, sender)),
            _ => continue,
        };
    }
    while links.join_next().await.is_some() {}
}

/// Publishes a client's messages in their order, and accepts each when the broker has.
async fn receive(connection: Arc<Connection>, id: LinkId, mut receiver: Receiver) {
    let target = receiver.target().as_ref().and_then(|target| target.address.clone());
    let mut last_topic = String::new();
    loop {
        let (delivery, result) = match receiver.recv().await {
            Ok(delivery) => {
                let (delivery, message) = delivery.into_parts();
                let result = route(&connection.account, target.clone(), message, &mut last_topic).await;
                (delivery, result)
            }
            Err(RecvError::MessageDecode(fault)) => (fault.info, Err(invalid("the message cannot be decoded"))),
            Err(_) => return drop(receiver.close().await),
        };
        connection.screen().release(id);
        // If the link is gone, `recv` says so after the messages that came before.
        let _ = match connection.counted(result) {
            Ok(()) => receiver.accept(delivery).await,
            Err(reason) => receiver.reject(delivery, *reason).await,
        };
    }
}

async fn route(
    account: &Session,
    target: Option<String>,
    message: Message,
    last_topic: &mut String,
) -> Result<(), Error> {
    let address = target.or_else(|| message.properties.as_ref()?.to.clone());
    let address = address.ok_or_else(|| invalid("neither the link nor the message has an address"))?;
    let expiry = message::expiry(&message);
    let payload = message::to_payload(message)?;
    match address.strip_prefix("xmpp:").map(Jid::parse) {
        Some(jid) => {
            account
                .send_expiring(
                    jid.map_err(|_| invalid("xmpp: must be followed by a JID"))?,
                    &payload,
                    expiry,
                )
                .await
        }
        None => {
            let topic = account.topic(&address)?.expiring(expiry);
            if *last_topic != address {
                queue::warn_of_new_topic(&topic).await;
                last_topic.clone_from(&address);
            }
            topic.publish(&payload).await.map(drop)
        }
    }
}

impl Connection {
    /// Counts a request, and translates its error.
    fn counted<T>(&self, result: Result<T, Error>) -> Result<T, Box<definitions::Error>> {
        self.gateway
            .count(Protocol::Amqp, result.as_ref().map(drop).map_err(|error| error.kind));
        let result = result.inspect_err(|error| self.account.report_refusal("AMQP", error));
        result.map_err(translated)
    }
}

/// §2.8.15.
pub(crate) fn translated(Error { kind, text }: Error) -> Box<definitions::Error> {
    match kind {
        ErrorKind::BadRequest => error(AmqpError::InvalidField, text),
        ErrorKind::Unauthorized | ErrorKind::Forbidden => error(AmqpError::UnauthorizedAccess, text),
        ErrorKind::NotFound => error(AmqpError::NotFound, text),
        ErrorKind::Conflict => error(AmqpError::PreconditionFailed, text),
        ErrorKind::TooLarge => error(LinkError::MessageSizeExceeded, text),
        ErrorKind::Unsupported => error(AmqpError::NotImplemented, text),
        ErrorKind::Busy => error(AmqpError::ResourceLimitExceeded, text),
        ErrorKind::Unavailable | ErrorKind::Timeout => error(AmqpError::InternalError, text),
    }
}

pub(crate) fn invalid(text: &str) -> Error {
    Error::new(ErrorKind::BadRequest, text)
}
