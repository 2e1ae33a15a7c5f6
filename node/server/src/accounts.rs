//! Account administration. What operators do with accounts, wherever their shards are led: here it is asked of the
//! shard itself, elsewhere of the node that leads it.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use heronry_broker::{
    levels,
    link::{Conn, NodeId, ShardId},
    policy::{Action, PolicyRequest, RuleRow, RulesQuery},
    shard::{Administer, Administered, ImportedAccount, Restore, ShardMap, accounts_beginning},
    tables::SHARD_SLOTS,
};
use heronry_cluster::{
    Group, Leadership, PeerId, blocking,
    member::{Member, WeakMember},
    transport::CallError,
};
use heronry_node_backup::Backups;
use heronry_node_config::Config;
use heronry_node_control::{BrokerError, Cursor, Target, UserFilter, UserPage};
use heronry_node_runtime::{
    links::Router,
    shard::{Control, Inboxes, Statuses},
    wire::administer::{Answer, Ask, Listing, Page, Position, listed_bytes},
};
use heronry_proto::administer::Connection;
use heronry_xmpp::jid;
use tokio::{sync::oneshot, time::Instant};

use super::{
    backup::Exports,
    domains::Directory,
    routing::Routing,
    waiting_reads::{self, WaitingReads},
};

/// How long a shard may take to carry out what an operator wants.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a batch of an import may take: the disk is busy with those before it.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// How long it may take to end all clients of an account, which may be a fleet in all shards.
const FLEET_TIMEOUT: Duration = Duration::from_secs(20);

/// How much longer a node waits for another's answer than that waits for its shard.
const WAY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a request waits for the shards of a split, or for a leader.
const SPLIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause before it is offered to them again.
const SPLIT_PAUSE: Duration = Duration::from_millis(25);

/// Accounts after which a page of a list ends with its slot, whether or not the filter admits them.
const LOOKED_AT_MAX: usize = 8192;

/// Accounts of all shards, for operators and for other nodes.
pub(super) struct Accounts {
    own: NodeId,
    statuses: Arc<Statuses>,
    inboxes: Arc<Inboxes>,
    pub(super) router: Arc<Router>,
    /// Bytes of one page of a shard: fits with its last account into an answer to another node.
    page_bytes: usize,
    limits: heronry_node_config::Limits,
    /// Absent while the node starts: nobody asks then.
    member: OnceLock<WeakMember>,
    pub(super) exports: Exports,
    pub(super) backups: Arc<Backups>,
    waiting_reads: WaitingReads,
    /// The configured domains.
    pub(super) domains: Vec<String>,
    pub(super) directory: Directory,
    /// Bytes of rows that are committed together.
    pub(super) batch_bytes: usize,
}

impl Accounts {
    pub(super) fn new(config: &Config, routing: &Routing, directory: Directory, backups: Backups) -> Self {
        Self {
            own: routing.router.own().node,
            statuses: Arc::clone(&routing.statuses),
            inboxes: Arc::clone(&routing.inboxes),
            router: Arc::clone(&routing.router),
            // A node below feature level 10 takes 8 MiB.
            page_bytes: config.limits.link.call_bytes_max.min(8 << 20) / 2,
            limits: config.limits.clone(),
            member: OnceLock::new(),
            exports: Exports::new(config),
            backups: Arc::new(backups),
            waiting_reads: WaitingReads::new(config),
            domains: config.domains.clone(),
            directory,
            batch_bytes: config.limits.import_batch_bytes,
        }
    }

    /// From now on groups are known, and other nodes may be asked.
    pub(super) fn belong_to(&self, member: WeakMember) {
        self.backups.belong_to(&member);
        let _ = self.member.set(member);
    }

