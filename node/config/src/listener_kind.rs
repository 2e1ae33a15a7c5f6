//! Kinds of listeners: what the connections of each begin with.

/// How connections of a listener begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "`tls` always says whether a TLS handshake comes first")]
pub enum Begins {
    /// With a stream of another server, or with TLS for one.
    Server { tls: bool },
    /// With the stream of a component (XEP-0114).
    Component { tls: bool },
    /// With an MQTT CONNECT.
    Mqtt { tls: bool },
    /// In the clear, with STARTTLS on offer (RFC 6120 §5).
    Clear,
    /// With TLS (XEP-0368).
    Tls,
    /// With an HTTP request.
    Http { site: Site, tls: bool },
    /// With a gateway's preamble, then as [`Tls`](Self::Tls).
    Gateway,
}

impl Begins {
    /// What its clients speak, for operators.
    pub const fn protocol(self) -> &'static str {
        match self {
            Self::Server { .. } => "server",
            Self::Component { .. } => "component",
            Self::Mqtt { .. } | Self::Http { site: Site::Mqtt, .. } => "mqtt",
            Self::Clear | Self::Tls | Self::Http { .. } => "xmpp",
            Self::Gateway => "gateway",
        }
    }

    /// Whether an XML stream or MQTT follows a TLS handshake.
    pub fn is_direct_tls(self) -> bool {
        matches!(
            self,
            Self::Tls | Self::Gateway | Self::Component { tls: true } | Self::Mqtt { tls: true }
        )
    }
}

/// What an HTTP listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Site {
    /// WebSocket, BOSH and host-meta.
    Xmpp,
    /// MQTT over WebSocket.
    Mqtt,
    /// Uploaded files.
    Upload,
}

impl Site {
    /// What operators call its listener.
    pub fn listener_name(self, tls: bool) -> &'static str {
        match (self, tls) {
            (Self::Xmpp, false) => "http",
            (Self::Xmpp, true) => "https",
            (Self::Mqtt, false) => "mqtt_ws",
            (Self::Mqtt, true) => "mqtt_wss",
            (Self::Upload, _) => "upload",
        }
    }
}
