//! `docs/reference/security.md` says for each lesson which test shows that it was learnt. They exist.

use std::{fs, path::Path};

/// What the page calls a lesson begins so: `**7. `.
fn number(paragraph: &str) -> Option<usize> {
    let (number, _) = paragraph.strip_prefix("**")?.split_once(". ")?;
    number.parse().ok()
}

/// Whether there is such a test: a conversation, or a function behind its attribute.
fn exists(repository: &Path, named: &str) -> bool {
    let Some((file, test)) = named.split_once("::") else {
        return repository.join(named).is_file();
    };
    let source = fs::read_to_string(repository.join(file)).unwrap_or_default();
    let Some((before, _)) = source.split_once(&format!("fn {test}(")) else {
        return false;
    };
    let attributes = before.rsplit("\n\n").next().unwrap_or_default();
    ["#[test]", "#[tokio::test"]
        .iter()
        .any(|attribute| attributes.contains(attribute))
}

#[test]
fn every_lesson_has_a_test_or_a_reason() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let page = fs::read_to_string(repository.join("docs/reference/security.md")).unwrap();
    let mut lessons = 0;
    for paragraph in page.split("\n\n") {
        let named = paragraph.split('`').skip(1).step_by(2);
        let tests: Vec<_> = named
            .filter(|named| named.contains("::") || named.ends_with(".txt"))
            .collect();
        for test in &tests {
            assert!(exists(&repository, test), "there is no test {test}");
        }
        if let Some(number) = number(paragraph) {
            lessons += 1;
            assert_eq!(number, lessons);
            let cannot = paragraph.contains("*Cannot happen");
            assert!(
                cannot || !tests.is_empty(),
                "nothing shows that lesson {number} was learnt"
            );
        }
    }
    assert!(lessons > 40, "{lessons}");
}
