//! Feature levels: what each has added to rows and to the messages between cluster nodes (`docs/operate/upgrading.md`).
//!
//! A cluster's level is one that all its members know. A row or message of a higher level is neither written nor sent.
//! The level 0 means that the cluster's level is not known yet.
//!
//! Two crates cannot depend on this one and have constants of their own: the responder of `heronry_xmpp` offers
//! XEP-0388 from level 3 on and registration keys from level 8 on, and `heronry_cluster` keeps bans as rows from
//! level 7 on, splits shards from level 15 on and names machines from level 30 on.

/// The highest level that this program knows.
pub const HIGHEST: u32 = 32;

// Level 2

/// Pubsub services.
pub const PUBSUB: u32 = 2;

// Level 3

/// Pubsub nodes of accounts (XEP-0163), and the effects that tell nodes of a removed account.
pub const PEP: u32 = 3;
/// Collection nodes, and the effects of their children.
pub const COLLECTIONS: u32 = 3;
/// The time at which an item was first published (XEP-0413).
pub const ORDER_BY: u32 = 3;
/// One message for many devices to the edge of another cluster node.
pub const FANOUT: u32 = 3;
/// Commands with forms.
pub const COMMANDS: u32 = 3;
/// The time of an account's last activity (XEP-0012).
pub const LAST_ACTIVITY: u32 = 3;
/// The vCards of accounts (XEP-0054).
pub const VCARDS: u32 = 3;

// Level 4

/// A new leader's question to the former one about what was under way.
pub const SUCCESSION: u32 = 4;
/// The root collection, and the effects for it.
pub const ROOT_COLLECTION: u32 = 4;
/// Attachments of items, and the effects for them.
pub const ATTACHMENTS: u32 = 4;
/// The time of an account's last login.
pub const LAST_LOGIN: u32 = 4;

// Level 5

/// The count of errors that a subscriber has returned.
pub const BOUNCES: u32 = 5;
/// Transformations in a node's configuration.
pub const TRANSFORMATIONS: u32 = 5;
/// Consequences of a node's new configuration for its subscribers, other than those of access.
pub const RECONFIGURATION: u32 = 5;
/// Notifications for devices that have sent directed presence to an account.
pub const DIRECTED_PRESENCE: u32 = 5;

// Level 6

/// Durable effects that note neither the end of the outbox nor that of the inbox: every shard finds both without.
pub const UNNOTED_ENDS: u32 = 6;

// Level 7

/// A new leader's question to the former one about sessions whose edge has died.
pub const LOST_SESSIONS: u32 = 7;
/// The note in a session's row of what another session has been given.
pub const HANDOVER: u32 = 7;

// Level 8

/// Foreign addresses: those of components and of other servers.
pub const FOREIGN: u32 = 8;
/// Streams with other servers.
pub const FEDERATION: u32 = 8;
/// Rows and messages of MQTT.
pub const MQTT: u32 = 8;
/// Rooms.
pub const ROOMS: u32 = 8;
/// The things service.
pub const THINGS: u32 = 8;
/// Message archives.
pub const ARCHIVES: u32 = 8;
/// Slots for uploads.
pub const UPLOADS: u32 = 8;
/// Aggregators.
pub const AGGREGATORS: u32 = 8;
/// Registrations for push notifications.
pub const PUSH: u32 = 8;
/// Registration keys and invitations.
pub const REGISTRATION_KEYS: u32 = 8;
/// Edits of the access lists.
pub const ACCESS_LISTS: u32 = 8;
/// The hash of the avatar in an account's row.
pub const AVATARS: u32 = 8;
/// The gateways' store.
pub const GATEWAY_STORE: u32 = 8;
/// The note, in edges and rows, that a session retrieves stored messages itself (XEP-0013).
pub const STORED_RETRIEVAL: u32 = 8;
/// The time of binding in a session's row.
pub const BOUND_AT: u32 = 8;
/// Deletions of a range of rows.
pub const RANGE_DELETIONS: u32 = 8;

// Level 9

/// Serials of notifications.
pub const SERIALS: u32 = 9;

// Level 10

/// Frames as large as `limits.payload_bytes_max` makes them.
pub const SIZES: u32 = 10;
/// Counts of losses as rows. Below this level they are in the leader's memory.
pub const LOSSES: u32 = 10;
/// Inspections of shards that other cluster nodes lead.
pub const INSPECTION: u32 = 10;
/// The check of an MQTT client's connection by its edge, before another connection takes its session over.
pub const MQTT_CHECK: u32 = 10;
/// Aggregators that publish JSON.
pub const JSON_AGGREGATES: u32 = 10;
/// Cursors from which shards go on with a listing of things.
pub const THINGS_CURSOR: u32 = 10;

