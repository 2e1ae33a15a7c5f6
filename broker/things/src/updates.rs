//! Software updates: administrators announce packages, and subscribers hear of them at a limited rate, so that they do
//! not all download at once.

use bytes::Bytes;

use super::evaluation::{Evaluation, Reply};
use super::index::{IndexTerm, after};
use super::route::Request;
use super::row::{Row, stored_generation};
use super::{Limits, Result};
use heronry_broker_engine::rollouts::Package;
use heronry_broker_engine::rows::{Quota, at_most};
use heronry_broker_engine::rows::{decode, unreadable};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::iot::{self, Generation, Interface};
use heronry_xmpp::xml::Element;

/// Subscribers that a rollout looks at in one turn.
const SLICE: usize = 256;

/// Bytes of the name, URL and signature of a package together, so that all packages fit into one result.
const DESCRIPTION_BYTES_MAX: usize = 1536;

/// A package, by its file name. The file itself is at its URL.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct PackageRow {
    #[prost(string, tag = "1")]
    file_name: String,
    #[prost(string, tag = "2")]
    url: String,
    /// Checked by devices, not here.
    #[prost(string, tag = "3")]
    signature: String,
    #[prost(uint64, tag = "4")]
    bytes: u64,
    /// When its first version was published.
    #[prost(uint64, tag = "5")]
    created: u64,
    #[prost(uint64, tag = "6")]
    published: u64,
    /// When the version before was published.
    #[prost(uint64, optional, tag = "7")]
    supersedes: Option<u64>,
    /// The row stays until all subscribers have heard of that.
    #[prost(bool, tag = "8")]
    deleted: bool,
    /// When its rollout goes on.
    #[prost(uint64, optional, tag = "9")]
    deadline: Option<u64>,
    /// The key of the subscriber with which it goes on.
    #[prost(bytes = "bytes", tag = "10")]
    cursor: Bytes,
}

/// The subscriptions of an account, by its bare JID.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SubscriberRow {
    #[prost(string, tag = "1")]
    account: String,
    /// File names, or `*` for all.
    #[prost(string, repeated, tag = "2")]
    packages: Vec<String>,
    #[prost(uint32, tag = "3")]
    generation: u32,
}

impl Row for SubscriberRow {
    const TABLE: Table = Table::SoftwareSubscriber;

    fn terms(&self, _: &BareJid) -> Vec<IndexTerm> {
        vec![IndexTerm::mention(&self.account)]
    }
}

impl Row for PackageRow {
    const TABLE: Table = Table::SoftwarePackage;

    fn terms(&self, _: &BareJid) -> Vec<IndexTerm> {
        Vec::from_iter(self.deadline.map(IndexTerm::deadline))
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Some(Quota::new("packages", "", limits.packages_max))
    }

    /// Notifies the next subscribers, and pauses as long as the rate demands.
    fn expire(mut self, cx: &mut Evaluation<'_>, key: &Key) -> Result<()> {
        let rate = cx.limits.package_notifications_per_second.max(1);
        let subscribers = cx.scan(&cx.key::<SubscriberRow>(""), &self.cursor, rate.min(SLICE))?;
        let (has_more, mut notified) = (subscribers.len() == rate.min(SLICE), 0);
        for (place, row) in subscribers {
            let subscriber: SubscriberRow = decode(row)?;
            let is_this = |name: &String| name == "*" || *name == self.file_name;
            if subscriber.packages.iter().any(is_this) {
                let account = BareJid::parse(&subscriber.account).map_err(unreadable)?;
                cx.tell(account, &self.to_element(stored_generation(subscriber.generation)));
                notified += 1;
            }
            self.cursor = after(&place);
        }
        self.deadline = has_more.then(|| cx.now + notified * 1_000_000 / rate as u64);
        match self.deleted && !has_more {
            true => cx.delete::<Self>(key),
            false => cx.put(key, &self),
        }
    }
}

impl PackageRow {
    fn to_element(&self, generation: Generation) -> Element {
        let name = if self.deleted { "packageDeleted" } else { "packageInfo" };
        let mut element = generation
            .element(Interface::Updates, name)
            .with_attr("fileName", &self.file_name)
            .with_attr("signature", &self.signature)
            .with_attr("url", &self.url)
            .with_attr("bytes", self.bytes.to_string())
            .with_attr("created", date_time(self.created))
            .with_attr("published", date_time(self.published));
        if let Some(before) = self.supersedes {
            element.set_attr("supersedes", date_time(before));
        }
        element
    }

    /// The package that an operator describes for a rollout.
    pub(super) fn described(package: &Package) -> Result<Self> {
        let row = Self {
            file_name: package.file_name.clone(),
            url: package.url.clone(),
            signature: package.signature.clone(),
            bytes: package.bytes,
            ..Self::default()
        };
        row.check().map(|()| row)
    }

