//! Values as they are written in configuration: the quantities of [`heronry_units`], and secrets.

pub use heronry_units::*;

/// Reads a key that holds a secret.
///
/// # Errors
/// The value is no text.
pub fn secret<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<crate::SecretText>, D::Error> {
    let text: Option<String> = serde::Deserialize::deserialize(deserializer)?;
    Ok(text.map(Into::into))
}
