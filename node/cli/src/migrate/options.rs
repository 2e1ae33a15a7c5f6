//! The options of mosquitto 1.6 to 2.1: where each holds, and why some are not carried over.

use super::lines::first_word;

const PSK: &str = "MQTT listeners take no pre-shared keys";
const CONNECTIONS: &str = "`limits.edge.connections_max` bounds connections, for all listeners together";
const QUEUES: &str = "a session's queue is bounded by `limits.mqtt.queue_bytes_max` and `limits.mqtt.in_flight_max`";
const CIPHERS: &str = "cipher suites are those of RFC 9325, and keys are read from files";
const NO_COUNTERPART: &str = "Heronry has no such setting";

/// How the migration treats an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// It holds for the whole broker. It is carried over, or makes no difference to clients.
    Global,
    /// It holds for one listener, and is carried over.
    Listener,
    /// It is about logins or rights, and is carried over. With `per_listener_settings` it holds for one listener.
    Security,
    /// As those three, and it is not carried over, for this reason.
    Omitted(&'static str),
    ListenerOmitted(&'static str),
    SecurityOmitted(&'static str),
    Unknown,
}

pub(super) fn kind_of(option: &str) -> Kind {
    match option {
        "listener"
        | "port"
        | "bind_address"
        | "protocol"
        | "socket_domain"
        | "cafile"
        | "certfile"
        | "keyfile"
        | "crlfile"
        | "require_certificate"
        | "use_identity_as_username"
        | "use_subject_as_username"
        | "tls_version"
        | "listener_allow_anonymous"
        | "websockets_origin"
        | "max_topic_alias" => Kind::Listener,
        "password_file" | "acl_file" | "allow_anonymous" => Kind::Security,
        "plugin" | "auth_plugin" | "global_plugin" | "plugin_load" | "plugin_use" => Kind::Global,
        "psk_file" => Kind::SecurityOmitted(PSK),
        "allow_zero_length_clientid" | "auto_id_prefix" => {
            Kind::SecurityOmitted("a client without an identifier is assigned one")
        }
        "psk_hint" => Kind::ListenerOmitted(PSK),
        "mount_point" => Kind::ListenerOmitted("topics get no prefix; a domain of their own keeps clients apart"),
        "bind_interface" => Kind::ListenerOmitted("a listener is named by its address"),
        "capath" => Kind::ListenerOmitted("put the authorities of clients into the one file `tls.client_ca`"),
        "max_connections" => Kind::ListenerOmitted(CONNECTIONS),
        "use_username_as_clientid" => Kind::ListenerOmitted("clients keep the identifier that they send"),
        "max_qos" | "maximum_qos" => Kind::ListenerOmitted("every QoS is served"),
        "ciphers" | "ciphers_tls1.3" | "dhparamfile" | "tls_engine" | "tls_engine_kpass_sha1" | "tls_keyform" => {
            Kind::ListenerOmitted(CIPHERS)
        }
        "enable_proxy_protocol" => Kind::ListenerOmitted("see `edge.proxies` for the PROXY protocol"),
        "http_dir"
        | "listener_auto_id_prefix"
        | "accept_protocol_versions"
        | "disable_client_cert_date_checks"
        | "max_topic_alias_broker"
        | "proxy_protocol_v2_require_tls" => Kind::ListenerOmitted(NO_COUNTERPART),
        "persistence" | "retained_persistence" => Kind::Omitted(
            "queued messages and stored subscriptions stay in mosquitto; clients find no session and have to subscribe again",
        ),
        "global_max_clients" | "global_max_connections" => Kind::Omitted(CONNECTIONS),
        "max_queued_messages" | "max_queued_bytes" | "max_inflight_messages" | "max_inflight_bytes" => {
            Kind::Omitted(QUEUES)
        }
        "max_packet_size" => Kind::Omitted("the bound on packets follows from `limits.payload_bytes_max`"),
        "clientid_prefixes" => Kind::Omitted("no login depends on the client identifier"),
        "allow_duplicate_messages"
        | "queue_qos0_messages"
        | "upgrade_outgoing_qos"
        | "retain_available"
        | "memory_limit"
        | "enable_control_api" => Kind::Omitted(NO_COUNTERPART),
        "include_dir"
        | "per_listener_settings"
        | "message_size_limit"
        | "max_keepalive"
        | "sys_interval"
        | "persistent_client_expiration" => Kind::Global,
        "log_dest" => Kind::Omitted("the log is not published below `$SYS/broker/log`"),
        // The process, its log and its database.
        "user"
        | "pid_file"
        | "connection_messages"
        | "persistence_file"
        | "persistence_location"
        | "autosave_interval"
        | "autosave_on_changes"
        | "check_retain_source"
        | "set_tcp_nodelay"
        | "log_facility"
        | "log_timestamp"
        | "log_timestamp_format"
        | "log_type"
        | "retry_interval"
        | "store_clean_interval"
        | "websockets_log_level"
        | "websockets_headers_size"
        | "packet_buffer_size"
        | "retain_expiry_interval" => Kind::Global,
        "bridge_alpn"
        | "bridge_bind_address"
        | "bridge_capath"
        | "bridge_ciphers"
        | "bridge_ciphers_tls1.3"
        | "bridge_identity"
        | "bridge_insecure"
        | "bridge_max_packet_size"
        | "bridge_outgoing_retain"
        | "bridge_protocol_version"
        | "bridge_psk"
        | "bridge_require_ocsp"
        | "bridge_session_expiry_interval"
        | "bridge_tls_version"
        | "cleansession"
        | "keepalive_interval"
        | "local_cleansession"
        | "start_type" => Kind::Omitted("the sink that replaces the bridge has no such setting"),
        // A bridge, which is reported with its sink, and parts of a plugin, whose first line is reported.
        "connection"
        | "address"
        | "addresses"
        | "topic"
        | "clientid"
        | "username"
        | "password"
        | "bridge_attempt_unsubscribe"
        | "bridge_cafile"
        | "bridge_certfile"
        | "bridge_keyfile"
        | "bridge_max_topic_alias"
        | "bridge_receive_maximum"
        | "bridge_reload_type"
        | "bridge_tcp_keepalive"
        | "bridge_tcp_user_timeout"
        | "bridge_tls_use_os_certs"
        | "local_clientid"
        | "local_password"
        | "local_username"
        | "remote_clientid"
        | "remote_password"
        | "remote_username"
        | "idle_timeout"
        | "notifications"
        | "notifications_local_only"
        | "notification_topic"
        | "restart_timeout"
        | "round_robin"
        | "threshold"
        | "try_private"
        | "auth_plugin_deny_special_chars" => Kind::Global,
        _ if option.starts_with("auth_opt_") || option.starts_with("plugin_opt_") => Kind::Global,
        _ => Kind::Unknown,
    }
}

impl Kind {
    /// Whether the option holds only for the listener above it.
    pub(super) fn is_of_listener(self, per_listener_settings: bool) -> bool {
        match self {
            Self::Listener | Self::ListenerOmitted(_) | Self::Unknown => true,
            Self::Security | Self::SecurityOmitted(_) => per_listener_settings,
            Self::Global | Self::Omitted(_) => false,
        }
    }

    /// The sentence for a line that is not carried over. It has no value, which might be a secret.
    pub(super) fn omission(self, option: &str, value: &str) -> Option<String> {
        let is_as_here = match option {
            "allow_zero_length_clientid" | "retain_available" | "bridge_outgoing_retain" => {
                matches!(first_word(value).0, "true" | "1")
            }
            "max_qos" | "maximum_qos" => first_word(value).0 == "2",
            "start_type" => first_word(value).0 == "automatic",
            "log_dest" => first_word(value).0 != "topic",
            "bridge_protocol_version" => first_word(value).0 != "mqttv31",
            // With 0 mosquitto has no bound, no session, or sends no aliases.
            "max_queued_messages"
            | "max_inflight_messages"
            | "bridge_session_expiry_interval"
            | "max_topic_alias_broker" => false,
            _ => matches!(first_word(value).0, "false" | "0" | "-1"),
        };
        match self {
            Self::Omitted(reason) | Self::ListenerOmitted(reason) | Self::SecurityOmitted(reason) => {
                (!is_as_here).then(|| format!("`{option}`: {reason}"))
            }
            Self::Unknown if option.len() <= 40 && !option.contains(':') => {
                Some(format!("`{option}` is not a known option"))
            }
            Self::Unknown => Some("this is not a known option".to_owned()),
            Self::Global | Self::Listener | Self::Security => None,
        }
    }
}
