//! Rights to a device. The broker is asked in the requester's session: when a request is queued, each time the device is
//! to get it, and when the answer to a read is fetched.

use heronry_gateway::{Credentials, DeviceAction, DeviceField, Error, ErrorKind, Gateway, Grant, Session};
use heronry_xmpp::jid::BareJid;
use percent_encoding::percent_decode_str;

use crate::{
    envelope::{Envelope, Msg, Outcome, Request, Verb},
    odf::Path,
};

/// Asks whether the session's account may give the device this request.
pub(crate) async fn check(session: &Session, device: &BareJid, request: &Request) -> Result<(), Error> {
    let action = match request.verb {
        Verb::Read | Verb::Cancel => DeviceAction::Read,
        Verb::Write | Verb::Call | Verb::Delete => DeviceAction::Control,
    };
    let fields = fields(device, request.msg.as_ref());
    session.check_request(device, action, &fields).await
}

/// Whether the account of a grant may still give the device what it has queued.
pub(super) async fn is_still_allowed(
    gateway: &Gateway,
    grant: Grant,
    device: &BareJid,
    queued: &Envelope,
) -> Result<bool, Error> {
    let checked = async {
        let session = gateway.login(&Credentials::grant(grant), None).await?;
        for request in queued.requests() {
            check(&session, device, request).await?;
        }
        Ok(())
    };
    match Box::pin(checked).await {
        Err(error) if is_final(&error) => Ok(false),
        checked => checked.map(|()| true),
    }
}

/// The answers to a read, with a refusal in place of each that has what the account may not read now.
pub(crate) async fn readable(session: &Session, mut answers: Vec<Outcome>) -> Result<Vec<Outcome>, Error> {
    for answer in answers.iter_mut().filter(|answer| answer.msg.is_some()) {
        let uri = answer.node.as_deref().unwrap_or_default();
        let name = percent_decode_str(uri.trim_start_matches("xmpp:")).decode_utf8_lossy();
        let device =
            BareJid::parse(&name).map_err(|_| Error::new(ErrorKind::Unavailable, "an answer has no device"))?;
        let fields = fields(&device, answer.msg.as_ref());
        match session.check_request(&device, DeviceAction::Read, &fields).await {
            Err(error) if is_final(&error) => *answer = Outcome::from(error).of_device(device.as_str()),
            checked => checked?,
        }
    }
    Ok(answers)
}

/// Whether an error is a refusal, and no failure that passes.
fn is_final(error: &Error) -> bool {
    use ErrorKind::{BadRequest, Forbidden, NotFound, TooLarge, Unauthorized};
    matches!(error.kind, BadRequest | Forbidden | NotFound | TooLarge | Unauthorized)
}

/// An InfoItem is the field with its path below the top-level Object. An Object stands for all fields, and so does a message
/// that is no O-DF. Topics begin with the device's name, whatever the requester calls that Object.
fn fields(device: &BareJid, msg: Option<&Msg>) -> Vec<DeviceField> {
    let own = Path::default().object(device.local().unwrap_or_default());
    let field = |path: Path| {
        let below = path.as_str().split_once('/').unwrap_or_default().1;
        let name = match path.depth() {
            _ if !path.is_item() => None,
            2 => Some(path.name()),
            _ => Some(below.to_owned()),
        };
        let topic = Some([own.as_str(), below].concat().trim_end_matches('/').to_owned());
        DeviceField { name, topic }
    };
    match msg {
        Some(Msg::Odf(tree)) => tree.leaves().into_iter().map(field).collect(),
        Some(Msg::Other { format, .. }) => vec![DeviceField {
            name: None,
            ..field(own.item(format))
        }],
        None => Vec::new(),
    }
}
