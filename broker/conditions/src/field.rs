//! Fields of a device, and their names.

use std::fmt;
use std::str::FromStr;

use crate::value::number;
use crate::{BYTES_MAX, Invalid, Value};

/// What a condition asks about, a list shows, or a count groups by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Field {
    /// The name of its account, as it was registered.
    Name,
    /// The bare JID of its account.
    Account,
    /// The MQTT client identifier or the XMPP resource.
    Client,
    /// `online` or `offline`.
    State,
    /// Whether its account is disabled: `true` or `false`.
    Disabled,
    /// The time since its last connection ended; missing while it is online, and if it never was.
    OfflineFor,
    /// The time since its connection began.
    OnlineFor,
    /// When its last connection ended, or now while it is online.
    LastContact,
    /// `mqtt`, `xmpp` or `gateway`.
    Protocol,
    /// The IP address of its last login.
    Address,
    /// The roles of its account and of its login.
    Role,
    /// The bare JID of the owner of its thing.
    Owner,
    /// The end of the certificate of its last login.
    CertificateExpires,
    /// The time until then, which is negative afterwards.
    CertificateExpiresIn,
    /// That certificate's serial number, in hexadecimal digits.
    CertificateSerial,
    /// The id by which that certificate is revoked.
    CertificateId,
    /// An attribute of its account or of its login.
    Attribute(String),
    /// A tag of its thing, in upper case.
    Tag(String),
    /// A value of its twin.
    Reported(String),
}

/// How a field is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Spelling {
    /// By its name.
    Field,
    /// A tag as in an `iotdisco:` URI, where it is a text.
    TextTag,
    /// Likewise with `#`, or one that XEP-0347 defines as a number.
    NumberTag,
}

static NAMED: [(&str, Field); 16] = [
    ("name", Field::Name),
    ("account", Field::Account),
    ("client", Field::Client),
    ("state", Field::State),
    ("disabled", Field::Disabled),
    ("offline_for", Field::OfflineFor),
    ("online_for", Field::OnlineFor),
    ("last_contact", Field::LastContact),
    ("protocol", Field::Protocol),
    ("address", Field::Address),
    ("role", Field::Role),
    ("owner", Field::Owner),
    ("certificate.expires", Field::CertificateExpires),
    ("certificate.expires_in", Field::CertificateExpiresIn),
    ("certificate.serial", Field::CertificateSerial),
    ("certificate.id", Field::CertificateId),
];

const FAMILIES: [&str; 3] = ["attribute", "tag", "reported"];

const NUMBER_TAGS: [&str; 4] = ["V", "LAT", "LON", "ALT"];

impl Field {
    /// Whether only the shard of the account knows it, and not that of a fleet's session.
    pub const fn is_of_account(&self) -> bool {
        matches!(
            self,
            Self::Name
                | Self::Account
                | Self::Disabled
                | Self::Role
                | Self::Owner
                | Self::Attribute(_)
                | Self::Tag(_)
                | Self::Reported(_)
        )
    }

    /// Its value at a time: of a duration, the seconds since or until the time that is stored.
    pub fn at(&self, now: u64, stored: Value) -> Value {
        let seconds = |from: u64, to: u64| Value::Number((to as f64 - from as f64) / 1e6);
        match (self, stored) {
            (Self::OfflineFor | Self::OnlineFor, Value::Time(since)) => seconds(since.min(now), now),
            (Self::CertificateExpiresIn, Value::Time(end)) => seconds(now, end),
            (_, stored) => stored,
        }
    }

    /// The [`Value::sort_key`] of one of its values. A text that conditions read as a number is sorted as one.
    pub fn sort_key(&self, value: &Value) -> Vec<u8> {
        match (self, value) {
            (Self::Attribute(name) | Self::Tag(name) | Self::Reported(name), Value::Text(text)) => {
                let as_number = number(text).filter(|_| !names_version(name)).map(Value::Number);
                // The text tells apart what a double cannot.
                as_number.iter().chain([value]).flat_map(Value::sort_key).collect()
            }
            _ => value.sort_key(),
        }
    }

