//! Blocking Command Reports (XEP-0377): a user who blocks an address may give a reason.
//!
//! A report does not affect the block. It is counted and becomes a line of the audit log with the reporter, the
//! reported address and the reason. Its text and the messages that it names are not stored. It is passed on only to the
//! domain of the reported address, and only with `<report-origin/>` (§5).

use crate::engine::foreign::domain_of;
use crate::engine::{Act, Audit, Config};
use crate::feature::Context;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{MessageType, Stanza};
use heronry_xmpp::xep::blocking;
use heronry_xmpp::xml::Element;

/// The namespace of XEP-0377.
pub const NS: &str = "urn:xmpp:reporting:1";

/// The namespace of the element that names the reported address in a forwarded report (XEP-0268).
const NS_JID: &str = "urn:xmpp:jid:0";

/// Bytes of the reports that one command may forward. Further reports are only logged.
const FORWARDED_BYTES_MAX: usize = 64 << 10;

/// The entry in the list of extensions.
pub static SPEC: heronry_xmpp::spec::Spec = heronry_xmpp::spec::Spec {
    document: "XEP-0377",
    title: "Blocking Command Reports",
    version: "0.4.1",
    host_features: &[NS],
    account_features: &[],
};

/// The addresses that a command of XEP-0191 reports, each with its reason (§4). An item without a report or with an
/// unknown reason is skipped; it is blocked all the same (§6).
pub(crate) fn reports(command: &Element) -> impl Iterator<Item = (Jid, Act)> {
    let items = command.children().filter(|item| item.is("item", blocking::NS));
    items.filter_map(|item| Some((Jid::parse(item.attr("jid")?).ok()?, act(item.child("report", NS)?)?)))
}

fn act(report: &Element) -> Option<Act> {
    match report.attr("reason")? {
        "urn:xmpp:reporting:spam" => Some(Act::ReportSpam),
        "urn:xmpp:reporting:abuse" => Some(Act::ReportAbuse),
        _ => None,
    }
}

/// Sends the reports that ask for it to the foreign domain that they are about (§5). They come from the host, and do
/// not name the account.
pub(crate) fn forward(context: &mut Context<'_>, command: &Element) {
    let mut bytes = 0;
    for item in command.children() {
        if let Some(report) = item
            .child("report", NS)
            .filter(|report| report.child("report-origin", NS).is_some())
            && let Some(about) = item.attr("jid").and_then(|jid| Jid::parse(jid).ok())
            && context.config.reaches(&about)
        {
            let forwarded = Element::new("report", NS)
                .with_attr("reason", report.attr("reason").unwrap_or_default())
                .with_child(Element::new("jid", NS_JID).with_text(about.as_str()))
                .with_children(report.child("text", NS).cloned());
            let message = Stanza::message(MessageType::Normal, [&forwarded]);
            bytes += message.size();
            if bytes > FORWARDED_BYTES_MAX {
                return;
            }
            let server = context.account.to_domain();
            context.send(message.with_from(server).with_to(domain_of(&about)));
        }
    }
}

/// The line of the audit log for a message in which a foreign domain reports an address of this broker.
pub(crate) fn received(config: &Config, message: &Stanza) -> Option<Audit> {
    if !message.kind.is_message() || message.kind.is_error() {
        return None;
    }
    let root = message.root_element().ok()?;
    let report = root.child("report", NS)?;
    let about = Jid::parse(report.child("jid", NS_JID)?.text().trim())
        .ok()
        .filter(|about| !config.is_remote(about))?;
    Some(Audit {
        actor: message.from.clone()?,
        act: act(report)?,
        subject: about.as_str().into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::xml::Limits;

    #[test]
    fn of_several_that_are_blocked_each_has_its_own_report() {
        let report =
            |reason: &str| format!("<report xmlns='{NS}' reason='urn:xmpp:reporting:{reason}'><text>!</text></report>");
        let command = format!(
            "<block xmlns='urn:xmpp:blocking'><item jid='a@b'>{}</item><item jid='c@b'>{}</item><item jid='d@b'/>\
             <item jid='e@b'>{}</item><item jid='f@b'><report xmlns='{NS}'/></item></block>",
            report("spam"),
            report("abuse"),
            report("taste")
        );
        let command = Element::parse(command, &Limits::after_auth()).expect("well-formed");
        let reported: Vec<(String, Act)> = reports(&command).map(|(jid, act)| (jid.to_string(), act)).collect();
        assert_eq!(
            reported,
            [
                ("a@b".to_owned(), Act::ReportSpam),
                ("c@b".to_owned(), Act::ReportAbuse)
            ]
        );
    }
}