    /// Has a shard do what an operator wants.
    pub(super) async fn administer(
        &self,
        target: impl Into<Target>,
        request: Administer,
    ) -> Result<Administered, BrokerError> {
        let target = target.into();
        self.admit(target.shard(&self.map())?, &request)?;
        // A split must not wait for itself.
        let waits = !matches!(request, Administer::Split(_));
        let offer = |shard, map| self.offer(shard, map, request.clone());
        let (map, answer) = self.routed(target, waits, offer).await?;
        let shard = target.shard(&map)?;
        match answer {
            Answer::Administered(Administered::Unavailable) => Err(unavailable(shard, "cannot do it at present")),
            Answer::Administered(Administered::Standby(it))
                if !matches!(request, Administer::Restore(Restore::Standby(_))) =>
            {
                Err(super::restore::dormant(it.state()))
            }
            Answer::Administered(administered) => Ok(administered),
            answer => Err(refused(shard, answer)),
        }
    }

    /// Which shard has each slot, as far as this node has heard.
    pub(super) fn map(&self) -> ShardMap {
        self.router.registry().map()
    }

    /// Offers a request to its shard under the present map. If it `waits`, and a split or an election keeps the shard
    /// from taking it, it is routed and offered again for a while. Returns the last answer with its map.
    async fn routed<F>(
        &self,
        target: Target,
        waits: bool,
        offer: impl Fn(ShardId, ShardMap) -> F,
    ) -> Result<(ShardMap, Answer), BrokerError>
    where
        F: Future<Output = Result<Answer, BrokerError>>,
    {
        let (until, mut meets_split) = (Instant::now() + SPLIT_TIMEOUT, false);
        loop {
            meets_split |= self.is_splitting();
            let map = self.map();
            let answer = offer(target.shard(&map)?, map.clone()).await?;
            meets_split |= self.map().shards() != map.shards();
            let is_untouched = matches!(
                answer,
                Answer::NotLed { .. } | Answer::Administered(Administered::Unavailable)
            );
            let shard = heronry_cluster::ShardId(target.shard(&map)?.0);
            let is_electing = matches!(answer, Answer::NotLed { .. }) && self.member()?.has_majority(shard);
            if !(waits && is_untouched && (meets_split || is_electing) && Instant::now() < until) {
                return Ok((map, answer));
            }
            tokio::time::sleep(SPLIT_PAUSE).await;
        }
    }

    fn is_splitting(&self) -> bool {
        let Ok(member) = self.member() else { return false };
        let map = member.map();
        map.borrow().as_ref().is_some_and(|map| map.split().is_some())
    }

