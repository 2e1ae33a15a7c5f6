//! XEP-0401: invitations that accounts make with ad-hoc commands. Each is a [registration key](super::keys) for one
//! account.

use prost::Message as _;

use super::keys::{self, Inviters, KeyAddress, RegistrationEffect, RegistrationKey};
use crate::engine::{Act, Config};
use crate::feature::{Consequence, Context};
use crate::rows::unreadable;
use crate::tables::{Table, account_key};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::commands::refused;
use heronry_xmpp::xep::data_forms::{self, Field, FieldType, Form, Kind};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::invitations;
use heronry_xmpp::xep::signed_forms::escape;

/// The node of the command that invites a contact (§5.1).
pub(crate) const INVITE: &str = "urn:xmpp:invite#invite";

/// The node of the command that invites to an account (§5.4).
pub(crate) const CREATE_ACCOUNT: &str = "urn:xmpp:invite#create-account";

const USERNAME: &str = "username";
const ROSTER_SUBSCRIPTION: &str = "roster-subscription";

pub(crate) fn may_invite(config: &Config, inviter: &Jid) -> bool {
    config.is_account(inviter)
        && match config.registration_keys.inviters {
            Inviters::Nobody => false,
            Inviters::Admins => administers(config, inviter),
            Inviters::Everybody => true,
        }
}

/// Whether an account invites as an administrator. That of a domain does not where an administrator of the cluster
/// has its address: an invitation could create that account.
pub(crate) fn administers(config: &Config, inviter: &Jid) -> bool {
    let is_here = |admin: &str| {
        admin
            .split_once('@')
            .is_some_and(|(_, domain)| domain == inviter.domain())
    };
    let listed = config.access_lists.admins().iter().map(String::as_str);
    let mut admins = config.admins.iter().map(|admin| &**admin).chain(listed);
    config.is_admin(inviter) || (config.administers_own(inviter) && !admins.any(is_here))
}

/// §5.1: the result of [`INVITE`].
pub(crate) fn invite(context: &mut Context<'_>) -> Result<Form, StanzaError> {
    let token = issue(context, None, true)?;
    let target = format!("{}?roster;preauth={token};ibr=y", uri_path(context.account));
    Ok(result(context, &target))
}

/// §5.4: the form of [`CREATE_ACCOUNT`].
pub(crate) fn account_form() -> Form {
    let field = |type_, var, label| Field {
        label: Some(label),
        ..Field::of(type_, var, Vec::new())
    };
    let label = "Username (empty: the invitee chooses)";
    Form::new(Kind::Form, CREATE_ACCOUNT)
        .with(field(FieldType::TextSingle, USERNAME, label))
        .with(field(FieldType::Boolean, ROSTER_SUBSCRIPTION, "Add to my contacts"))
}

/// §5.4: the result of [`CREATE_ACCOUNT`].
pub(crate) fn create_account(context: &mut Context<'_>, form: &Form) -> Result<Form, StanzaError> {
    let username = form.value(USERNAME).map(str::trim).filter(|name| !name.is_empty());
    let address = BareJid::new(username, context.account.domain())
        .ok()
        .filter(|jid| !jid.as_str().contains('*'));
    let address = address.ok_or_else(|| refused("bad-payload").with_text("this cannot be a username"))?;
    let subscribes = form.value(ROSTER_SUBSCRIPTION).and_then(data_forms::boolean) == Some(true);
    let token = issue(context, username.map(|_| &address), subscribes)?;
    let target = format!("{}?register;preauth={token}", uri_path(&address));
    Ok(result(context, &target))
}

/// §5.3.1: uses up the invitation whose token a subscription request presents. Returns whether there was one.
pub(crate) fn redeem_for_subscription(context: &mut Context<'_>, request: &Stanza) -> Result<bool, StanzaError> {
    let root = request
        .mentions("preauth")
        .then(|| request.root_element().ok())
        .flatten();
    let Some(token) = root.as_ref().and_then(invitations::token) else {
        return Ok(false);
    };
    let address = KeyAddress {
        issuer: context.account.clone(),
        id: keys::invitation_id(token),
    };
    let key = address.read(&context.rows.view()).map_err(unreadable)?;
    let Some(mut key) = key.filter(|key| key.subscribes && key.is_valid(context.now) && !key.is_used_up()) else {
        return Ok(false);
    };
    key.used += 1;
    context.put(address.row_key(), key.encode_to_vec());
    Ok(true)
}

/// Stores an invitation, for a certain account or for any, and returns its token.
fn issue(context: &mut Context<'_>, account: Option<&BareJid>, subscribes: bool) -> Result<String, StanzaError> {
    make_room(context)?;
    let token = keys::new_token(Some(context.account), context.random);
    let address = KeyAddress::of_token(&token, context.account.domain());
    let key = RegistrationKey {
        id: address.id.clone(),
        accounts: account.map_or_else(|| format!("*@{}", context.account.domain()), BareJid::to_string),
        quota: 1,
        expires: Some(expiry(context)),
        subscribes,
        ..RegistrationKey::default()
    };
    context.put(address.row_key(), key.encode_to_vec());
    if let Some(account) = account {
        let reservation = RegistrationEffect::reserve(account, expiry(context));
        context
            .consequences
            .push(Consequence::Registration(Box::new(reservation)));
    }
    context.audit(Act::Invite, &address.id);
    context.count_service("invitation");
    Ok(token)
}

/// Deletes expired invitations. Used ones count until then, which bounds the rate at which an account brings in others.
fn make_room(context: &mut Context<'_>) -> Result<(), StanzaError> {
    let max = context.config.limits.invitations_max;
    let prefix = account_key(Table::RegistrationKey, context.account.as_str(), &[]);
    let mut valid = 0;
    for (key, row) in context.scan(&prefix, &prefix, max)? {
        match keys::decode(&row).is_ok_and(|invitation| invitation.is_valid(context.now)) {
            true => valid += 1,
            false => context.delete(key),
        }
    }
    if valid >= max {
        return Err(StanzaError::resource_constraint().with_text(format!(
            "an account has at most {max} unexpired invitations (limits.shard.invitations_max)"
        )));
    }
    Ok(())
}

fn expiry(context: &Context<'_>) -> u64 {
    let lifetime = context.config.registration_keys.invitation_lifetime;
    let lifetime_micros = u64::try_from(lifetime.as_micros()).unwrap_or(u64::MAX);
    context.now.0.saturating_add(lifetime_micros)
}

/// `target` is the URI without its scheme.
fn result(context: &Context<'_>, target: &str) -> Form {
    let page = context.config.registration_keys.landing_url.as_ref();
    let fields = [
        ("uri", Some(format!("xmpp:{target}"))),
        ("landing-url", page.map(|page| format!("{page}#{target}"))),
        ("expire", Some(date_time(expiry(context)))),
    ];
    let fields = fields
        .into_iter()
        .filter_map(|(var, value)| Some(Field::of(FieldType::TextSingle, var, vec![value?])));
    fields.fold(Form::new(Kind::Result, "urn:xmpp:invite#invitation"), Form::with)
}

/// RFC 5122 §2.7.
fn uri_path(address: &BareJid) -> String {
    let local = address.local().map(|local| escape(local) + "@");
    local.unwrap_or_default() + &escape(address.domain())
}
