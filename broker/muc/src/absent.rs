//! Notification of absent members: of mentions (XEP-0452), or of every message. It is a normal message to the member's
//! account, which stores it, archives it and sends a push notification as for any other.

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;

use super::Result;
use super::room::Room;
use heronry_broker_engine::link::rooms::Client;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{MessageType, Stanza};
use heronry_xmpp::xep::muc::Affiliation;
use heronry_xmpp::xep::{hints, mam};
use heronry_xmpp::xml::Element;

pub(super) const NS_MENTIONS: &str = "urn:xmpp:mmn:0";
const NS_REFERENCE: &str = "urn:xmpp:reference:0";

/// Mentions of one message that are followed.
const MENTIONS_MAX: usize = 32;

impl Room<'_> {
    /// `message` is as occupants get it; `root` is the tree of what its author sent.
    pub(super) fn notify_absent(&mut self, message: &Stanza, root: &Element) -> Result {
        let mentioned = if self.row.config.forward_mentions {
            self.mentioned_members(root)?
        } else {
            BTreeSet::new()
        };
        let mut others = Vec::new();
        if self.row.config.forward_messages {
            for affiliation in [Affiliation::Owner, Affiliation::Admin, Affiliation::Member] {
                others.extend(self.affiliates(affiliation, self.limits.items_max - others.len())?);
            }
            others.retain(|user| !mentioned.contains(user));
        }
        let (mentioned, others) = (self.absent(mentioned)?, self.absent(others)?);
        if (mentioned.is_empty() && others.is_empty()) || hints::Hints::of(root).no_store {
            return Ok(());
        }
        let forwarded = mam::forwarded(message, self.now.0);
        let mention = Element::new("mentions", NS_MENTIONS).with_child(forwarded.clone());
        for (members, content) in [(mentioned, mention), (others, forwarded)] {
            let notification = self.message(MessageType::Normal, &content);
            self.send(&members, &notification.with_appended(&Element::new("store", hints::NS)));
        }
        Ok(())
    }

    /// The members that a message refers to (XEP-0372 §3.2), by real JID or by reserved nickname.
    fn mentioned_members(&self, message: &Element) -> Result<BTreeSet<String>> {
        let mut members = BTreeSet::new();
        for jid in message.children().filter_map(mention).take(MENTIONS_MAX) {
            match jid.resource() {
                Some(nick) if jid.bare_str() == self.address.as_str() => members.extend(self.nick_owner(nick)?),
                _ if self.affiliation_of(jid.bare_str())? >= Affiliation::Member => {
                    members.extend([jid.bare_str().to_owned()]);
                }
                _ => {}
            }
        }
        Ok(members)
    }

    fn absent(&self, users: impl IntoIterator<Item = String>) -> Result<Vec<Client>> {
        let mut absent = Vec::new();
        for user in users {
            if user.contains('@') && self.nicks_of(&user)?.is_empty() {
                absent.push(Client::routed(&user));
            }
        }
        Ok(absent)
    }
}

fn mention(child: &Element) -> Option<Jid> {
    let is_mention = child.is("reference", NS_REFERENCE) && child.attr("type") == Some("mention");
    let address = child.attr("uri").filter(|_| is_mention)?.strip_prefix("xmpp:")?;
    Jid::parse(&percent_decode_str(address).decode_utf8().ok()?).ok()
}
