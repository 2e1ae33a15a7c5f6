//! Bans of networks in the Admin service.

use futures::stream;
use heronry_cluster::bans::{Network, NoNetwork, Until};
use heronry_node_control::BanChange;
use heronry_proto::admin::{BanChangeManyReply, BanChangeManyRequest, BannedNetwork};
use tonic::Status;

use super::service::{AdminService, Replies};

/// Networks that one request bans, at most.
pub const BANS_AT_ONCE_MAX: usize = 8192;

impl AdminService {
    /// Bans networks for a time or for good, or ends their bans.
    pub(super) async fn change_bans(&self, request: BanChangeManyRequest) -> Result<BanChangeManyReply, Status> {
        if request.networks.len() > BANS_AT_ONCE_MAX {
            return Err(Status::invalid_argument(format!(
                "a request has {BANS_AT_ONCE_MAX} networks at most"
            )));
        }
        let now = heronry_node_clock::unix_time();
        let ends = match request.seconds {
            0 => Until::EVER,
            seconds => Until(now.as_secs().saturating_add(seconds)),
        };
        let change = |ban: BannedNetwork| {
            let until = if ban.until > 0 { Until(ban.until) } else { ends };
            let banned = request.banned.then_some(until);
            network(&ban.network).map(|network| BanChange { network, banned })
        };
        let changes = request.networks.into_iter().map(change).collect::<Result<_, _>>()?;
        self.ban(changes).await?;
        Ok(BanChangeManyReply {})
    }

    /// Bans networks, or ends that, and notes it.
    pub(super) async fn ban(&self, changes: Vec<BanChange>) -> Result<(), Status> {
        let Some(first) = changes.first() else {
            return Ok(());
        };
        let act = first.banned.map_or("unban-address", |_| "ban-address");
        let subject = match changes.len() {
            1 => first.network.to_string(),
            count => format!("{} and {} more", first.network, count - 1),
        };
        self.audit(act, &subject);
        Ok(self.broker().ban(changes).await?)
    }

    /// The networks that are banned; a page is asked for when the one before has been sent.
    pub(super) fn ban_pages(&self) -> Replies<Vec<BanChange>> {
        let admin = self.clone();
        Box::pin(stream::try_unfold(Some(None), move |after| {
            let admin = admin.clone();
            async move {
                let Some(after) = after else { return Ok(None) };
                let (bans, more) = admin.broker().banned(after).await?;
                let next = bans.last().filter(|_| more).map(|ban| Some(ban.network));
                Ok(Some((bans, next)))
            }
        }))
    }
}

pub(super) fn network(text: &str) -> Result<Network, Status> {
    let network = text.parse();
    network.map_err(|error: NoNetwork| Status::invalid_argument(error.to_string()))
}
