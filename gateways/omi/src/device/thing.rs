//! Requests to XMPP things (XEP-0323, XEP-0325) through their twins. A field or parameter is an InfoItem of the thing's
//! Object.

use heronry_client::{RequestError, things::Order};
use heronry_gateway::{Error, Session};
use heronry_xmpp::{
    jid::BareJid,
    stanza::Condition,
    xep::iot::{self, ValueType},
};

use crate::{
    envelope::{Outcome, Request, Verb},
    odf::{Entry, Path, Tree, Value},
    time::Time,
};

/// A larger request is no order for a thing, and might not fit a stanza.
const REQUEST_BYTES_MAX: usize = 32 << 10;

/// The first name of a type is the one that is written.
const TYPES: [(ValueType, &str); 11] = [
    (ValueType::Boolean, "xs:boolean"),
    (ValueType::Date, "xs:date"),
    (ValueType::DateTime, "xs:dateTime"),
    (ValueType::Duration, "xs:duration"),
    (ValueType::Time, "xs:time"),
    (ValueType::Int, "xs:int"),
    (ValueType::Long, "xs:long"),
    (ValueType::Long, "xs:integer"),
    (ValueType::Number, "xs:double"),
    (ValueType::Number, "xs:float"),
    (ValueType::Number, "xs:decimal"),
];

/// The thing's answer; `None` if the device has no twin that serves this request of this account.
pub(crate) async fn ask_thing(session: &Session, device: &BareJid, request: &Request) -> Option<Outcome> {
    let tree = request.tree().ok()?;
    let (object, _) = tree.iter().next()?;
    let is_flat = tree.iter().skip(1).all(|(path, _)| *path == object.item(&path.name()));
    if !is_flat || tree.size() > REQUEST_BYTES_MAX {
        return None;
    }
    let items: Vec<_> = tree.iter().skip(1).map(|(path, entry)| (path.name(), entry)).collect();
    let result = match request.verb {
        Verb::Read => read(session, device, object, &items).await,
        Verb::Write => session
            .things()
            .execute(device, order(&items)?)
            .await
            .map(|_| Outcome::ok()),
        _ => return None,
    };
    use Condition::{Forbidden, ItemNotFound, RemoteServerNotFound, ServiceUnavailable};
    match result.as_ref().err().and_then(RequestError::condition) {
        Some(Forbidden | ItemNotFound | RemoteServerNotFound | ServiceUnavailable) => None,
        _ => Some(
            result
                .unwrap_or_else(|error| Error::from(error).into())
                .of_device(device.as_str()),
        ),
    }
}

async fn read(
    session: &Session,
    device: &BareJid,
    object: &Path,
    items: &[(String, &Entry)],
) -> Result<Outcome, RequestError> {
    let names: Vec<_> = items.iter().map(|(name, _)| name.as_str()).collect();
    let mut tree = Tree::default();
    for field in session.things().read(device, &names).await?.fields {
        let type_ = TYPES.iter().find(|(type_, _)| *type_ == field.value.type_);
        tree.entry(object.item(&field.name)).values.push(Value {
            text: field.value.text,
            type_: type_.map(|(_, name)| (*name).to_owned()),
            time: Time::parse(&field.timestamp),
            ..Value::default()
        });
    }
    Ok(match tree.is_empty() {
        true => Outcome::new(404, "the thing has no value for these fields"),
        false => Outcome::ok().with_tree(tree),
    })
}

fn order(items: &[(String, &Entry)]) -> Option<Order> {
    let parameters = items.iter().map(|(name, entry)| {
        let value = entry.values.last()?;
        let type_ = TYPES.iter().find(|(_, name)| value.type_.as_deref() == Some(name));
        Some((
            name.as_str(),
            iot::Value::new(type_.map_or(ValueType::String, |(type_, _)| *type_), &value.text),
        ))
    });
    parameters
        .collect::<Option<Vec<_>>>()
        .filter(|parameters| !parameters.is_empty())
        .map(Order::set)
}
