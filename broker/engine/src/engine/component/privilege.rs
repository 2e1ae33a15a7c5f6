//! XEP-0356: Privileged Entity. A component reads and changes rosters, sends in the name of accounts, and sees their
//! presence.

use std::collections::BTreeMap;

use super::{Component, relay};
use crate::engine::Config;
use crate::feature::Context;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// The namespace of XEP-0356.
pub(super) const NS: &str = "urn:xmpp:privilege:2";

/// The entry in the list of extensions.
pub static SPEC: Spec = Spec {
    document: "XEP-0356",
    title: "Privileged Entity",
    version: "0.4.1",
    host_features: &[],
    account_features: &[],
};

/// What a component may do for the accounts of its host. By default nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Privileges {
    /// §4.1.
    roster: Access,
    /// §4.1: it gets no roster pushes although it may read rosters.
    no_pushes: bool,
    /// §5.1.
    message: bool,
    /// §6.1, by namespace.
    iq: BTreeMap<String, Access>,
    /// §7.1, §7.4.
    presence: Option<PresenceAccess>,
}

/// Which types of iq are allowed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Access {
    get: bool,
    set: bool,
}

/// Whose presence a component sees; the greater includes the lesser.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PresenceAccess {
    /// That of the accounts of its host.
    ManagedEntity,
    /// That of their contacts too.
    Roster,
}

impl Access {
    fn grant(&mut self, type_: &str) {
        self.get |= type_ != "set";
        self.set |= type_ != "get";
    }

    fn allows(self, kind: Kind) -> bool {
        (self.get && kind == Kind::Iq(IqType::Get)) || (self.set && kind == Kind::Iq(IqType::Set))
    }

    fn name(self) -> &'static str {
        match (self.get, self.set) {
            (true, true) => "both",
            (true, false) => "get",
            (false, true) => "set",
            (false, false) => "none",
        }
    }
}

impl Privileges {
    /// Reads permissions such as `roster:get`, `message:outgoing` and `iq:set:NAMESPACE`.
    ///
    /// # Errors
    /// A sentence that names the permission that is unknown, or that needs another.
    pub fn parse<'a>(permissions: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        let mut granted = Self::default();
        for permission in permissions {
            match permission.splitn(3, ':').collect::<Vec<_>>()[..] {
                ["roster", type_ @ ("get" | "set" | "both")] => granted.roster.grant(type_),
                ["roster", "no-push"] => granted.no_pushes = true,
                ["message", "outgoing"] => granted.message = true,
                ["iq", type_ @ ("get" | "set" | "both"), ns] => {
                    granted.iq.entry(ns.to_owned()).or_default().grant(type_);
                }
                ["presence", "managed_entity"] => {
                    granted.presence = granted.presence.or(Some(PresenceAccess::ManagedEntity));
                }
                ["presence", "roster"] => granted.presence = Some(PresenceAccess::Roster),
                _ => {
                    return Err(format!(
                        "`{permission}` is none of `roster:get|set|both|no-push`, `message:outgoing`, \
                         `iq:get|set|both:NAMESPACE`, `presence:managed_entity|roster`"
                    ));
                }
            }
        }
        if granted.sees(PresenceAccess::Roster) && !granted.roster.get {
            return Err("`presence:roster` needs `roster:get` or `roster:both`".to_owned());
        }
        Ok(granted)
    }

    pub(super) fn sees(&self, access: PresenceAccess) -> bool {
        self.presence >= Some(access)
    }

    fn gets_pushes(&self) -> bool {
        self.roster.get && !self.no_pushes
    }

    /// `<privilege/>` for a component that has connected (§4.2); `None` when it has no privileges.
    pub(super) fn advertisement(&self) -> Option<Element> {
        let perm = |access: &str| Element::new("perm", NS).with_attr("access", access);
        let roster = perm("roster").with_attr("type", self.roster.name());
        let namespace = |(ns, access): (&String, &Access)| {
            Element::new("namespace", NS)
                .with_attr("ns", ns)
                .with_attr("type", access.name())
        };
        let perms = [
            (self.roster != Access::default()).then(|| roster.with_attr("push", self.gets_pushes().to_string())),
            self.message.then(|| perm("message").with_attr("type", "outgoing")),
            (!self.iq.is_empty()).then(|| perm("iq").with_children(self.iq.iter().map(namespace))),
            self.presence.map(|access| match access {
                PresenceAccess::ManagedEntity => perm("presence").with_attr("type", "managed_entity"),
                PresenceAccess::Roster => perm("presence").with_attr("type", "roster"),
            }),
        ];
        (*self != Self::default()).then(|| Element::new("privilege", NS).with_children(perms.into_iter().flatten()))
    }
}