// Level 11

/// Publishes of MQTT clients that their own shard orders and delivers, and queues without rows.
pub const SEQUENCER: u32 = 11;
/// Policies of domains, and the note in a node's row of whether an owner has chosen the length of its history.
pub const POLICIES: u32 = 11;
/// The states of members of shared subscriptions, and messages that one hands on to another.
pub const HANDING_ON: u32 = 11;
/// MQTT sessions outside the shard of their account.
pub const FLEETS: u32 = 11;
/// The usage of pubsub nodes: topics that make room or expire, quotas of topics, and topics without an owner.
pub const USAGE: u32 = 11;

// Level 12

/// Access rules in policies.
pub const RULES: u32 = 12;
/// Names, roles and attributes of accounts, and passwords hashed by another broker.
pub const IDENTITIES: u32 = 12;
/// Retained values that an operator imports from another broker.
pub const IMPORTED_VALUES: u32 = 12;
/// Logins that are verified outside the cluster, and accounts that they make.
pub const OUTSIDE_LOGINS: u32 = 12;
/// MQTT clients without an account.
pub const ANONYMOUS_MQTT: u32 = 12;
/// Domains that are added while the cluster runs, with their administrators, usage and quotas.
pub const TENANTS: u32 = 12;

// Level 13

/// Named keys, sessions of the console and stored audit entries.
pub const ADMIN_ACCESS: u32 = 13;
/// Browsing of topics, things and rooms by operators, and the figures that nodes give for an overview.
pub const BROWSING: u32 = 13;
/// The search for devices, their details, and questions about their incidents.
pub const DEVICES: u32 = 13;

// Level 14

/// Streams, their consumers and sinks, and connection events.
pub const STREAMS: u32 = 14;

// Level 15

/// The split of shards.
pub const SPLIT: u32 = 15;

// Level 16

/// Things that speak JSON or by a profile, desired states, rights of owners in policies, and rollouts.
pub const EVERY_THING: u32 = 16;

// Level 17

/// Identities, contracts and their counts of uses.
pub const TRUST: u32 = 17;
/// Security labels and clearances.
pub const LABELS: u32 = 17;

// Level 18

/// Sinks that are paused, that try their dead letters again, or that read retained values.
pub const SINK_CONTROL: u32 = 18;
/// Records that a trusted bridge has relayed.
pub const RELAYS: u32 = 18;
/// The topics of a thing's shadow refuse every publish that is no request of an MQTT client.
pub const SHADOW_TOPICS: u32 = 18;
/// Proposals whose parties are looked up.
pub const CHECKED_PARTIES: u32 = 18;
/// Publishes to the command topics of a profile, about which the thing's shard is asked first.
pub const COMMAND_TOPICS: u32 = 18;

// Level 19

/// One route for all MQTT clients of a shard that subscribe below their own names.
pub const PATTERN_ROUTES: u32 = 19;

// Level 20

/// Leases, under which the shard of an MQTT client routes its messages without asking their topics.
pub const TOPIC_LEASES: u32 = 20;

// Level 21

/// Exclusions, by which a node keeps waiting messages from readers that have lost their right.
pub const EXCLUSIONS: u32 = 21;
/// The question to a thing's shard about a stanza that publishes to one of its command topics.
pub const COMMAND_STANZAS: u32 = 21;
/// Delegation, by which an aggregator follows the roles of the account as which it reads.
pub const DELEGATION: u32 = 21;

// Level 22

/// Formats and schemas of topics.
pub const PAYLOAD_FORMATS: u32 = 22;
/// Mappings with templates, and fields of a twin that are marked as unknown.
pub const RUN_TEMPLATES: u32 = 22;
/// Sinks that make several rows of a record, keep latest values, know a time zone, or have columns of attributes.
pub const SINK_ROWS: u32 = 22;
/// Streams that record a repeated message once.
pub const UNIQUE_RECORDS: u32 = 22;

// Level 23

