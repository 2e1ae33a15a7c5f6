//! Routes that download a backup and restore one, as a tar archive of the directory that the commands use.
//!
//! They run the code of the commands on a thread of their own, with this process's Admin service as its broker. Its
//! files are in the data directory for as long as a request lasts.

use std::{
    fs::{self, File},
    io::{self, BufWriter},
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::{Buf as _, Bytes};
use futures::StreamExt as _;
use heronry_node_config::data;
use indicatif::ProgressBar;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::{runtime::Handle, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{Download, Json, Operation, Problem, Query, Time, Upload, next_chunk};
use crate::{
    Role::Administrator,
    backup::{self, BackupError, Making, RestoreOutcome, Restoring, client, restore, setup, tar},
    service::AdminService,
};

/// The folder of the data directory that has the files.
const FOLDER: &str = "transfer";

/// The broker needs the disk too: a transfer leaves this much free, or a tenth of a smaller disk.
const FREE_BYTES_MIN: u64 = 2 << 30;

/// How often the free space is looked at while a backup is written.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The size of a part of a download.
const PART_BYTES: usize = 256 << 10;

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("POST /backups", "make_backup", Administrator, make, "Download a backup").details(
            "The answer is a tar archive of the directory that `heronry backup` writes, and has keys of accounts. It \
             begins when the backup is whole, for which this node needs room in its data directory.",
        )
        .grpc(&["Backup", "BackupSettle", "BackupShard"]),
        Operation::new("POST /restores", "restore_backup", Administrator, bring_back, "Restore a backup").details(
            "The body is such an archive. It is checked before anything is written, and only a new cluster takes all of it. \
             A repeat goes on where a restore has broken off.",
        )
        .grpc(&["RestoreBegin", "RestoreRows", "RestoreAdvance"]),
    ]
}

/// A backup that has been restored or checked.
#[derive(Serialize, JsonSchema)]
struct Restore {
    outcome: RestoreOutcome,
    /// The id of the backup.
    backup: String,
    made: Time,
    /// The name of the cluster that it is of.
    cluster: String,
    accounts: u64,
    rows: u64,
    /// What no backup has.
    left_out: Vec<&'static str>,
    /// What in the backup acts on other systems, unless it is restored as a rehearsal.
    outward: Vec<String>,
    /// What the restore has replaced or left out because two things had one name, and the policies that it has left in force.
    conflicts: Vec<String>,
}

/// The folder, for one request at a time. It is emptied before and after.
struct Folder {
    path: PathBuf,
    _lock: File,
}

/// A download as a writer. Full: the writer waits.
struct Parts(mpsc::Sender<Result<Bytes, Status>>);

/// An upload as a reader, which stops before the disk is full.
struct Arriving<'a> {
    chunks: axum::body::BodyDataStream,
    chunk: Bytes,
    folder: &'a Folder,
}

impl From<BackupError> for Problem {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Broker(status) => status.into(),
            BackupError::Full(sentence) => Status::failed_precondition(sentence).into(),
            BackupError::Unusable(sentence) | BackupError::Damaged(sentence) | BackupError::Newer(sentence) => {
                Self::invalid(sentence)
            }
        }
    }
}

async fn make(admin: AdminService, Query(how): Query<Making>) -> Result<Download, Problem> {
    let (folder, made) = on_thread(move || {
        let (folder, mut client) = (Folder::take(admin.config().data())?, client(admin));
        let bar = ProgressBar::hidden();
        let (manifest, _) = Handle::current().block_on(async {
            // Dropping either leaves only files, which the folder removes.
            tokio::select! {
                made = backup::write(&mut client, &folder.path, &how, &bar) => made,
                full = folder.until_full() => Err(BackupError::Full(full.to_string())),
            }
        })?;
        Ok((folder, manifest.made))
    })
    .await?;
    let (parts, received) = mpsc::channel(2);
    tokio::task::spawn_blocking(move || {
        let mut out = BufWriter::with_capacity(PART_BYTES, Parts(parts.clone()));
        let packed = tar::pack(&folder.path, &mut out);
        // The folder is free when the download ends.
        drop(folder);
        if let Err(error) = packed {
            let _ = parts.blocking_send(Err(Status::internal(error.to_string())));
        }
    });
    Ok(Download {
        media_type: "application/x-tar",
        file_name: format!("heronry-backup-{made}.tar"),
        chunks: ReceiverStream::new(received).boxed(),
    })
}

