//! The console's files, which are compiled in from `node/console`. They hold no secret and need no login: all that the
//! console shows comes from the API.

use std::sync::OnceLock;

use axum::{
    Router,
    http::{HeaderMap, HeaderName, StatusCode, header},
    response::{IntoResponse as _, Response},
    routing::get,
};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use sha2::{Digest as _, Sha256};

/// Scripts, styles and requests come from this port only, none is inline, and no string can become markup.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

/// What every file is sent with. A browser asks whether its copy is current each time, so an upgrade shows at once.
const HEADERS: [(HeaderName, &str); 7] = [
    (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
    (header::CACHE_CONTROL, "no-cache"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "no-referrer"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    (
        HeaderName::from_static("permissions-policy"),
        "camera=(), geolocation=(), microphone=()",
    ),
];

/// A file of the console.
struct File {
    /// Its path below `node/console`.
    name: &'static str,
    content: &'static [u8],
}

macro_rules! files {
    ($($name:literal,)*) => {
        &[$(File { name: $name, content: include_bytes!(concat!("../../console/", $name)) }),*]
    };
}

static FILES: &[File] = files![
    "css/base.css",
    "css/content.css",
    "css/controls.css",
    "css/pictures.css",
    "css/shell.css",
    "font/LICENSE.txt",
    "font/inter.woff2",
    "icon.svg",
    "index.html",
    "lib/api.js",
    "lib/dom.js",
    "lib/format.js",
    "lib/live.js",
    "lib/router.js",
    "lib/session.js",
    "lib/signing.js",
    "main.js",
    "pages/access.js",
    "pages/accounts.js",
    "pages/audit.js",
    "pages/backups.js",
    "pages/bans.js",
    "pages/cluster.js",
    "pages/contracts.js",
    "pages/device-actions.js",
    "pages/device-commands.js",
    "pages/device-readings.js",
    "pages/device-selection.js",
    "pages/device.js",
    "pages/devices.js",
    "pages/domains.js",
    "pages/federation.js",
    "pages/identities.js",
    "pages/keys.js",
    "pages/login.js",
    "pages/node.js",
    "pages/overview.js",
    "pages/rollouts.js",
    "pages/rooms.js",
    "pages/schemas.js",
    "pages/stream-actions.js",
    "pages/streams.js",
    "pages/thing-actions.js",
    "pages/things.js",
    "pages/topic.js",
    "pages/topics-live.js",
    "pages/topics.js",
    "pages/trust.js",
    "pages/why-not.js",
    "shell.js",
    "ui/dialog.js",
    "ui/domains.js",
    "ui/form.js",
    "ui/icons.js",
    "ui/map.js",
    "ui/parts.js",
    "ui/payload.js",
    "ui/plot.js",
    "ui/signer.js",
    "ui/stream.js",
    "ui/table.js",
    "ui/theme.js",
    "ui/topology.js",
    "ui/view.js",
    "world.svg",
];

/// The page at `/`, and the other files below `/console/`.
pub(super) fn router() -> Router {
    FILES.iter().fold(Router::new(), |router, file| {
        let answer = move |request: HeaderMap| std::future::ready(file.response(&request));
        router.route(&file.path(), get(answer))
    })
}

impl File {
    fn path(&self) -> String {
        match self.name {
            "index.html" => "/".to_owned(),
            name => format!("/console/{name}"),
        }
    }

    fn media_type(&self) -> &'static str {
        match self.name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("svg") => "image/svg+xml",
            Some("woff2") => "font/woff2",
            _ => "text/plain; charset=utf-8",
        }
    }

    fn response(&self, request: &HeaderMap) -> Response {
        let tag = [(header::ETAG, entity_tag())];
        let held = request.get(header::IF_NONE_MATCH).and_then(|held| held.to_str().ok());
        // RFC 9110 §13.1.2: it is a list, and weak tags count, which a proxy that compresses makes.
        if held.is_some_and(|held| held.contains(entity_tag())) {
            return (StatusCode::NOT_MODIFIED, HEADERS, tag).into_response();
        }
        (HEADERS, tag, [(header::CONTENT_TYPE, self.media_type())], self.content).into_response()
    }
}

/// A hash of all files, in quotes. It is computed for the first request, so an unused console is never read.
fn entity_tag() -> &'static str {
    static TAG: OnceLock<String> = OnceLock::new();
    TAG.get_or_init(|| {
        let hash = FILES
            .iter()
            .fold(Sha256::new(), |hash, file| hash.chain_update(file.content));
        format!("\"{}\"", BASE64_URL_SAFE_NO_PAD.encode(&hash.finalize()[..12]))
    })
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fs, path::Path};

    use super::*;

    /// Files of the folder that only the type check reads.
    const NOT_SERVED: [&str; 2] = ["tsconfig.json", "types.d.ts"];

    fn names_in(folder: &Path, prefix: &str) -> Vec<String> {
        let entries = fs::read_dir(folder).unwrap().map(Result::unwrap);
        let names = entries.flat_map(|entry| {
            let name = format!("{prefix}{}", entry.file_name().display());
            match entry.path().is_dir() {
                true => names_in(&entry.path(), &format!("{name}/")),
                false => vec![name],
            }
        });
        names.filter(|name| !name.starts_with('.')).collect()
    }

    #[test]
    fn every_file_of_the_folder_is_served() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../console");
        let mut present: BTreeSet<_> = names_in(&folder, "").into_iter().collect();
        present.retain(|name| !NOT_SERVED.contains(&name.as_str()));
        let served: BTreeSet<_> = FILES.iter().map(|file| file.name.to_owned()).collect();
        assert_eq!(served, present);
    }

    #[test]
    fn the_console_has_at_most_500_kb() {
        let bytes: usize = FILES.iter().map(|file| file.content.len()).sum();
        assert!(bytes <= 500_000, "{bytes} bytes");
    }

    #[test]
    fn a_current_copy_is_not_sent_again() {
        let status = |held: &str| {
            let request = HeaderMap::from_iter([(header::IF_NONE_MATCH, held.parse().unwrap())]);
            FILES[0].response(&request).status()
        };
        assert_eq!(status(entity_tag()), StatusCode::NOT_MODIFIED);
        assert_eq!(
            status(&format!("\"old\", W/{}", entity_tag())),
            StatusCode::NOT_MODIFIED
        );
        assert_eq!(status("\"old\""), StatusCode::OK);
    }
}