    /// Refuses a request that is too large, or that the cluster's feature level lacks.
    fn admit(&self, shard: ShardId, request: &Administer) -> Result<(), BrokerError> {
        if let Administer::Send(stanza) | Administer::Pubsub(stanza) = request
            && let bound = self.limits.stanza_bound(self.router.feature_level())
            && stanza.size() > bound.bytes
        {
            return Err(BrokerError::Refused(bound.to_string()));
        }
        if matches!(request, Administer::Retain(_)) && self.router.feature_level() < levels::IMPORTED_VALUES {
            return Err(BrokerError::Refused(format!(
                "imported values need feature level {}: see `heronry cluster upgrade`",
                levels::IMPORTED_VALUES
            )));
        }
        // The level is 0 until it is known.
        if matches!(request, Administer::Policy(_)) && self.router.feature_level() < levels::POLICIES {
            return Err(match self.router.feature_level() {
                0 => unavailable(shard, "is not known to this node yet"),
                level => BrokerError::Refused(format!(
                    "a policy needs feature level {}, and the cluster has {level}: see `heronry cluster upgrade`",
                    levels::POLICIES
                )),
            });
        }
        if matches!(request, Administer::Policy(request) if request.policy.iter().any(|row| row.catalogue.is_some()))
            && self.router.feature_level() < levels::LABELS
        {
            return Err(BrokerError::Refused(format!(
                "security labels need feature level {}: see `heronry cluster upgrade`",
                levels::LABELS
            )));
        }
        if matches!(request, Administer::Policy(request) if request.policy.iter().any(|row| row.payloads.is_some()))
            && self.router.feature_level() < levels::PAYLOAD_FORMATS
        {
            return Err(BrokerError::Refused(format!(
                "formats and schemas need feature level {}: see `heronry cluster upgrade`",
                levels::PAYLOAD_FORMATS
            )));
        }
        let has_rules = |request: &PolicyRequest| request.policy.as_ref().is_some_and(|row| !row.rules.is_empty());
        if (matches!(request, Administer::Policy(request) if has_rules(request))
            || matches!(request, Administer::Rules(_)))
            && self.router.feature_level() < levels::RULES
        {
            return Err(BrokerError::Refused(format!(
                "access rules need feature level {}: see `heronry cluster upgrade`",
                levels::RULES
            )));
        }
        if needs_identities(request) && self.router.feature_level() < levels::IDENTITIES {
            return Err(match self.router.feature_level() {
                0 => unavailable(shard, "is not known to this node yet"),
                level => BrokerError::Refused(format!(
                    "roles, attributes, hashes, escaped names and accounts without a password need feature level {}, \
                     and the cluster has {level}: see `heronry cluster upgrade`",
                    levels::IDENTITIES
                )),
            });
        }
        if matches!(request, Administer::Import { accounts, .. } if accounts.iter().any(|it| it.is_disabled)) {
            self.require_level(levels::DISABLED_IMPORTS, "an import with disabled accounts", shard)?;
        }
        if matches!(request, Administer::Rules(rules) if rules.query == Some(RulesQuery::ShareOwners(()))) {
            self.require_level(levels::EVERY_THING, "a rule with `thing:`", shard)?;
        }
        if matches!(request, Administer::Policy(request) if request.policy.iter().any(|row| !row.standing.is_empty())) {
            self.require_level(levels::STANDING, "a rule with `things`", shard)?;
        }
        if names_requests(request) {
            self.require_level(levels::REQUEST_RULES, "the action `request`", shard)?;
        }
        if matches!(request, Administer::Access(_)) {
            self.require_level(levels::ADMIN_ACCESS, "a key or a stored audit entry", shard)?;
        }
        if matches!(request, Administer::Access(access) if access.is_about_certificates()) {
            self.require_level(levels::CONDITIONS, "a revoked certificate", shard)?;
        }
        if matches!(request, Administer::Domain(_)) {
            self.require_level(levels::TENANTS, "a domain", shard)?;
        }
        if let Administer::Streams(request) = request {
            self.require_level(levels::STREAMS, "a stream", shard)?;
            self.require_level(request.level(), "that", shard)?;
        }
        if let Administer::Inspect(question) = request
            && question.level() > levels::INSPECTION
        {
            self.require_level(question.level(), "that", shard)?;
        }
        Ok(())
    }

    /// Gives a request to the leader of a shard, once.
    async fn offer(&self, shard: ShardId, map: ShardMap, request: Administer) -> Result<Answer, BrokerError> {
        let timeout = timeout_of(&request);
        match self.led_elsewhere(shard) {
            Some(_) if matches!(request, Administer::Inspect(_)) && !self.are_others_inspected() => {
                Err(BrokerError::Refused(format!(
                    "that needs feature level {}: see `heronry cluster upgrade`",
                    levels::INSPECTION
                )))
            }
            Some(node) => {
                let (request, _place) = self.waiting_reads.admit(request).await;
                let ask = Ask::Administer(shard, request).routed_by(map.after_split());
                self.ask(node, shard, ask, timeout + WAY_TIMEOUT).await
            }
            None => Ok(self.carry_out(shard, map.shards(), request, timeout).await),
        }
    }

    /// What the edge of a node knows of one of its connections; `None` when that is gone, or the node does not answer.
    pub(super) async fn connection(&self, node: NodeId, conn: Conn) -> Option<Connection> {
        if node == self.own {
            let described = self.router.registry().describe(conn)?;
            return tokio::time::timeout(WAY_TIMEOUT, described).await.ok()?.ok();
        }
        let member = self.member().ok().filter(|_| self.are_others_inspected())?;
        let ask = Ask::Connection(conn).encode();
        let answer = member.ask(heronry_cluster::NodeId(node.0), ask, WAY_TIMEOUT).await;
        match Answer::decode(answer.ok()?) {
            Ok(Answer::Connection(connection)) => Some(connection),
            _ => None,
        }
    }

