//! The plan of an installation: checked answers, with the defaults and paths that follow from them.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
    str::FromStr,
};

use heronry_node_config::{Loaded, Location, Sources};
use heronry_node_tls::ascii;
use heronry_xmpp::jid::BareJid;
use rustls_pki_types::DnsName;

use super::{InitArgs, certificates};
use crate::{Failure, note};

/// The directories of `packaging/debian`.
pub(super) const PACKAGE_CONFIGURATION: &str = "/etc/heronry";
pub(super) const PACKAGE_DATA: &str = "/var/lib/heronry";

/// Outside [`PACKAGE_DATA`], which a purge of the package deletes.
const PACKAGE_BACKUP: &str = "/var/backups/heronry";

/// An installation. All paths are absolute, so that commands work in any directory.
pub(super) struct Plan {
    pub(super) directory: String,
    pub(super) domain: String,
    /// One or three.
    pub(super) nodes: Vec<Node>,
    pub(super) certificate: Certificate,
    pub(super) backup: Backup,
    pub(super) s3_endpoint: Option<String>,
    pub(super) is_package: bool,
    /// Whether each node has a machine of its own, to which its files have to be copied.
    pub(super) is_distributed: bool,
}

/// A node and its directories.
pub(super) struct Node {
    /// Only a single node may lack one.
    pub(super) host: Option<Host>,
    /// The directory in which `init` leaves its files.
    pub(super) written_to: String,
    /// The directory in which the running node finds them.
    pub(super) read_from: String,
    pub(super) data: String,
}

/// The origin of the certificate that devices see.
pub(super) enum Certificate {
    /// A new private authority signs it.
    Generated,
    /// The nodes read the operator's files, and so notice a renewal.
    InPlace { chain: String, key: String },
    /// The operator's files are out of the nodes' reach: on another machine, or closed to the service's user.
    Copied { chain: String, key: String },
}

/// The machine of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Host {
    Address(IpAddr),
    Name(String),
}

/// The target of the continuous backup.
#[derive(Clone, Debug)]
pub(super) enum Backup {
    None,
    Directory(String),
    S3(String),
}

impl Plan {
    /// Fills in the defaults; `data` is the flag `--data`. Fails if the answers do not fit each other.
    pub(super) fn new(args: InitArgs, data: Option<&Path>) -> Result<Self, Failure> {
        let no_domain = || Failure::usage("the domain has no default: name it, as in --domain iot.example.org");
        let domain = args.domain.clone().ok_or_else(no_domain)?;
        let nodes = nodes(&args, data)?;
        let is_distributed = is_distributed(&args.hosts);
        let backup = args.backup.clone().map_or_else(|| default_backup(&args), Ok)?;
        if let Some(endpoint) = &args.s3_endpoint {
            s3_endpoint(endpoint).map_err(Failure::usage)?;
            if !matches!(backup, Backup::S3(_)) {
                return Err(Failure::usage("--s3-endpoint needs --backup s3://BUCKET/PATH"));
            }
        }
        let certificate = match &args.certificate {
            None => Certificate::Generated,
            Some(file) => {
                let (chain, key) = (absolute(file)?, absolute(args.key.as_ref().unwrap_or(file))?);
                certificates::check(chain.as_ref(), key.as_ref(), &domain)?
                    .iter()
                    .for_each(note);
                match args.package || is_distributed {
                    true => Certificate::Copied { chain, key },
                    false => Certificate::InPlace { chain, key },
                }
            }
        };
        Ok(Self {
            directory: absolute(&args.directory)?,
            domain,
            nodes,
            certificate,
            backup,
            s3_endpoint: args.s3_endpoint,
            is_package: args.package,
            is_distributed,
        })
    }

    /// The hosts, in the order of the nodes.
    pub(super) fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.nodes.iter().filter_map(|node| node.host.as_ref())
    }

    /// The directories that a node writes and that the package's service is not allowed to write by default.
    pub(super) fn further_directories<'p>(&'p self, node: &'p Node) -> Vec<&'p str> {
        let mut directories = vec![node.data.as_str()];
        if let Backup::Directory(path) = &self.backup {
            directories.push(path);
        }
        directories.retain(|path| !Path::new(path).starts_with(PACKAGE_DATA));
        directories
    }
}

impl Node {
    /// The address of its listeners for devices.
    pub(super) fn listens_at(&self) -> IpAddr {
        match self.host {
            Some(Host::Address(address)) if address.is_loopback() => address,
            Some(Host::Address(IpAddr::V6(_))) => Ipv6Addr::UNSPECIFIED.into(),
            _ => Ipv4Addr::UNSPECIFIED.into(),
        }
    }
}

impl Host {
    /// `HOST:PORT`, with an IPv6 address in brackets.
    pub(super) fn with_port(&self, port: u16) -> String {
        match self {
            Self::Address(address) => SocketAddr::new(*address, port).to_string(),
            Self::Name(name) => format!("{name}:{port}"),
        }
    }

    fn is_loopback(&self) -> bool {
        matches!(self, Self::Address(address) if address.is_loopback())
    }
}

