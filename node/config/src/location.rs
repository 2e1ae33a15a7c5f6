//! Locations of uploaded files and of backups: a directory or an S3 bucket.

use std::path::Path;

/// The value of `upload.store` or `backup.to`.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the variant's comment shows its fields")]
pub enum Location<'a> {
    /// `/path` or `file:///path`
    Directory(&'a Path),
    /// `s3://bucket/prefix`
    S3 { bucket: &'a str, prefix: &'a str },
}

impl<'a> Location<'a> {
    /// `None` when `text` has none of the forms.
    pub fn parse(text: &'a str) -> Option<Self> {
        match text.split_once("://").unwrap_or(("file", text)) {
            ("file", path) if path.starts_with('/') => Some(Self::Directory(Path::new(path))),
            ("s3", rest) => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                let is_name =
                    !bucket.is_empty() && bucket.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
                is_name.then_some(Self::S3 { bucket, prefix })
            }
            _ => None,
        }
    }
}