    /// The document of a rollout for that package; without a URL, for the announced one of its name.
    pub(super) fn job_document(cx: &Evaluation<'_>, package: &Package) -> Result<String> {
        let name = &package.file_name;
        let row = match package.url.is_empty() {
            true => Self::named(cx, name)?,
            false => Some(Self::described(package)?),
        };
        let row = row.ok_or_else(|| iot::malformed(format!("no package {name:?} is announced: give its URL")))?;
        let package = serde_json::json!({
            "fileName": row.file_name, "url": row.url, "signature": row.signature, "bytes": row.bytes,
        });
        Ok(serde_json::json!({ "package": package }).to_string())
    }

    fn check(&self) -> Result<()> {
        if matches!(&*self.file_name, "" | "*") {
            return Err(iot::malformed("fileName is not the name of a file"));
        }
        let bytes = self.file_name.len() + self.url.len() + self.signature.len();
        at_most(DESCRIPTION_BYTES_MAX, "bytes in name, URL and signature", bytes)
    }

    fn named(cx: &Evaluation<'_>, file_name: &str) -> Result<Option<Self>> {
        Ok(cx
            .get::<Self>(&cx.key::<Self>(file_name))?
            .filter(|package| !package.deleted))
    }
}

/// An administrator's `<publishPackage/>` or `<deletePackage/>`: a rollout begins with the first subscriber.
pub(super) fn administer(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    if !cx.engine.config().administers(&request.from, cx.home.domain()) {
        return Err(StanzaError::forbidden().with_text("only for accounts in [auth] admins"));
    }
    let attribute = |name| iot::required(&request.payload, name).map(str::to_owned);
    let file_name = attribute("fileName")?;
    let before = PackageRow::named(cx, &file_name)?;
    let mut package = match request.payload.name() {
        "deletePackage" => PackageRow {
            deleted: true,
            ..before.ok_or_else(StanzaError::item_not_found)?
        },
        _ => PackageRow {
            file_name,
            url: attribute("url")?,
            signature: attribute("signature")?,
            bytes: iot::integer(&request.payload, "bytes")?.ok_or_else(|| iot::missing(&request.payload, "bytes"))?,
            created: before.as_ref().map_or(cx.now, |before| before.created),
            published: cx.now,
            supersedes: before.map(|before| before.published),
            ..PackageRow::default()
        },
    };
    package.check()?;
    (package.deadline, package.cursor) = (Some(cx.now), Bytes::new());
    cx.store(&package.file_name, &package)?;
    Ok(Reply::Done)
}

/// `<getPackageInfo/>` and `<getPackages/>`.
pub(super) fn packages(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    if request.payload.name() == "getPackageInfo" {
        let package = PackageRow::named(cx, iot::required(&request.payload, "fileName")?)?;
        let package = package.ok_or_else(StanzaError::item_not_found)?;
        return Ok(Reply::With(package.to_element(request.generation)));
    }
    let packages = cx.all::<PackageRow>("", cx.limits.packages_max)?;
    let listed = packages.iter().filter(|(_, package)| !package.deleted);
    let listed = listed.map(|(_, package)| package.to_element(request.generation));
    Ok(Reply::With(request.element("packages").with_children(listed)))
}

/// `<subscribe/>`, `<unsubscribe/>` and `<getSubscriptions/>`. Unsubscribing from `*` ends all.
pub(super) fn subscriptions(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let key = cx.key::<SubscriberRow>(request.sender.as_str());
    let mut packages = cx.get::<SubscriberRow>(&key)?.unwrap_or_default().packages;
    if request.payload.name() == "getSubscriptions" {
        let names = packages
            .into_iter()
            .map(|name| request.element("subscription").with_text(name));
        return Ok(Reply::With(request.element("subscriptions").with_children(names)));
    }
    let file_name = iot::required(&request.payload, "fileName")?;
    match request.payload.name() {
        "unsubscribe" => packages.retain(|name| name != file_name && file_name != "*"),
        _ if packages.iter().any(|name| name == file_name) => {}
        _ if packages.len() < cx.limits.packages_max => packages.push(file_name.to_owned()),
        _ => return Err(StanzaError::resource_constraint().with_text("too many subscriptions; subscribe to *")),
    }
    if packages.is_empty() {
        return cx.delete::<SubscriberRow>(&key).map(|()| Reply::Done);
    }
    let subscriber = SubscriberRow {
        account: request.sender.as_str().to_owned(),
        packages,
        generation: request.generation as u32,
    };
    cx.put(&key, &subscriber).map(|()| Reply::Done)
}
