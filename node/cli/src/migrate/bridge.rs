//! Bridges of a mosquitto: the command for the sink that replaces a `connection` section.

use super::{
    lines::{Line, first_word},
    quoted,
};

/// The sentence for the section with this name, which goes on with `lines`. It has no password.
pub(super) fn replacement(name: &str, lines: &[Line]) -> String {
    let options = lines.iter().map(|line| first_word(&line.text));
    let options: Vec<_> = options.take_while(|(option, _)| *option != "connection").collect();
    let value = |names: &[&str]| {
        options
            .iter()
            .find(|(option, _)| names.contains(option))
            .map(|found| found.1)
    };
    let is_secure = value(&["bridge_cafile", "bridge_capath", "bridge_tls_use_os_certs"]).is_some();
    let scheme = if is_secure { "mqtts" } else { "mqtt" };
    let user = value(&["remote_username", "username"]).map(|user| format!("{user}@"));
    let address = value(&["address", "addresses"]).map_or("HOST", |addresses| first_word(addresses).0);
    let url = quoted(&format!("{scheme}://{}{address}", user.as_deref().unwrap_or_default())).to_string();
    let topics = options.iter().filter(|(option, _)| *option == "topic");
    let flags: Vec<_> = topics.map(|(_, line)| format!(" --bridge {}", quoted(line))).collect();
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-';
    let name = name.replace(|c| !is_allowed(c), "-").to_ascii_lowercase();
    let secrets = if is_secure || user.is_some() {
        ", with its password and certificates"
    } else {
        ""
    };
    format!(
        "`connection`: a sink replaces this bridge. Add a stream of the topics that go out, and then \
         `heronry sink add {name} --stream STREAM --to {url}{}`{secrets}",
        flags.concat()
    )
}