    /// Whether the cluster's feature level is known to be lower.
    pub(super) fn is_below(&self, level: u32) -> bool {
        (1..level).contains(&self.router.feature_level())
    }

    /// Refuses `what` below a feature level.
    pub(super) fn require_level(&self, needed: u32, what: &str, shard: ShardId) -> Result<(), BrokerError> {
        match self.router.feature_level() {
            // The level is 0 until it is known.
            0 => Err(unavailable(shard, "is not known to this node yet")),
            level if level < needed => Err(BrokerError::Refused(format!(
                "{what} needs feature level {needed}, and the cluster has {level}: see `heronry cluster upgrade`"
            ))),
            _ => Ok(()),
        }
    }

    fn are_others_inspected(&self) -> bool {
        self.router.feature_level() >= levels::INSPECTION
    }

    /// Whether an account may have MQTT sessions in all shards.
    pub(super) async fn is_fleet(&self, account: &jid::BareJid) -> Result<bool, BrokerError> {
        if self.router.feature_level() < levels::FLEETS {
            return Ok(false);
        }
        let question = Administer::Inspect(heronry_broker::shard::Inspect::Account(account.to_string()));
        let answer = self.administer(home_of(account), question).await?;
        Ok(matches!(answer, Administered::Findings(found) if found.is_fleet))
    }

    /// One page of accounts, slot by slot; of each shard as its leader has them.
    pub(super) async fn list(
        &self,
        filter: UserFilter,
        after: Option<Cursor>,
        count: usize,
    ) -> Result<UserPage, BrokerError> {
        let mut from = after.as_ref().and_then(position).unwrap_or_default();
        let (mut accounts, mut looked_at) = (Vec::new(), 0);
        loop {
            let page = Page {
                from: from.clone(),
                filter: filter.clone(),
                count: count - accounts.len(),
                looked_at_max: LOOKED_AT_MAX - looked_at,
            };
            let (listing, map) = self.page(page).await?;
            let broke_off = listing.next.is_some();
            accounts.extend(listing.accounts);
            looked_at += listing.looked_at;
            let Some(next) = listing.next.or_else(|| next_shard(&map, from.slot)) else {
                return Ok(UserPage { accounts, next: None });
            };
            if broke_off || accounts.len() >= count || looked_at >= LOOKED_AT_MAX {
                let next = Some(cursor(&next));
                return Ok(UserPage { accounts, next });
            }
            from = next;
        }
    }

    /// A part of the accounts of one shard, from whoever leads it, and the map by which it ends.
    async fn page(&self, page: Page) -> Result<(Listing, ShardMap), BrokerError> {
        let (count, slot) = (page.count, page.from.slot);
        let offer = |shard, map: ShardMap| {
            let page = page.clone();
            async move {
                let Some(node) = self.led_elsewhere(shard) else {
                    return Ok(self.page_here(page, map.shards()).await);
                };
                let ask = Ask::Page(page).routed_by(map.after_split());
                self.ask(node, shard, ask, ANSWER_TIMEOUT + WAY_TIMEOUT).await
            }
        };
        let (map, answer) = self.routed(Target::Slot(slot), true, offer).await?;
        let shard = map.shard_of(slot);
        // Whatever another node says, a list comes to its end.
        let goes_on = |listing: &Listing| {
            let next = listing.next.as_ref();
            next.is_none_or(|next| next.slot >= slot && map.shard_of(next.slot) == shard)
        };
        match answer {
            Answer::Listing(listing) if listing.accounts.len() <= count && goes_on(&listing) => Ok((listing, map)),
            answer => Err(refused(shard, answer)),
        }
    }

