//! Bans in a backup: a text with a network a line and, if its ban ends by itself, a blank and when that is, in seconds
//! since the Unix epoch.

use std::{fs, io, path::Path};

use heronry_proto::admin::{BanChangeManyRequest, BanListRequest, BannedNetwork, admin_client::AdminClient};
use tonic::{Code, Status};

use super::{BackupError, Transport, file::ShardFile, manifest::Bans, unwritable};
use crate::BANS_AT_ONCE_MAX;

/// The name of the file.
pub(super) const BANS: &str = "bans.txt";

/// Writes the cluster's bans; `None`: there are none, and no file.
pub(super) async fn back_up(
    admin: &mut AdminClient<impl Transport>,
    directory: &Path,
) -> Result<Option<Bans>, BackupError> {
    let (mut text, mut networks) = (String::new(), 0);
    each(admin, |BannedNetwork { network, until }| {
        networks += 1;
        text.push_str(&network);
        if until > 0 {
            text.push_str(&format!(" {until}"));
        }
        text.push('\n');
    })
    .await?;
    let path = directory.join(BANS);
    let write = || -> io::Result<_> {
        let mut file = ShardFile::create(&path)?;
        file.write(text.as_bytes())?;
        let sum = file.finish()?;
        Ok(Bans {
            file: BANS.to_owned(),
            bytes: sum.bytes,
            sha256: sum.sha256,
            networks,
        })
    };
    let written = (networks > 0).then(write).transpose();
    written.map_err(|error| unwritable(&path, &error))
}

/// Reads what [`back_up`] wrote.
///
/// # Errors
/// A sentence.
pub(crate) fn read(directory: &Path, bans: &Bans) -> Result<Vec<BannedNetwork>, String> {
    let path = directory.join(BANS);
    let text = fs::read_to_string(&path).map_err(|error| format!("{} cannot be read: {error}", path.display()))?;
    let ban = |line: &str| {
        let (network, until) = line.split_once(' ').unwrap_or((line, "0"));
        Some(BannedNetwork {
            network: network.to_owned(),
            until: until.parse().ok()?,
        })
    };
    let read: Option<Vec<_>> = text.lines().map(ban).collect();
    let whole = read.filter(|read| read.len() as u64 == bans.networks);
    whole.ok_or_else(|| {
        format!(
            "{} is damaged: it has not the bans that the manifest says",
            path.display()
        )
    })
}

/// Has a cluster ban what another did.
pub(crate) async fn restore(admin: &mut AdminClient<impl Transport>, bans: &[BannedNetwork]) -> Result<(), Status> {
    for networks in bans.chunks(BANS_AT_ONCE_MAX) {
        let request = BanChangeManyRequest {
            networks: networks.to_vec(),
            banned: true,
            seconds: 0,
        };
        admin.ban_change_many(request).await?;
    }
    Ok(())
}

/// Calls `take` for every network that the cluster bans.
pub async fn each(admin: &mut AdminClient<impl Transport>, mut take: impl FnMut(BannedNetwork)) -> Result<(), Status> {
    let mut pages = match admin.ban_export(BanListRequest {}).await {
        Ok(pages) => pages.into_inner(),
        // An older broker, whose bans do not end by themselves.
        Err(status) if status.code() == Code::Unimplemented => {
            let networks = admin.ban_list(BanListRequest {}).await?.into_inner().networks;
            let banned = networks.into_iter().map(|network| BannedNetwork { network, until: 0 });
            banned.for_each(take);
            return Ok(());
        }
        Err(status) => return Err(status),
    };
    while let Some(page) = pages.message().await? {
        page.networks.into_iter().for_each(&mut take);
    }
    Ok(())
}
