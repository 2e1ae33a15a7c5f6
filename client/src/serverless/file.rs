//! File of a device's key and its keyring: one element of XML, replaced as a whole.

use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use heronry_xmpp::{
    jid::BareJid,
    xep::iot::{Generation, provisioning::Query},
    xml::{Element, Limits},
};

use super::{
    NS,
    keyring::{Device, Entry},
    keys::{Certificate, Key, PUBKEY},
};

/// What a file has.
pub(super) struct Kept {
    pub(super) account: BareJid,
    pub(super) key: Key,
    pub(super) entries: BTreeMap<BareJid, Entry>,
}

/// Whether a path can be read and written, and nothing else is lost by that.
pub(super) fn check(path: &Path) -> io::Result<()> {
    read(path)?;
    fs::remove_file(create_beside(path)?.1)
}

/// `None` when there is no file, or an empty one.
pub(super) fn read(path: &Path) -> io::Result<Option<Kept>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    if bytes.is_empty() {
        return Ok(None);
    }
    let root = Element::parse(bytes, &Limits::trusted()).ok();
    match root.as_ref().and_then(parse) {
        Some(kept) => Ok(Some(kept)),
        None => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "not a file of serverless keys",
        )),
    }
}

/// After a power cut the file is the old one or the new one, and the new one once this has returned.
pub(super) fn write(path: &Path, account: &BareJid, key: &Key, entries: &BTreeMap<BareJid, Entry>) -> io::Result<()> {
    let root = Element::new("keyring", NS)
        .with_attr("account", account.as_str())
        .with_attr("secret", key.expose())
        .with_child(key.certificate.to_element())
        .with_children(entries.iter().map(|(account, entry)| write_entry(account, entry)));
    let (mut file, new) = create_beside(path)?;
    file.write_all(&root.to_bytes())?;
    file.sync_all()?;
    fs::rename(new, path)?;
    #[cfg(unix)]
    File::open(std::path::absolute(path)?.with_file_name("."))?.sync_all()?;
    Ok(())
}

fn create_beside(path: &Path) -> io::Result<(File, PathBuf)> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    // A power cut may have left one.
    let _ = fs::remove_file(&new);
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    Ok((options.write(true).create_new(true).open(&new)?, new.into()))
}

fn write_entry(account: &BareJid, entry: &Entry) -> Element {
    let devices = entry.devices.iter().map(|device| {
        Element::new("device", NS)
            .with_attr("resource", device.address.resource())
            .with_child(device.certificate.to_element())
    });
    Element::new("peer", NS)
        .with_attr("account", account.as_str())
        .with_attr("added", entry.is_added.to_string())
        .with_attr("confirmed", entry.confirmed.to_string())
        .with_children(devices)
        .with_children(entry.rights.iter().map(|right| right.to_element(Generation::Xep)))
}

fn parse(root: &Element) -> Option<Kept> {
    let account = BareJid::parse(root.attr("account").filter(|_| root.is("keyring", NS))?).ok()?;
    let certificate = Certificate::parse(root.child("keyinfo", PUBKEY)?, &account)?;
    let peers = root.children().filter(|child| child.is("peer", NS));
    Some(Kept {
        account,
        key: Key::parse(certificate, root.attr("secret")?)?,
        entries: peers.map(parse_entry).collect::<Option<_>>()?,
    })
}

fn parse_entry(peer: &Element) -> Option<(BareJid, Entry)> {
    let account = BareJid::parse(peer.attr("account")?).ok()?;
    let mut entry = Entry {
        is_added: peer.attr("added")?.parse().ok()?,
        confirmed: peer.attr("confirmed")?.parse().ok()?,
        ..Entry::default()
    };
    for child in peer.children() {
        match child.is("device", NS) {
            true => entry.devices.push(Device {
                address: account.with_resource(child.attr("resource")?).ok()?,
                certificate: Certificate::parse(child.child("keyinfo", PUBKEY)?, &account)?,
            }),
            false => entry.rights.push(Query::parse(child).ok()?),
        }
    }
    Some((account, entry))
}

#[cfg(test)]
mod tests {
    use heronry_xmpp::xep::iot::{FieldTypes, NodeRef, Selection, provisioning::Action};

    use super::*;

    #[test]
    fn what_is_written_is_read_and_other_content_is_refused_and_left() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys");
        let [lamp, switch] = ["lamp@a", "switch@a"].map(|account| BareJid::parse(account).unwrap());
        let entry = Entry {
            is_added: true,
            confirmed: 7,
            devices: vec![Device {
                address: switch.with_resource("<'hall'>").unwrap(),
                certificate: Key::generate(&switch).certificate,
            }],
            rights: vec![Query {
                action: Action::Read,
                caller: switch.clone(),
                selection: Selection {
                    nodes: vec![NodeRef::new("a & b")],
                    names: vec!["On".to_owned()],
                    types: FieldTypes::MOMENTARY,
                    tokens: Vec::new(),
                },
            }],
        };
        let (key, entries) = (Key::generate(&lamp), [(switch, entry)].into());
        check(&path).unwrap();
        write(&path, &lamp, &key, &entries).unwrap();
        let kept = read(&path).unwrap().unwrap();
        assert_eq!(
            (kept.account, kept.key.expose(), kept.entries),
            (lamp.clone(), key.expose(), entries)
        );
        #[cfg(unix)]
        assert_eq!(
            std::os::unix::fs::MetadataExt::mode(&path.metadata().unwrap()) & 0o777,
            0o600
        );

        let whole = fs::read_to_string(&path).unwrap();
        let of_another_key = whole.replace(&key.expose(), &Key::generate(&lamp).expose());
        for content in [&whole[..whole.len() - 1], &of_another_key, "notes"] {
            fs::write(&path, content).unwrap();
            assert_eq!(check(&path).unwrap_err().kind(), io::ErrorKind::InvalidData);
            assert_eq!(fs::read_to_string(&path).unwrap(), content);
        }
        assert!(check(&folder.path().join("missing/keys")).is_err());
    }
}
