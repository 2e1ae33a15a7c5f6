//! Devices in the Admin service: the details of one, the `search` for them, and `why_not` with its `verdict`.
//!
//! Each function checks the caller's domain itself.

mod certificates;
mod commands;
mod counts;
mod details;
mod explanation;
mod export;
mod scan;
mod search;
mod stalls;
mod trace;
mod verdict;
mod why_not;

use futures::{StreamExt as _, TryStreamExt as _, future::try_join_all};
use heronry_broker::{
    identity,
    mqtt::link::ANONYMOUS,
    shard::{Administer, Administered, Findings, Inspect, SessionInfo},
};
use heronry_node_control::{ShardOfMap, Target};
use heronry_proto::admin::{self as proto, DeviceAccount, Session, TopicSubscriber};
use heronry_xmpp::{
    jid::{self, BareJid, Jid},
    sasl::is_anonymous,
};
use tonic::Status;

pub use self::{certificates::*, counts::*, details::*, explanation::*, export::*, search::*, trace::*};
use super::{Role, Time, service::AdminService};

/// Sessions of a fleet that are shown with their details.
const SESSIONS_SHOWN: usize = 20;

/// Pages of a fleet's sessions among which connected ones are looked for.
const PAGES_MAX: usize = 64;

impl AdminService {
    /// A device that has an account or a session.
    pub(super) async fn show_device(&self, name: DeviceName) -> Result<Device, Status> {
        self.known_device(&name.device).await.map(Device::from)
    }

    /// All that is found of such a device. The verdict and gRPC need more of it than the API tells.
    pub(super) async fn known_device(&self, name: &str) -> Result<proto::Device, Status> {
        let device = self.device_at(&self.find_device(name).await?).await?;
        if device.account.is_none() && device.sessions.is_empty() {
            return Err(Status::not_found(format!("there is no device {}", device.address)));
        }
        Ok(device)
    }

    /// The sessions with a full JID: in the shard of its account or, of a fleet, in that of the JID.
    pub(super) async fn sessions_at(&self, full: &str) -> Result<Vec<SessionInfo>, Status> {
        let account = heronry_node_runtime::incidents::split(full).0;
        let mut found = Vec::new();
        for (name, is_home) in [(account, true), (full, false)] {
            let (shard, question) = (Target::Slot(jid::slot(name)), Inspect::SessionsAt(full.to_owned()));
            if let Administered::Sessions { sessions, .. } =
                self.ask_shard(shard, Administer::Inspect(question)).await?
            {
                // Both slots may be in one shard.
                found.extend(sessions.into_iter().filter(|session| is_home || session.is_mqtt));
            }
            if found.iter().any(|session| session.is_mqtt) {
                break;
            }
        }
        Ok(found)
    }

    /// The address that a caller means. A name without a domain that is no account's may be a client identifier.
    async fn find_device(&self, name: &str) -> Result<Jid, Status> {
        let address = self.device_address(name).await;
        let is_account = match &address {
            Ok(_) if name.contains('@') => true,
            Ok(address) => {
                let account = address.to_bare();
                is_anonymous(&account) || self.facts_of(&account).await?.account.is_some()
            }
            Err(_) => false,
        };
        // The slash may be a part of an account's name.
        if !is_account
            && name.contains('/')
            && let Ok(first_part) = &address
            && let Ok(whole) = identity::account_of(name, first_part.domain())
            && self.facts_of(&whole).await?.account.is_some()
        {
            return Jid::parse(whole.as_str())
                .map_err(|_| Status::invalid_argument(format!("{name:?} is not an address")));
        }
        match is_account || name.is_empty() {
            true => address,
            false => self.client_named(name).await?.map_or(address, Ok),
        }
    }

    /// The address of an account that the caller sees, with a resource or without. A name is of the caller's domain.
    async fn device_address(&self, text: &str) -> Result<Jid, Status> {
        let own = self.caller().domain.as_deref();
        let known = match own {
            Some(_) => None,
            None => self.address(text).await.ok().filter(|known| known.local().is_some()),
        };
        let (name, resource) = self.split_resource(text);
        let account = match known {
            _ if name == "anonymous" => identity::account_of(ANONYMOUS, &self.served_domain(own.unwrap_or_default())?),
            Some(known) => Ok(known.to_bare()),
            None => identity::account_of(name, &self.served_domain(own.unwrap_or_default())?),
        };
        let account = account.map_err(|error| Status::invalid_argument(format!("{text:?} is no device: {error}")))?;
        self.caller().require(Role::Reader, Some(account.domain()))?;
        self.served_domain(account.domain())?;
        Jid::parse(&format!("{account}{resource}"))
            .map_err(|_| Status::invalid_argument(format!("{text:?} is not an address")))
    }

