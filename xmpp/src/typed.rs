//! Typed text: what the keyboards of phones add to a name, and PRECIS refuses.
//!
//! Names and passwords are first prepared as they are. Only one that is refused is prepared again without these
//! additions, so no valid name changes its meaning, and every result is valid by RFC 8265.

use unicode_normalization::UnicodeNormalization;

/// The text composed (NFC), without the characters that only select how their neighbours are drawn. Stringprep drops
/// most of them, too (RFC 3454 table B.1), so libraries that still use it come to the same name.
pub(crate) fn visible(text: &str) -> String {
    text.chars().filter(|c| !is_invisible(*c)).nfc().collect()
}

/// What a text that was copied from a label most likely means: no invisible characters, no white space at its ends, no
/// full-width or other compatibility forms (NFKC).
pub fn as_printed(text: &str) -> String {
    visible(text).nfkc().collect::<String>().trim().to_owned()
}

/// Whether a character is one of those that are dropped.
pub const fn is_invisible(c: char) -> bool {
    matches!(
        c,
        // Soft hyphen, zero-width spaces and joiners.
        '\u{AD}' | '\u{34F}' | '\u{200B}'..='\u{200D}' | '\u{2060}' | '\u{FEFF}'
        // Marks of direction, which phones put around what is copied from contacts.
        | '\u{61C}' | '\u{200E}' | '\u{200F}' | '\u{202A}'..='\u{202E}' | '\u{2066}'..='\u{2069}'
        // Variation selectors, and the tags of flags.
        | '\u{180B}'..='\u{180D}' | '\u{FE00}'..='\u{FE0F}' | '\u{E0100}'..='\u{E01EF}' | '\u{E0020}'..='\u{E007F}'
    )
}

#[cfg(test)]
mod tests {
    use super::as_printed;
    use crate::jid::Jid;
    use crate::sasl::Password;

    #[test]
    fn addresses_as_phones_type_them_are_accepted() {
        for (typed, prepared) in [
            ("Juliet @example.com", "juliet@example.com"),
            (" juliet@Example.com\u{A0}", "juliet@example.com"),
            ("Ｊｕｌｉｅｔ\u{3000}@example.com", "juliet@example.com"),
            ("\u{202A}+4930123\u{202C}@example.com", "+4930123@example.com"),
            ("Zoe\u{308} @example.com", "zoë@example.com"),
            ("\u{1112}\u{1161}\u{11AB}@x/\u{1112}\u{1161}\u{11AB}", "한@x/한"),
            ("\u{1C9C}ინო@x", "ნინო@x"),
            ("room@x/Ann ❤\u{FE0F}", "room@x/Ann ❤"),
            ("room@x/👩🏽\u{200D}🔧 Bo", "room@x/👩🏽🔧 Bo"),
            ("room@x/1\u{FE0F}\u{20E3}", "room@x/1\u{20E3}"),
            (
                "room@x/🏴\u{E0067}\u{E0062}\u{E0077}\u{E006C}\u{E0073}\u{E007F}",
                "room@x/🏴",
            ),
            ("room@x/\u{200F}דנה", "room@x/דנה"),
        ] {
            assert_eq!(Jid::parse(typed).map(|jid| jid.to_string()).as_deref(), Ok(prepared));
        }
    }

    #[test]
    fn a_valid_name_keeps_its_joiners_and_spaces() {
        for valid in ["می\u{200C}رود@x", "x/می\u{200C}رود", "x/Juliet’s iPhone ", "x/Ａ"] {
            assert_eq!(Jid::parse(valid).unwrap(), valid);
        }
    }

    #[test]
    fn a_password_may_have_any_emoji_and_keeps_its_spaces() {
        for (typed, prepared) in [("🥰 ", "🥰 "), (" ❤\u{FE0F}", " ❤"), ("\u{1112}\u{1161}", "하")] {
            assert_eq!(Password::new(typed).unwrap().expose(), prepared);
        }
        assert!(Password::new("\u{FE0F}").is_err());
    }

    #[test]
    fn a_copied_label_is_what_was_printed() {
        assert_eq!(as_printed("\u{200E}ＡＢ－１２e\u{301}\u{3000}"), "AB-12é");
    }
}
