//! Bridges of a mosquitto: the command for the sink that replaces a `connection` section.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::{
    lines::{Line, first_word},
    quoted,
};

/// What a user name in a URL cannot have as it is (RFC 3986 §2.3).
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The options that name files, each with its flag.
const FILES: [(&str, &str); 3] = [
    ("bridge_cafile", "ca-file"),
    ("bridge_certfile", "certificate-file"),
    ("bridge_keyfile", "certificate-key-file"),
];

/// The options of one section, with their values.
struct Section<'a>(Vec<(&'a str, &'a str)>);

/// The sentences for the section with this name, which goes on with `lines`. They have no password. `locate` finds a
/// file.
pub(super) fn replacement(name: &str, lines: &[Line], locate: impl Fn(&str) -> String) -> String {
    let options = lines.iter().map(|line| first_word(&line.text));
    let section = Section(options.take_while(|(option, _)| *option != "connection").collect());
    let id = section.value(&["remote_clientid", "clientid"]);
    let notifies = section.switch("notifications") != Some(false);
    let notifies_there = notifies && section.switch("notifications_local_only") != Some(true);
    let state = section.value(&["notification_topic"]).map(str::to_owned);
    let state = state.or_else(|| Some(format!("$SYS/broker/connection/{}/state", id?)));

    let mut flags = vec![("to", section.url())];
    let topics = section.0.iter().filter(|(option, _)| *option == "topic");
    let topics = Vec::from_iter(topics.map(|(_, line)| topic_words(line)));
    flags.extend(topics.iter().map(|words| ("bridge", words.join(" "))));
    flags.push(("retained", "at-connect".to_owned()));
    flags.extend(id.map(|id| ("client-id", id.to_owned())));
    flags.extend(state.clone().filter(|_| notifies_there).map(|it| ("state-topic", it)));
    flags.extend(
        FILES
            .iter()
            .filter_map(|(option, flag)| Some((*flag, locate(section.value(&[option])?)))),
    );
    let flags = Vec::from_iter(flags.iter().map(|(flag, value)| format!("--{flag} {}", quoted(value))));

    let has_more_addresses = !first_word(section.value(&["address", "addresses"]).unwrap_or_default())
        .1
        .is_empty();
    let remarks = [
        (
            section.value(&["remote_password", "password"]).is_some(),
            "Add --password-file",
        ),
        (
            id.is_none(),
            "Add --client-id HOSTNAME.CONNECTION if the other broker knows the bridge by that",
        ),
        (
            notifies_there && state.is_none(),
            "Add --state-topic if its notifications are read there",
        ),
        (
            topics.iter().any(|words| words.get(2) == Some(&"2")),
            "QoS 2 crosses as QoS 1, so a message may come twice",
        ),
        (notifies, "This broker gets no notifications"),
        (has_more_addresses, "Only the first address is used"),
    ];
    let remarks = Vec::from_iter(remarks.iter().filter(|(holds, _)| *holds).map(|(_, remark)| *remark));
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-';
    let name = first_word(name).0.replace(|c| !is_allowed(c), "-").to_ascii_lowercase();
    format!(
        "`connection`: a sink replaces this bridge. Add a stream of the topics that go out, and then \
         `heronry sink add {name} --stream STREAM {}`. {}",
        flags.join(" "),
        remarks.join(". ")
    )
}

/// The words of a line `topic` that mosquitto reads: five at most, and after the direction none from a `#` on.
fn topic_words(line: &str) -> Vec<&str> {
    let quoted = line.strip_prefix('"').and_then(|rest| rest.find('"'));
    let (pattern, rest) = quoted.map_or_else(|| first_word(line), |end| line.split_at(end + 2));
    let rest = rest.split_ascii_whitespace().take_while(|word| !word.starts_with('#'));
    std::iter::once(pattern).chain(rest.take(4)).collect()
}

impl<'a> Section<'a> {
    fn value(&self, names: &[&str]) -> Option<&'a str> {
        Some(self.0.iter().rfind(|(option, _)| names.contains(option))?.1)
    }

    fn switch(&self, name: &str) -> Option<bool> {
        Some(matches!(first_word(self.value(&[name])?).0, "true" | "1"))
    }

    fn url(&self) -> String {
        let is_secure = self.value(&["bridge_cafile", "bridge_capath", "bridge_psk"]).is_some()
            || self.switch("bridge_tls_use_os_certs") == Some(true);
        let scheme = if is_secure { "mqtts" } else { "mqtt" };
        let user = self.value(&["remote_username", "username"]);
        let user = user.map_or_else(String::new, |user| format!("{}@", utf8_percent_encode(user, RESERVED)));
        let address = self
            .value(&["address", "addresses"])
            .map_or("HOST", |all| first_word(all).0);
        // mosquitto's default is 1883 also with TLS, and it writes IPv6 without brackets.
        match address.rsplit_once(':').unwrap_or((address, "1883")) {
            (host, port) if host.contains(':') => {
                format!("{scheme}://{user}[{}]:{port}", host.trim_matches(['[', ']']))
            }
            (host, port) => format!("{scheme}://{user}{host}:{port}"),
        }
    }
}
