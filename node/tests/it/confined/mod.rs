//! Brokers in a test that has namespaces of its own: their hosts and their disks.

mod network;

use std::path::PathBuf;

pub(crate) use self::network::{Network, is_inside, namespaces, run, works};
use crate::process::Place;

impl Network {
    /// A place on a host.
    pub(crate) fn place(&self, host: usize) -> Place {
        let mut place = Place::at(Self::ip(host)).with(&["--set=peer.insecure=true"]);
        place.through = vec!["nsenter".to_owned(), format!("--net=/run/netns/h{host}")];
        place
    }
}

/// A file system of its own at a data directory; thawed and taken away when dropped.
pub(crate) struct Disk(PathBuf);

impl Disk {
    /// A small one in memory.
    pub(crate) fn small(place: &Place, size: &str) -> Self {
        let disk = Self::at(place);
        run(&format!("mount -t tmpfs -o size={size} tmpfs {}", disk.0.display()));
        disk
    }

    /// One in a file, which can be frozen; `None`, which is said, where that is not allowed.
    pub(crate) fn in_file(place: &Place) -> Option<Self> {
        let disk = Self::at(place);
        let (file, at) = (place.directory.path().join("disk"), disk.0.display());
        let file = file.display();
        if works(&format!(
            "truncate -s 256M {file}; mkfs.ext4 -q {file}; mount -o loop {file} {at}"
        )) {
            return Some(disk);
        }
        eprintln!("SKIPPED: a file cannot be mounted as a disk here");
        None
    }

    fn at(place: &Place) -> Self {
        std::fs::create_dir(place.data()).unwrap();
        Self(place.data())
    }

    /// All that is left is taken, but for a few pages.
    pub(crate) fn fill(&self) {
        let at = self.0.display();
        run(&format!(
            "head -c $(( $(stat -f -c %a {at}) * 4096 - 65536 )) /dev/zero > {at}/filler"
        ));
    }

    /// There is room again.
    pub(crate) fn make_room(&self) {
        std::fs::remove_file(self.0.join("filler")).unwrap();
    }

    /// From now on nothing that is written ends, and nothing fails.
    pub(crate) fn freeze(&self) {
        run(&format!("fsfreeze --freeze {}", self.0.display()));
    }

    /// Everything goes on.
    pub(crate) fn thaw(&self) {
        run(&format!("fsfreeze --unfreeze {}", self.0.display()));
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let at = self.0.display();
        works(&format!(
            "fsfreeze --unfreeze {at} 2>/dev/null || true; umount --lazy {at} 2>/dev/null || true"
        ));
    }
}
