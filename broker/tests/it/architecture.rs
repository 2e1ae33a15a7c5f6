//! ARCHITECTURE.md, held against the sources.

#![expect(clippy::disallowed_methods, reason = "reads the sources")]

use std::fs;
use std::path::Path;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

#[test]
fn the_files_that_the_architecture_names_exist() {
    let page = fs::read_to_string(Path::new(ROOT).join("ARCHITECTURE.md")).unwrap();
    let quoted = page
        .split("```")
        .step_by(2)
        .flat_map(|text| text.split('`').skip(1).step_by(2));
    let paths: Vec<_> = quoted
        .filter(|text| text.contains('/') && !text.contains(' ') && !text.starts_with(['/', '<']))
        .collect();
    assert!(paths.len() > 50);
    for path in paths {
        let exists = |base| Path::new(ROOT).join(base).join(path).exists();
        assert!(exists("") || exists("broker/engine/src"), "{path} does not exist");
    }
}