/// Conditions in a search for devices, the last contact and certificate of an account, and revoked certificates.
pub const CONDITIONS: u32 = 23;
/// Rollouts with conditions, with a command or a desired state as their job, that stay open, or retry.
pub const ROLLOUT_TASKS: u32 = 23;
/// The index of streams by publisher, and reads of one publisher's records.
pub const PUBLISHER_INDEX: u32 = 23;
/// Commands for any device, and the outcomes of control that has waited.
pub const DEVICE_COMMANDS: u32 = 23;
/// Rules with `things`, owners' rules for roles, the copies of such roles, and the registration of things in batches.
pub const STANDING: u32 = 23;
/// Erasures, and the blank records that they leave.
pub const ERASURES: u32 = 23;

// Level 24

/// A new leader's notice that it is still taking over.
pub const SLOW_TAKEOVERS: u32 = 24;

// Level 25

/// Marks and shipped logs, dormant shards, the restore of one domain, paused commands, and the new parts of a restored stream.
pub const STANDBYS: u32 = 25;

// Level 26

/// Wills for the command topics of a profile, which visit the thing's shard first.
pub const COMMAND_WILLS: u32 = 26;

// Level 27

/// Accounts that an import writes as disabled.
pub const DISABLED_IMPORTS: u32 = 27;

// Level 28

/// Imports of things that only merge tags, and the dry runs of imports.
pub const TAG_IMPORTS: u32 = 28;

// Level 29

/// Commands that stay in a device's session until it acknowledges them, and the receipts for them.
pub const REDELIVERED_COMMANDS: u32 = 29;
/// Skipped devices, one job at a time and late results in rollouts, and searches for versions that cannot be compared.
pub const JOB_CHECKS: u32 = 29;
/// The retained values that a thing gets into its twin with a profile.
pub const RETAINED_REPORTS: u32 = 29;
/// Recursive JSON Schemas, and Protobuf schemas whose `Struct` and `Duration` follow the JSON mapping.
pub const SCHEMA_FORMS: u32 = 29;
/// The rows in which a standby stages writes before it applies them.
pub const STAGING: u32 = 29;
/// Access rules that allow `request`.
pub const REQUEST_RULES: u32 = 29;

// Level 30

/// Packet identifiers that follow from the number of a delivery in its outbox.
pub const LASTING_PACKET_IDS: u32 = 30;
/// Probes, by which an edge measures the queues of shards on other nodes and gets credit from them.
pub const PROBES: u32 = 30;
/// Copies of sessions at a follower, and the row that names it.
pub const COPIES: u32 = 30;
/// Placeholders for accounts whose domain is still to be restored.
pub const PLACEHOLDERS: u32 = 30;
/// The reports by which slow shards have others wait for them.
pub const PROGRESS: u32 = 30;
/// Links that go on where they broke, and the own round of an edge that was taken for dead.
pub const RESUMED_LINKS: u32 = 30;
/// Shards answer the DISCONNECT of a connection that they have ended with success, and edges wait for that answer.
pub const LATE_DISCONNECTS: u32 = 30;
/// Dry runs of imports of accounts.
pub const TRIED_IMPORTS: u32 = 30;
/// The question which unclaimed things have some labels.
pub const UNIQUE_LABELS: u32 = 30;

// Level 31

/// Migrations, and the rows that they fill.
pub const MIGRATIONS: u32 = 31;
/// After a failover, idle connections stay silent until they act or their leader asks for them.
pub const LAZY_ATTACHMENT: u32 = 31;

/// Rows with the packet identifiers of a consumer's records in flight to a persistent session.
pub const RECORD_IDS: u32 = 31;

/// An edge that has dropped a delivery of a resumable session waits until the shard knows that.
pub const CONFIRMED_VOIDS: u32 = 31;
/// The notes of sessions that become unavailable before a new leader has read the listeners of all rooms.
pub const UNREAD_LISTENERS: u32 = 31;

// Level 32

/// Shards keep no copy of a sold thing's owner if the time of the sale in the thing's shard is exact for their values.
pub const SHARED_SALE_TIMES: u32 = 32;
/// A single shard keeps the things of an account in whose name it decides.
pub const FOLLOWED_OWNERS: u32 = 32;
/// The shard of an account lends other shards its things for a list of pubsub nodes.
pub const LENT_OWNERS: u32 = 32;
/// The state of connected XMPP sessions in their rows, and rows of holders that contain the row before.
pub const SAVED_SESSIONS: u32 = 32;
/// Rows for the sockets that may outlive the publication of their wills.
pub const CLOSING_SOCKETS: u32 = 32;
/// The request that ends a connection and keeps its MQTT session.
pub const DISCONNECTS: u32 = 32;