    /// Another node asks. An error is a sentence for it.
    pub(super) async fn answer(&self, from: PeerId, request: Bytes) -> Result<Bytes, String> {
        self.backups.marks.pass_stamp(&request);
        let (ask, shards) = Ask::decode(request).map_err(|error| {
            tracing::warn!(node = %from.node, %error, "what a node asks makes no sense");
            error.to_string()
        })?;
        let shards = shards.max(self.map().founded());
        let answer = match ask {
            Ask::Administer(shard, request) if self.led_elsewhere(shard).is_none() => {
                let timeout = timeout_of(&request);
                self.carry_out(shard, shards, request, timeout).await
            }
            Ask::Administer(..) => Answer::NotLed { elsewhere: true },
            Ask::Connection(conn) => self
                .connection(self.own, conn)
                .await
                .map_or(Answer::Silent, Answer::Connection),
            Ask::Domains => match self.read_domains().await {
                Ok(()) => Answer::Administered(Administered::Done),
                Err(error) => Answer::Failed(error.to_string()),
            },
            Ask::Figures(domain) => Answer::Figures(self.own_figures(&domain).await),
            Ask::Incidents(query) => Answer::Incidents(self.incidents_here(&query)),
            Ask::Page(page) => self.page_here(page, shards).await,
            Ask::Backup(shard, ticket) => self.send_backup(from, shard, shards, ticket).await,
            Ask::Backups(question) => return Ok(Answer::Backups(self.backups.answer(question).await).encode()),
        };
        Ok(self.backups.marks.stamp(answer.encode()))
    }

    /// The other node that leads a shard, as far as is known.
    pub(super) fn led_elsewhere(&self, shard: ShardId) -> Option<NodeId> {
        self.router.leader(shard).filter(|node| *node != self.own)
    }

    pub(super) async fn ask(
        &self,
        node: NodeId,
        shard: ShardId,
        ask: Bytes,
        timeout: Duration,
    ) -> Result<Answer, BrokerError> {
        let member = self.member()?;
        let to = heronry_cluster::NodeId(node.0);
        let answer = member.try_ask(to, self.backups.marks.stamp(ask), timeout).await;
        // A node that has ended counts as the leader until the next one has said that it leads.
        if answer == Err(CallError::NotConnected) {
            return Ok(Answer::NotLed { elsewhere: false });
        }
        // It may have been done.
        let answer = answer.map_err(|error| {
            BrokerError::Unavailable(format!(
                "shard {} is led by node {to}, and asking it failed: {error}",
                shard.0
            ))
        })?;
        self.backups.marks.pass_stamp(&answer);
        Answer::decode(answer)
            .map_err(|error| BrokerError::Failed(format!("the answer of node {to} makes no sense: {error}")))
    }

    pub(super) fn member(&self) -> Result<Member, BrokerError> {
        let member = self.member.get().and_then(WeakMember::upgrade);
        member.ok_or_else(|| BrokerError::Unavailable("this node is starting or stopping".to_owned()))
    }

    /// Has a shard of this node do it, if its map has so many shards. The steps of a split are for any map.
    async fn carry_out(&self, shard: ShardId, shards: u16, request: Administer, timeout: Duration) -> Answer {
        let Some(inbox) = self.inboxes.of(shard) else {
            return Answer::NotLed { elsewhere: false };
        };
        if self.group(shard).is_none() {
            return self.not_led(shard);
        }
        // A new leader refuses everything while it waits for the edges.
        let is_new = self.statuses.term(shard).is_none();
        let (answer, answered) = oneshot::channel();
        inbox.control(Control::Administer {
            shards: (!matches!(request, Administer::Split(_))).then_some(shards),
            request: Box::new(request),
            answer,
        });
        match tokio::time::timeout(timeout, answered).await {
            Ok(Ok(Administered::Unavailable)) if is_new || self.led_here(shard).is_none() => self.not_led(shard),
            Ok(Ok(administered)) => Answer::Administered(administered),
            Ok(Err(_)) | Err(_) => Answer::Silent,
        }
    }

