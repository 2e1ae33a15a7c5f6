//! Commands of accounts: `<commands request='…'/>` at the address of a device's twin, as the HTTP gateway sends it
//! (`docs/connect/http.md`). Its text and that of its result are [JSON](super::json).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::json;

use super::answer;
use super::json::{Command, NewCommand, check_state};
use crate::Result;
use crate::evaluation::{Evaluation, Reply};
use crate::profiles::clipped;
use crate::route::Request;
use heronry_broker_engine::browse::Search;
use heronry_broker_engine::commands::{Order, What};
use heronry_xmpp::xep::iot::{self, malformed};

/// Commands in one page of a list.
const PAGE_MAX: u32 = 100;

/// Sends, shows, cancels or lists commands of the request's sender.
pub(crate) fn request(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let id = || iot::required(&request.payload, "id").map(str::to_owned);
    let what = match iot::required(&request.payload, "request")? {
        "send" => What::Send(Box::new(order(request)?)),
        "show" => What::Show(id()?),
        "cancel" => What::Cancel(id()?),
        "list" => What::List(search(request)?),
        _ => return Err(malformed("the request is send, show, cancel or list")),
    };
    let mut found = answer(cx, &what, Some(&request.sender))?;
    let document = if matches!(what, What::List(_)) {
        // One payload or answer may fill a stanza.
        let mut items = json!(Vec::from_iter(found.commands.into_iter().map(Command::from)));
        for item in items
            .as_array_mut()
            .into_iter()
            .flatten()
            .filter_map(|it| it.as_object_mut())
        {
            item.retain(|name, _| !name.starts_with("answer") && name != "payload" && name != "encoding");
        }
        json!({"items": items, "next": found.next.map(|next| URL_SAFE_NO_PAD.encode(next))})
    } else {
        json!(found.commands.pop().map(Command::from))
    };
    Ok(Reply::With(request.element("commands").with_text(document.to_string())))
}

fn order(request: &Request) -> Result<Order> {
    let new: NewCommand = serde_json::from_str(&request.payload.text())
        .map_err(|error| malformed(clipped(&format!("the command cannot be read: {error}"))))?;
    if new.account.is_some() {
        return Err(malformed("only an operator sends a command `as` an account"));
    }
    Ok(Order {
        by: request.from.as_str().to_owned(),
        ..new.to_order()?
    })
}

fn search(request: &Request) -> Result<Search> {
    let [state, cursor] = ["state", "cursor"].map(|name| request.payload.attr(name).unwrap_or_default());
    check_state(state)?;
    let from = URL_SAFE_NO_PAD
        .decode(cursor)
        .map_err(|_| malformed("the cursor is not the `next` of a page"))?;
    Ok(Search {
        text: state.to_owned(),
        from: from.into(),
        limit: PAGE_MAX,
        ..Search::default()
    })
}
