//! Promises to users of released versions: what was made for them works. `node/tests/released` has what they made.

mod every_row;
mod first;
mod paths;

use std::{
    path::{Path, PathBuf},
    process::Command,
};

fn released(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(file)
}

/// Unpacks the archive of a data directory.
fn unpack(archive: &str, data: &Path) {
    std::fs::create_dir_all(data).unwrap();
    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(released(archive))
        .arg("--strip-components=1")
        .arg("-C")
        .arg(data)
        .status();
    assert!(unpacked.unwrap().success());
}