/// Whether `origin` is a component that may send an account's roster a request of that kind (§4.3). Addresses behind it
/// have no privileges.
pub(crate) fn manages_roster(config: &Config, origin: &Jid, account: &BareJid, kind: Kind) -> bool {
    config.component(origin.as_str()).is_some_and(|component| {
        component.host.as_str() == account.domain() && component.privileges.roster.allows(kind)
    })
}

/// Sends a roster push to the components that get pushes (§4.4).
pub(crate) fn push_roster(context: &mut Context<'_>, query: &Element) {
    let components = context.config.components_of(context.account.domain());
    for component in components.filter(|component| component.privileges.gets_pushes()) {
        let push = Stanza::iq(IqType::Set, format!("push-{:x}", context.now.0), Some(query));
        context.send(push.with_from(context.account).with_to(&component.domain));
    }
}

/// The stanza that a component wants sent in the name of an account or of its host (§5.3, §6.3); `None` when `outer`
/// asks for no such thing.
///
/// # Errors
/// `forbidden` when it may not.
pub(super) fn unwrap(component: &Component, outer: &Stanza) -> Result<Option<Stanza>, StanzaError> {
    let is_message = outer.kind.is_message() && !outer.kind.is_error() && outer.is_payload("privilege", NS);
    let is_iq = outer.kind.is_request() && outer.is_payload("privileged_iq", NS);
    if !is_message && !is_iq {
        return Ok(None);
    }
    let is_managed = |jid: &Option<Jid>| {
        jid.as_ref()
            .is_some_and(|jid| jid.is_bare() && jid.domain() == component.host.as_str())
    };
    let is_addressed = outer.from == Some((&component.domain).into()) && is_managed(&outer.to);
    let mut inner = relay::enclosed(outer)
        .filter(|_| is_addressed)
        .ok_or_else(StanzaError::forbidden)?;
    let privileges = &component.privileges;
    let is_allowed = if is_message {
        privileges.message && inner.kind.is_message() && is_managed(&inner.from)
    } else {
        let access = inner.payload().and_then(|payload| privileges.iq.get(payload.ns));
        access.is_some_and(|access| access.allows(inner.kind))
            && inner.kind == outer.kind
            && outer.to.as_ref().and_then(Jid::local).is_some()
            && (inner.from.is_none() || inner.from == outer.to)
    };
    if !is_allowed {
        return Err(StanzaError::forbidden());
    }
    if is_iq {
        inner.from.clone_from(&outer.to);
        inner.id = Some(relay::id(component, outer, inner.id.as_deref()).into());
    }
    // RFC 6120 §10.3.
    inner.to = inner.to.take().or_else(|| inner.from.clone());
    Ok(Some(inner))
}

/// The answer to a privileged request, with the response to the iq that it enclosed (§6.3).
pub(super) fn response(request: &Stanza, inner: &Stanza) -> Stanza {
    let privilege = Element::new("privilege", NS).with_child(relay::forwarded(inner));
    let error = inner
        .stanza_error()
        .and_then(|error| request.error_about(&privilege, &error));
    error.unwrap_or_else(|| request.result(Some(&privilege)))
}
