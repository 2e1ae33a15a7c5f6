//! Promises to users of released versions: what was made for them works. `node/tests/released` has what they made.

mod every_row;
mod first;
mod interfaces;
mod paths;

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use crate::{interop::python, process::ended};

fn released(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(file)
}

/// A script of `node/tests/released`, for this program.
fn script(file: &str) -> Command {
    let mut command = Command::new(python());
    command.arg("-B").arg(released(file));
    command.args(["--heronry", env!("CARGO_BIN_EXE_heronry")]);
    command
}

/// Runs one check of a script.
fn check(script: &mut Command, name: &str) {
    let output = script.args(["--only", name]).output();
    assert_eq!(ended(output.unwrap()).ok().stdout, format!("ok check_{name}\n"));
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