    /// A page of a shard that this node leads, under a map of so many shards.
    async fn page_here(&self, page: Page, shards: u16) -> Answer {
        let (map, bytes) = (self.map(), self.page_bytes);
        let shard = map.shard_of(page.from.slot);
        let Some(group) = self.led_under(shard, shards) else {
            return self.not_led(shard);
        };
        // It reads from the disk.
        let read = blocking(move || read(&group, &map, shard, &page, bytes)).await;
        match read {
            _ if self.map().shards() != shards => self.not_led(shard),
            Ok(Ok(listing)) => Answer::Listing(listing),
            Ok(Err(sentence)) => Answer::Failed(sentence),
            Err(error) => Answer::Failed(format!("accounts cannot be listed: {error}")),
        }
    }

    pub(super) fn not_led(&self, shard: ShardId) -> Answer {
        let elsewhere = self.led_elsewhere(shard).is_some();
        Answer::NotLed { elsewhere }
    }

    fn group(&self, shard: ShardId) -> Option<Group> {
        let member = self.member.get().and_then(WeakMember::upgrade)?;
        member.groups().group(heronry_cluster::ShardId(shard.0))
    }

    /// The group of a shard, if this node leads it: then its rows are those of the shard.
    pub(super) fn led_here(&self, shard: ShardId) -> Option<Group> {
        let group = self.group(shard)?;
        let leads = match *group.leadership().borrow() {
            Leadership::Leader { term } => group.has_lease(term),
            Leadership::Follower { .. } | Leadership::Closed => false,
        };
        leads.then_some(group)
    }

    /// As [`Self::led_here`], if both the shard and the node have a map of so many shards. The node's map grows before
    /// a shard is cut here, so rows that have been read are whole if it is still the same afterwards.
    pub(super) fn led_under(&self, shard: ShardId, shards: u16) -> Option<Group> {
        let group = self.led_here(shard).filter(|_| self.map().shards() == shards)?;
        let Leadership::Leader { term } = *group.leadership().borrow() else {
            return None;
        };
        self.statuses.has_begun(shard, term.0, shards).then_some(group)
    }
}

/// The shard that holds an account.
pub(super) fn home_of(account: &jid::BareJid) -> Target {
    Target::Slot(jid::slot(account.as_str()))
}

/// The first slot after this one that is another shard's.
fn next_shard(map: &ShardMap, slot: u16) -> Option<Position> {
    let slot = map.slots_of(map.shard_of(slot)).end;
    (slot < SHARD_SLOTS).then_some(Position { slot, after: None })
}

/// Whether a policy, a dry run or a question has the action `request`, which older programs would take for another.
fn names_requests(request: &Administer) -> bool {
    match request {
        Administer::Policy(request) => request.policy.iter().any(|row| !row.requests.is_empty()),
        Administer::Rules(request) => match &request.query {
            Some(RulesQuery::Explain(question)) => question.action() == Action::Request,
            Some(RulesQuery::Trial(trial)) => trial.rules.iter().any(RuleRow::is_about_requests),
            _ => false,
        },
        _ => false,
    }
}

fn needs_identities(request: &Administer) -> bool {
    match request {
        Administer::Import { accounts, .. } => accounts.iter().any(ImportedAccount::needs_identities),
        request => matches!(request, Administer::Identify(..)),
    }
}

fn timeout_of(request: &Administer) -> Duration {
    match request {
        Administer::Streams(request) => ANSWER_TIMEOUT + waiting_reads::wait_of(request),
        Administer::Import { .. } | Administer::TryImport { .. } | Administer::Restore(_) => IMPORT_TIMEOUT,
        Administer::SetKeys(_) | Administer::Identify(..) | Administer::Delete(_) | Administer::Disable(_) => {
            FLEET_TIMEOUT
        }
        Administer::Add(_)
        | Administer::Split(_)
        | Administer::Keys(_)
        | Administer::Access(_)
        | Administer::Enable(_)
        | Administer::IsActive { .. }
        | Administer::Tokens(_)
        | Administer::Federation
        | Administer::Sessions { .. }
        | Administer::EndSession { .. }
        | Administer::Disconnect { .. }
        | Administer::Messages { .. }
        | Administer::Send(_)
        | Administer::Pubsub(_)
        | Administer::Retain(_)
        | Administer::Inspect(_)
        | Administer::Policy(_)
        | Administer::Domain(_)
        | Administer::Rules(_)
        | Administer::Trace { .. }
        | Administer::Revoke { .. } => ANSWER_TIMEOUT,
    }
}