async fn bring_back(
    admin: AdminService,
    Query(how): Query<Restoring>,
    Upload(body): Upload,
) -> Result<Json<Restore>, Problem> {
    on_thread(move || {
        let (folder, bar) = (Folder::take(admin.config().data())?, ProgressBar::hidden());
        let archive = Arriving {
            chunks: body.into_data_stream(),
            chunk: Bytes::new(),
            folder: &folder,
        };
        tar::unpack(archive, &folder.path).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => Problem::invalid(format!("the body is no backup: {error}")),
            io::ErrorKind::UnexpectedEof => Problem::invalid("the body is no whole tar archive"),
            io::ErrorKind::AlreadyExists => Problem::invalid("the archive has more than one backup"),
            _ => backup::unwritable(&folder.path, &error).into(),
        })?;
        let manifest = restore::read_manifest(&folder.path)?;
        let contents = restore::check(&folder.path, &manifest, how.domain.as_deref(), &bar)?;
        let mut client = client(admin);
        let (mut outcome, mut conflicts) = (RestoreOutcome::Checked, Vec::new());
        if !how.check {
            let finding = backup::outsiders::Outsiders::find(&mut client, &folder.path, (&manifest, &contents));
            let outsiders = Handle::current().block_on(finding)?;
            if outsiders.has_gone() {
                let refusal = "the domain names accounts that this cluster no longer has: restore it with \
                               `heronry restore --domain`, which leaves their rights out";
                return Err(tonic::Status::failed_precondition(refusal).into());
            }
            conflicts = Handle::current().block_on(setup::conflicts(&mut client, &contents));
            conflicts.extend_from_slice(&outsiders.lines);
            let restoring = outsiders.restore(&mut client, &folder.path, (&manifest, &contents), how.rehearsal, &bar);
            outcome = Handle::current().block_on(restoring)?;
        }
        conflicts.retain(|_| matches!(outcome, RestoreOutcome::Restored));
        Ok(Json(Restore {
            outcome,
            backup: manifest.backup.clone(),
            made: Time::of_seconds(manifest.made),
            cluster: manifest.name.clone(),
            accounts: contents.accounts,
            rows: contents.rows,
            left_out: backup::left_out(),
            outward: Vec::from_iter(contents.outward.clone()),
            conflicts,
        }))
    })
    .await
}

async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Problem::failed(error.to_string()))?
}

impl Folder {
    fn take(data: &Path) -> Result<Self, Problem> {
        let path = data.join(FOLDER);
        let failed = |error: io::Error| Problem::failed(format!("{} cannot be used: {error}", path.display()));
        let lock = data::make(&path).and_then(|()| File::open(&path)).map_err(failed)?;
        let busy = |_| Status::resource_exhausted("this node is busy with another backup or restore; try again");
        lock.try_lock().map_err(busy)?;
        empty(&path).map_err(failed)?;
        Ok(Self { path, _lock: lock })
    }

    fn check_room(&self) -> io::Result<()> {
        let disk = rustix::fs::statvfs(&self.path)?;
        if disk.f_bavail * disk.f_frsize >= FREE_BYTES_MIN.min(disk.f_blocks * disk.f_frsize / 10) {
            return Ok(());
        }
        let sentence = "the data directory has too little room: use `heronry backup` and `heronry restore` instead";
        Err(io::Error::new(io::ErrorKind::StorageFull, sentence))
    }

    async fn until_full(&self) -> io::Error {
        loop {
            if let Err(error) = self.check_room() {
                return error;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if let Err(error) = empty(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "the files of a backup cannot be removed");
        }
    }
}

fn empty(folder: &Path) -> io::Result<()> {
    fs::read_dir(folder)?.try_for_each(|entry| fs::remove_file(entry?.path()))
}

impl io::Write for Parts {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl io::Read for Arriving<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            self.folder.check_room()?;
            // An archive that has stopped arriving is not whole.
            let Ok(Some(chunk)) = Handle::current().block_on(next_chunk(&mut self.chunks)) else {
                return Ok(0);
            };
            self.chunk = chunk;
        }
        let count = buffer.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}
