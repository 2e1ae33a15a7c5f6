# As Debian configures it, modules included, but: no traffic shapers, no fail2ban, TLS offered and not required, and no
# federation, MQTT, TURN, BOSH or web pages. Passwords are stored as SCRAM keys. @...@ are filled in by servers.py.
loglevel: warning
log_rotate_count: 0
hosts: ["localhost"]
certfiles: ["@DIRECTORY@/server.pem"]
c2s_protocol_options: ["no_sslv3", "no_tlsv1", "no_tlsv1_1", "cipher_server_preference", "no_compression"]
auth_password_format: scram
auth_scram_hash: @SCRAM_HASH@
disable_sasl_mechanisms: ["digest-md5", "X-OAUTH2"]
listen:
  - { port: @PORT@, ip: "127.0.0.1", module: ejabberd_c2s, max_stanza_size: 262144, starttls: true, access: all, backlog: 1024, shaper: none }
  - { port: @PORT_TLS@, ip: "127.0.0.1", module: ejabberd_c2s, max_stanza_size: 262144, tls: true, access: all, backlog: 1024, shaper: none }
  - { port: @PORT_API@, ip: "127.0.0.1", module: ejabberd_http, request_handlers: { /api: mod_http_api } }
acl:
  loopback: { ip: ["127.0.0.0/8"] }
api_permissions:
  accounts: { who: { access: { allow: { acl: loopback } } }, what: ["register", "status"] }
access_rules:
  local: { allow: all }
  announce: { deny: all }
  configure: { deny: all }
  muc_create: { allow: all }
  pubsub_createnode: { allow: all }
shaper_rules:
  max_user_sessions: 10
  max_user_offline_messages: 100
modules:
  mod_adhoc: {}
  mod_admin_extra: {}
  mod_announce: { access: announce }
  mod_avatar: {}
  mod_blocking: {}
  mod_caps: {}
  mod_carboncopy: {}
  mod_client_state: {}
  mod_configure: {}
  mod_disco: {}
  mod_http_api: {}
  mod_last: {}
  mod_muc: { access_create: muc_create, max_users: 5000, default_room_options: { max_users: 5000 } }
  mod_muc_admin: {}
  mod_offline: { access_max_user_messages: max_user_offline_messages }
  mod_ping: {}
  mod_pres_counter: { count: 5, interval: 60 }
  mod_privacy: {}
  mod_private: {}
  mod_pubsub: { access_createnode: pubsub_createnode, plugins: [flat, pep] }
  mod_push: {}
  mod_push_keepalive: {}
  mod_roster: { versioning: true }
  mod_shared_roster: {}
  mod_sic: {}
  mod_stream_mgmt: { resend_on_timeout: if_offline }
  mod_vcard: { search: false }
  mod_vcard_xupdate: {}
  mod_version: {}