    pub(crate) const fn ignores_case(&self) -> bool {
        matches!(self, Self::Name | Self::Account | Self::Owner | Self::CertificateId)
    }

    /// Reads a name. One in upper case is a tag's, and if it `takes_any_tag` so is each that is no misspelt field.
    pub(crate) fn spelled(name: &str, takes_any_tag: bool) -> Result<(Self, Spelling), String> {
        if !(1..=BYTES_MAX).contains(&name.trim_start_matches('#').len()) {
            return Err(format!("a field has a name of 1 to {BYTES_MAX} bytes"));
        }
        if let Some(field) = Self::named(name) {
            return Ok((field, Spelling::Field));
        }
        let upper = name.to_uppercase();
        if name.contains(char::is_whitespace) {
            return Err(format!("there is no field {name}; the nearest is {}", nearest(name).0));
        }
        if let Some(tag) = upper.strip_prefix('#') {
            return Ok((Self::Tag(tag.to_owned()), Spelling::NumberTag));
        }
        if upper != name {
            match nearest(name) {
                (nearest, true) => return Err(format!("there is no field {name}; did you mean {nearest}?")),
                (nearest, false) if !takes_any_tag => {
                    return Err(format!(
                        "there is no field {name}; the nearest is {nearest}, and a device's own values are reported.NAME, \
                         tag.NAME and attribute.NAME"
                    ));
                }
                _ => {}
            }
        }
        match NUMBER_TAGS.contains(&&*upper) {
            true => Ok((Self::Tag(upper), Spelling::NumberTag)),
            false => Ok((Self::Tag(upper), Spelling::TextTag)),
        }
    }

    fn named(name: &str) -> Option<Self> {
        match name.split_once('.').filter(|(_, own)| !own.is_empty()) {
            Some(("attribute", own)) => Some(Self::Attribute(own.to_owned())),
            Some(("tag", own)) => Some(Self::Tag(own.trim_start_matches('#').to_uppercase())),
            Some(("reported", own)) => Some(Self::Reported(own.to_owned())),
            _ => NAMED.iter().find(|it| it.0 == name).map(|it| it.1.clone()),
        }
    }
}

impl FromStr for Field {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        Ok(Self::spelled(name.trim(), false).map_err(Invalid)?.0)
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Attribute(name) => write!(f, "attribute.{name}"),
            Self::Tag(name) => write!(f, "tag.{name}"),
            Self::Reported(name) => write!(f, "reported.{name}"),
            _ => f.write_str(NAMED.iter().find(|it| it.1 == *self).map_or("", |it| it.0)),
        }
    }
}

/// Whether a tag, an attribute or a reported value of this name holds versions.
pub(crate) fn names_version(name: &str) -> bool {
    let name = name.to_lowercase();
    name.contains("firmware") || name.contains("version")
}

/// The field whose name is most like this one, and whether a slip of the pen explains the difference.
fn nearest(name: &str) -> (String, bool) {
    let lower = name.to_lowercase();
    let family = lower.split('.').next().unwrap_or_default();
    let own = name.split_once('.').map(|it| it.1).filter(|it| !it.is_empty());
    let named = NAMED.iter().map(|it| (it.0.to_owned(), it.0, &*lower));
    let families = FAMILIES.map(|it| (format!("{it}.{}", own.unwrap_or("NAME")), it, family));
    let judged = named.chain(families).map(|(field, known, written)| {
        let distance = strsim::osa_distance(known, written);
        let is_slip = distance <= 1 + known.len() / 8 || (written.len() >= 4 && known.starts_with(written));
        (!is_slip, 100 * distance / known.len().max(written.len()), field)
    });
    let (is_far, _, field) = judged.min().unwrap_or_default();
    (field, !is_far)
}
