//! Downgrade protection. What a server offered, as both sides hash it (XEP-0474 §6.1): whoever takes a mechanism or a
//! channel binding type out of the list on its way is found out by SCRAM, which signs the hash.

/// Stands between the names of one list.
const AND: char = '\u{1e}';

/// Stands between the lists.
const THEN: char = '\u{1f}';

/// The offer of the profile that is spoken, in a form that does not depend on its order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offer(String);

impl Offer {
    /// These mechanisms, and these channel binding types if any were announced (XEP-0440).
    pub fn new<'a>(mechanisms: impl IntoIterator<Item = &'a str>, bindings: impl IntoIterator<Item = &'a str>) -> Self {
        let sorted = |names: Vec<&'a str>| {
            let mut names = names;
            names.sort_unstable();
            names.join(AND.encode_utf8(&mut [0; 4]))
        };
        let mut offer = sorted(mechanisms.into_iter().collect());
        let bindings: Vec<&str> = bindings.into_iter().collect();
        if !bindings.is_empty() {
            offer.push(THEN);
            offer.push_str(&sorted(bindings));
        }
        Self(offer)
    }

    /// Whether it is known what was offered.
    pub(super) fn is_known(&self) -> bool {
        !self.0.is_empty()
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::Offer;
    use crate::sasl::ScramHash;
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD as BASE64;

    /// XEP-0474 §6.3
    #[test]
    fn the_documents_example() {
        let offer = Offer::new(
            ["SCRAM-SHA-1-PLUS", "SCRAM-SHA-1"],
            ["tls-server-end-point", "tls-exporter"],
        );
        assert_eq!(
            offer.as_bytes(),
            b"SCRAM-SHA-1\x1eSCRAM-SHA-1-PLUS\x1ftls-exporter\x1etls-server-end-point"
        );
        let hash = ScramHash::Sha1.digest(offer.as_bytes());
        assert_eq!(BASE64.encode(hash.as_slice()), "G6k/rBLDqgOhRRaCuuatSDFkJ08=");
    }

    #[test]
    fn without_channel_binding_types_there_is_one_list() {
        assert_eq!(Offer::new(["PLAIN"], []).as_bytes(), b"PLAIN");
        assert!(!Offer::default().is_known());
    }
}
