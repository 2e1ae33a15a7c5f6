//! The files of an installation, which are written all or not at all, and never over another.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use heronry_node_config::{Peer, data};
use heronry_node_tls::ascii;
use heronry_xmpp::hex;

use super::{
    certificates::{self, Authority, PEER_DAYS, SERVER_DAYS},
    plan::{Backup, Certificate, Plan},
    texts,
};
use crate::{Failure, failure};

const SECRET: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// A file that is to be written.
pub(super) struct File {
    pub(super) path: PathBuf,
    mode: u32,
    contents: String,
}

impl File {
    fn new(directory: &str, name: &str, mode: u32, contents: &str) -> Self {
        Self {
            path: Path::new(directory).join(name),
            mode,
            contents: contents.to_owned(),
        }
    }
}

/// The files of a plan, with new secrets. No node gets the private key of an authority.
pub(super) fn of(plan: &Plan) -> Result<Vec<File>, Failure> {
    let mut files = Vec::new();
    let server = server_certificate(plan, &mut files)?;
    let peers = (plan.nodes.len() > 1)
        .then(|| authority("peer", plan, &mut files))
        .transpose()?;
    let [gateway_secret, backup_key] = rand::random::<[[u8; 32]; 2]>().map(|bytes| hex::encode(&bytes));
    files.push(File::new(
        &plan.nodes[0].written_to,
        "cluster.toml",
        PUBLIC,
        &texts::apply_file(plan),
    ));
    for node in &plan.nodes {
        let mut add = |name, mode, contents: &str| files.push(File::new(&node.written_to, name, mode, contents));
        add(
            "heronry.toml",
            SECRET,
            &texts::configuration(plan, node, &gateway_secret),
        );
        add("backup.key", SECRET, &format!("{backup_key}\n"));
        if let Some(pem) = &server {
            add("server.pem", SECRET, pem);
        }
        if let Some(authority) = &peers {
            add(
                "peer.pem",
                SECRET,
                &authority.issue(&[Peer::default().cluster], PEER_DAYS)?,
            );
            add("peer-ca.pem", PUBLIC, &authority.certificate);
        }
        if plan.is_package {
            add("service.conf", PUBLIC, &texts::drop_in(plan, node));
        }
        if plan.is_package && matches!(plan.backup, Backup::S3(_)) {
            add("backup.env", SECRET, "AWS_ACCESS_KEY_ID=\nAWS_SECRET_ACCESS_KEY=\n");
        }
    }
    Ok(files)
}

/// Refuses a directory that has a configuration, before any question is answered in vain.
pub(super) fn refuse_earlier_setup(directory: &Path) -> Result<(), Failure> {
    let paths = ["heronry.toml", "node1/heronry.toml"].map(|name| directory.join(name));
    paths.iter().try_for_each(|path| refuse_existing(path))
}

/// Writes the files durably. After a failure it removes those that it has made.
pub(super) fn write(files: &[File]) -> Result<(), Failure> {
    files.iter().try_for_each(|file| refuse_existing(&file.path))?;
    let mut made = Vec::new();
    for file in files {
        let Err(error) = create(file, &mut made) else { continue };
        for path in made {
            let _ = fs::remove_file(path);
        }
        let code = if error.kind() == io::ErrorKind::StorageFull {
            failure::FULL
        } else {
            1
        };
        return Err(Failure::new(
            code,
            format!("{} cannot be written: {error}", file.path.display()),
        ));
    }
    Ok(())
}

fn create<'f>(file: &'f File, made: &mut Vec<&'f Path>) -> io::Result<()> {
    file.path.parent().map_or(Ok(()), data::make)?;
    let mut open = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(file.mode)
        .open(&file.path)?;
    made.push(&file.path);
    open.write_all(file.contents.as_bytes())?;
    open.sync_all()
}

fn refuse_existing(path: &Path) -> Result<(), Failure> {
    if path.symlink_metadata().is_err() {
        return Ok(());
    }
    let advice = match path.starts_with(super::plan::PACKAGE_CONFIGURATION) {
        true => "name a new directory and --package, which prints the commands that install its files here",
        false => "name a new directory",
    };
    Err(Failure::usage(format!(
        "{} exists, and init overwrites nothing: {advice}",
        path.display()
    )))
}

/// The chain and the private key that each node gets for devices, unless it reads the operator's files. They are
/// one file, so that a renewal replaces both at once.
fn server_certificate(plan: &Plan, files: &mut Vec<File>) -> Result<Option<String>, Failure> {
    Ok(match &plan.certificate {
        Certificate::InPlace { .. } => None,
        Certificate::Copied { chain, key } => Some(certificates::combined(chain, key)?),
        Certificate::Generated => {
            let mut names = vec![ascii(&plan.domain)];
            names.extend(plan.hosts().map(ToString::to_string));
            Some(authority("server", plan, files)?.issue(&names, SERVER_DAYS)?)
        }
    })
}

/// Makes an authority and adds its files. Peers have their own, since each of its certificates admits a node.
fn authority(purpose: &str, plan: &Plan, files: &mut Vec<File>) -> Result<Authority, Failure> {
    let authority = Authority::new(&format!("Heronry {purpose} CA {:08x}", rand::random::<u32>()))?;
    for (suffix, mode, pem) in [("pem", PUBLIC, &authority.certificate), ("key", SECRET, &authority.key)] {
        files.push(File::new(
            &plan.directory,
            &format!("ca/{purpose}-ca.{suffix}"),
            mode,
            pem,
        ));
    }
    Ok(authority)
}