    /// All that is known of an address, which may be nothing.
    async fn device_at(&self, address: &Jid) -> Result<proto::Device, Status> {
        let account = address.to_bare();
        let (details, (sessions, has_more_sessions), mut subscriptions) = tokio::try_join!(
            self.account_details(&account),
            self.shown_sessions(address),
            self.xmpp_subscriptions(&account)
        )?;
        let is_mqtt = !sessions.is_empty() && sessions.iter().all(|session| session.protocol == "mqtt");
        if !address.is_bare() {
            subscriptions.retain(|it| !is_mqtt && [address.as_str(), account.as_str()].contains(&&*it.address));
        }
        let mut device = proto::Device {
            address: address.to_string(),
            account: details,
            sessions,
            has_more_sessions,
            subscriptions,
            anonymous: is_anonymous(&account),
        };
        self.mark_revoked(&mut device).await;
        Ok(device)
    }

    async fn facts_of(&self, account: &BareJid) -> Result<Findings, Status> {
        let shard = Target::Slot(jid::slot(account.as_str()));
        self.inspect(shard, Inspect::Facts(account.to_string())).await
    }

    async fn account_details(&self, account: &BareJid) -> Result<Option<DeviceAccount>, Status> {
        let found = self.facts_of(account).await?;
        let Some(facts) = found.account else { return Ok(None) };
        let (stored_messages, _) = self.broker().user_messages(account.clone(), false).await?;
        let identity = found.identity.unwrap_or_default();
        let login = found.login.unwrap_or_default();
        let remote = login.remote.as_deref();
        Ok(Some(DeviceAccount {
            name: identity.name_of(account).to_owned(),
            created: facts.created,
            last_login: facts.last_login,
            last_contact: facts.last_login.max(login.left_at),
            last_protocol: login.protocol().name().map(str::to_owned),
            last_address: remote.and_then(|it| Some(it.address()?.to_string())),
            certificate: remote.and_then(|it| it.certificate.as_ref()).map(client_certificate),
            disabled: facts.is_disabled,
            has_password: facts.has_password,
            roles: identity.roles,
            attributes: identity.attributes,
            stored_messages,
            lost: found.lost_by_account,
        }))
    }

    /// Some sessions at an address, the connected ones first, and whether it has more.
    async fn shown_sessions(&self, address: &Jid) -> Result<(Vec<Session>, bool), Status> {
        let (mut pages, mut shown) = (self.session_pages(Some(address.clone())).take(PAGES_MAX), Vec::new());
        let is_connected = |session: &SessionInfo| session.detached_since.is_none();
        while !shown.get(SESSIONS_SHOWN).is_some_and(is_connected)
            && let Some(page) = pages.try_next().await?
        {
            shown.extend(page);
            shown.sort_by_key(|session| !is_connected(session));
            shown.truncate(SESSIONS_SHOWN + 1);
        }
        let has_more = shown.len() > SESSIONS_SHOWN;
        shown.truncate(SESSIONS_SHOWN);
        Ok((self.described(shown, true).await?, has_more))
    }

    async fn xmpp_subscriptions(&self, account: &BareJid) -> Result<Vec<TopicSubscriber>, Status> {
        let ask = |shard: ShardOfMap| self.inspect(shard, Inspect::Subscriptions(account.to_string()));
        let found = self.on_all_shards(|all| try_join_all(all.into_iter().map(ask))).await?;
        let subscriptions = found.into_iter().flat_map(|found| found.subscriptions);
        let subscriptions = subscriptions.map(|subscription| TopicSubscriber {
            address: subscription.client,
            filter: subscription.filter,
            ..TopicSubscriber::default()
        });
        let mut subscriptions: Vec<_> = subscriptions.collect();
        subscriptions.sort_by(|one, other| one.filter.cmp(&other.filter));
        Ok(subscriptions)
    }
}

fn all<T, U: From<T>>(items: Vec<T>) -> Vec<U> {
    items.into_iter().map(U::from).collect()
}

/// A time of protobuf, in which 0 means none.
fn time(micros: u64) -> Option<Time> {
    (micros > 0).then_some(Time(micros))
}