impl FromStr for Host {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = ascii(text.trim().trim_end_matches('.'));
        match name.parse::<IpAddr>() {
            Ok(address) if !address.is_unspecified() && !address.is_multicast() => Ok(Self::Address(address)),
            _ if name == "localhost" => Ok(Self::Address(Ipv4Addr::LOCALHOST.into())),
            Err(_) if DnsName::try_from(name.as_str()).is_ok() => Ok(Self::Name(name)),
            _ => Err("a host is the DNS name or IP address of one machine, without a port".to_owned()),
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

impl Backup {
    /// The value of `backup.to`.
    pub(super) fn target(&self) -> Option<&str> {
        match self {
            Self::None => None,
            Self::Directory(target) | Self::S3(target) => Some(target),
        }
    }
}

impl FromStr for Backup {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match Location::parse(text).filter(|_| !text.contains(char::is_control)) {
            Some(Location::Directory(path)) => Ok(Self::Directory(path.display().to_string())),
            Some(Location::S3 { .. }) => Ok(Self::S3(text.to_owned())),
            None if text == "none" => Ok(Self::None),
            None => Err("a backup goes to s3://BUCKET/PATH, to an absolute path, or to `none`".to_owned()),
        }
    }
}

/// A domain in the form in which it is compared (RFC 7622), if a certificate can name it.
pub(super) fn domain(text: &str) -> Result<String, String> {
    let prepared = BareJid::new(None, text.trim()).ok().map(|jid| jid.domain().to_owned());
    prepared
        .filter(|domain| domain.parse::<Host>().is_ok())
        .ok_or_else(|| "a domain is a DNS name such as iot.example.org, without a scheme or a port".to_owned())
}

/// The value of `--nodes`.
pub(super) fn node_count(text: &str) -> Result<usize, String> {
    let count = text.parse().ok().filter(|count| matches!(count, 1 | 3));
    count.ok_or_else(|| "a cluster begins with 1 node or 3: two survive no failure, and more can join later".to_owned())
}

/// The value of `--s3-endpoint`, if a node would accept it.
pub(super) fn s3_endpoint(text: &str) -> Result<String, String> {
    let sources = Sources {
        set: vec![format!("backup.s3_endpoint={text}")],
        ..Sources::default()
    };
    let accepted = Loaded::load(&sources)
        .ok()
        .and_then(|loaded| loaded.config.backup.s3_endpoint);
    accepted.ok_or_else(|| "an S3 endpoint is a URL such as https://s3.example.org".to_owned())
}

/// Refuses hosts on which `count` nodes cannot form a cluster. An empty list stands for this machine.
pub(super) fn check_hosts(hosts: &[Host], count: usize) -> Result<(), String> {
    if !hosts.is_empty() && hosts.len() != count {
        return Err(format!("each node needs one host: name {count}, not {}", hosts.len()));
    }
    if let Some(index) = (1..hosts.len()).find(|&index| hosts[..index].contains(&hosts[index])) {
        return Err(format!("the host {} is named twice", hosts[index]));
    }
    match hosts.iter().find(|host| host.is_loopback()) {
        Some(host) if is_distributed(hosts) => Err(format!("the other hosts cannot reach the loopback address {host}")),
        _ => Ok(()),
    }
}

/// Whether the hosts are several machines.
pub(super) fn is_distributed(hosts: &[Host]) -> bool {
    hosts.len() > 1 && !hosts.iter().all(Host::is_loopback)
}

/// A local directory. Several machines share none, and so get no backup.
pub(super) fn default_backup(args: &InitArgs) -> Result<Backup, Failure> {
    Ok(match (is_distributed(&args.hosts), args.package) {
        (true, _) => Backup::None,
        (false, true) => Backup::Directory(PACKAGE_BACKUP.to_owned()),
        (false, false) => Backup::Directory(absolute(&args.directory.join("backup"))?),
    })
}

fn nodes(args: &InitArgs, data: Option<&Path>) -> Result<Vec<Node>, Failure> {
    let count = args.nodes.unwrap_or(if args.hosts.len() > 1 { 3 } else { 1 });
    check_hosts(&args.hosts, count).map_err(Failure::usage)?;
    if args.package && count > 1 && !is_distributed(&args.hosts) {
        return Err(Failure::usage(
            "the package runs one node on a machine: name three machines with --hosts",
        ));
    }
    let directory = absolute(&args.directory)?;
    let data = data.map(absolute).transpose()?;
    let data = data.or_else(|| args.package.then(|| PACKAGE_DATA.to_owned()));
    let node = |number: u8| {
        // The package has started a cluster of one in its data directory, so a member of three needs another.
        let own = |parent: &str| match count {
            1 => parent.to_owned(),
            _ => format!("{parent}/node{number}"),
        };
        let local = (count > 1).then(|| Host::Address([127, 0, 1, number].into()));
        Node {
            host: args.hosts.get(usize::from(number) - 1).cloned().or(local),
            written_to: own(&directory),
            read_from: if args.package {
                PACKAGE_CONFIGURATION.to_owned()
            } else {
                own(&directory)
            },
            data: data.as_deref().map_or_else(|| own(&directory) + "/data", own),
        }
    };
    Ok((1..=3).take(count).map(node).collect())
}

/// A path as text for a file and a command. Links stay, because a renewal of a certificate may change their targets.
fn absolute(path: &Path) -> Result<String, Failure> {
    let whole =
        std::path::absolute(path).map_err(|error| Failure::usage(format!("{path:?} cannot be used: {error}")))?;
    let text = PathBuf::from_iter(whole.components())
        .into_os_string()
        .into_string()
        .ok();
    text.filter(|text| !text.contains(char::is_control))
        .ok_or_else(|| Failure::usage(format!("{whole:?} cannot be used: it is not printable UTF-8")))
}