pub(super) fn unavailable(shard: ShardId, why: &str) -> BrokerError {
    BrokerError::Unavailable(format!("shard {} {why}", shard.0))
}

/// Why there is no answer that fits.
pub(super) fn refused(shard: ShardId, answer: Answer) -> BrokerError {
    match answer {
        Answer::NotLed { elsewhere: true } => unavailable(shard, "is led by another node at present"),
        Answer::NotLed { elsewhere: false } => unavailable(shard, "has no leader that is ready"),
        Answer::Silent => unavailable(shard, "does not answer"),
        Answer::Failed(sentence) => BrokerError::Failed(sentence),
        Answer::Administered(_)
        | Answer::Listing(_)
        | Answer::Connection(_)
        | Answer::Figures(_)
        | Answer::Incidents(_)
        | Answer::Backups(_)
        | Answer::Coming => BrokerError::Failed(format!(
            "the leader of shard {} has not answered what it was asked",
            shard.0
        )),
    }
}

/// A part of the accounts of a shard, from its rows.
fn read(group: &Group, map: &ShardMap, shard: ShardId, page: &Page, bytes_max: usize) -> Result<Listing, String> {
    let rows = group.rows();
    let mut listing = Listing::default();
    let mut after = page.from.after.clone();
    let mut bytes = 0;
    let looked_at_max = page.looked_at_max.min(LOOKED_AT_MAX);
    for slot in page.from.slot..SHARD_SLOTS {
        if map.shard_of(slot) != shard {
            break;
        }
        // The search breaks off between slots, so that the cursor names no account which the filter hides.
        if slot > page.from.slot && listing.looked_at >= looked_at_max {
            listing.next = Some(Position { slot, after: None });
            break;
        }
        loop {
            let wanted = (page.count - listing.accounts.len()).min(LOOKED_AT_MAX);
            let found = accounts_beginning(&rows, slot, &page.filter.prefix, after.as_ref(), wanted);
            let found = found.map_err(|error| error.to_string())?;
            let is_last = found.len() < wanted;
            for account in found {
                listing.looked_at += 1;
                after = Some(account.jid.clone());
                if page.filter.admits(&account.jid) {
                    bytes += listed_bytes(&account);
                    listing.accounts.push(account);
                }
                if bytes >= bytes_max {
                    break;
                }
            }
            let is_full = listing.accounts.len() >= page.count || bytes >= bytes_max;
            if after.is_some() && is_full {
                listing.next = Some(Position { slot, after });
                return Ok(listing);
            }
            if is_last {
                break;
            }
        }
        after = None;
    }
    Ok(listing)
}

/// The beginning of an account's slot.
pub(super) fn cursor_before(account: &jid::BareJid) -> Cursor {
    let slot = jid::slot(account.as_str());
    cursor(&Position { slot, after: None })
}

/// A place in the list, for whoever asks for the next page: the slot, and the address.
fn cursor(position: &Position) -> Cursor {
    let after = position.after.as_ref().map_or("", |jid| jid.as_str());
    Cursor([&position.slot.to_be_bytes(), after.as_bytes()].concat().into())
}

fn position(cursor: &Cursor) -> Option<Position> {
    let (slot, after) = cursor.0.split_first_chunk()?;
    let after = match after {
        [] => None,
        after => Some(jid::BareJid::parse(std::str::from_utf8(after).ok()?).ok()?),
    };
    let slot = u16::from_be_bytes(*slot);
    Some(Position { slot, after })
}
