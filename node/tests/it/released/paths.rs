//! The public Rust paths of the release 3d166918, by module. The tests do not compile when one of them is gone.

macro_rules! paths {
    ($($($module:ident)::+ { $($name:ident)* })*) => {$(
        const _: () = {
            #[allow(unused_imports, deprecated)]
            use $($module)::+::{$($name),*};
        };
    )*};
}

paths! {
    heronry_node { StartError }
    heronry_node::admin { Admin AdminAddress AdminOptions BackupRows BanChange Broker BrokerError BrokerStatus Caller
        Cursor Network NoNetwork NodeFigures Probed Recorded Role SessionCursor ShardOfMap Target Token Until UserFilter
        UserPage }
    heronry_node::admin::token { FILE Token VARIABLE }
    heronry_node::cli { main }
    heronry_node::config { Admin Archive Auth BeforeAuth ByDomain Component Config ConfigError Contact Core Creators
        DataPolicy Delivery Edge EdgeLimits ExpiredList ExternalServices Federation FederationLimits GroupLimits
        HttpHook Inviters IqFromStrangers Jwt Limits Loaded Log Mechanism Oidc Peer Pubsub Push Rate Registration
        ResourceConflict Role ShardLimits Sinks Source Sources Storage StoreLimits Telemetry Tls TlsVersion Upload
        markdown toml }
    heronry_node::config::gateway { Gateway Mqtt }
    heronry_node::config::keys { Key Keys Kind Section all }
    heronry_node::config::things { Things }
    heronry_node::config::trust { Trust }
    heronry_node::data { make }
    heronry_node::links { Links }
    heronry_node::node { DataDirectory LocalBroker Node Peering }
    heronry_node::telemetry { AuditTrail LogFormat Usage former_name logs metrics }
    heronry_node::telemetry::metrics { Recorded all markdown metrics }
    heronry_node::tls { Looked Shown Tls TlsMaterial crypto_provider }
    heronry_broker { account }
    heronry_broker::actors { Activation Machine NodeActor NodeMessage Order Read Reply SessionActor SessionMessage Want
        }
    heronry_broker::admin_access { APPENDED_MAX AccessAnswer AccessRequest AccessStep AuditBatch AuditEntry AuditQuery
        Credential KEYS_MAX KeyQuery OWNER_ID_BYTES Opening Proof SESSIONS_MAX domain_id owner_id }
    heronry_broker::archive { AccountArchive Accounts Archive ArchiveId Class Entry FEATURES FEATURE_LEVEL Limits
        Policies Policy is_request }
    heronry_broker::archive::preferences { SPEC }
    heronry_broker::browse { BRIDGED_MAX Bridged Browse Browsed Browsing Destruction Errand Flow Level Names Occupant
        PageOf Publication Publish Room Search Tag Thing ThingName Topic TopicNode TwinField View }
    heronry_broker::component { Balance Component Delegation Limits Privileges }
    heronry_broker::devices { Cause Found FoundDevice Incident IncidentKind NamePart Search }
    heronry_broker::domains { ADMINS_MAX DOMAINS_MAX DomainAnswer DomainChange DomainRequest DomainRow DomainState
        DomainStep Purge Quotas Tenants }
    heronry_broker::edge { Attach Config Connection EdgeLimits Io Judged Output Patience Shards Verdict Verified Verify
        }
    heronry_broker::edge::bosh { Limits Reply Session }
    heronry_broker::edge::mqtt { Anonymous Config Event Limits Listener }
    heronry_broker::extensions { FEATURES specs }
    heronry_broker::feature { Audience Consequence Context Feature Payload Said Target }
    heronry_broker::federation { DomainPattern FEATURE_LEVEL Failure Pair PairStatus Policy Proof QueueLimits Report
        Step StreamEvent StreamInfo Trust }
    heronry_broker::federation::stream { Identity Io Output Purpose ServerStream Settings }
    heronry_broker::identity { ATTRIBUTES_MAX Identity IdentityChange IdentityError LoginGrant NAME_BYTES_MAX NameError
        ROLES_MAX SessionIdentity VALUE_BYTES_MAX account_of local_account spelling }
    heronry_broker::levels { ACCESS_LISTS ADMIN_ACCESS AGGREGATORS ANONYMOUS_MQTT ARCHIVES ATTACHMENTS AVATARS BOUNCES
        BOUND_AT BROWSING COLLECTIONS COMMANDS DEVICES DIRECTED_PRESENCE EVERY_THING FANOUT FEDERATION FLEETS FOREIGN
        GATEWAY_STORE HANDING_ON HANDOVER HIGHEST IDENTITIES IMPORTED_VALUES INSPECTION JSON_AGGREGATES LABELS
        LAST_ACTIVITY LAST_LOGIN LOSSES LOST_SESSIONS MQTT MQTT_CHECK ORDER_BY OUTSIDE_LOGINS PEP POLICIES PUBSUB PUSH
        RANGE_DELETIONS RECONFIGURATION REGISTRATION_KEYS ROOMS ROOT_COLLECTION RULES SEQUENCER SERIALS SIZES SPLIT
        STORED_RETRIEVAL STREAMS SUCCESSION TENANTS THINGS THINGS_CURSOR TRANSFORMATIONS TRUST UNNOTED_ENDS UPLOADS
        USAGE VCARDS }
    heronry_broker::link { Addressee Attachment Binding Conn Delivery Durable EdgeId Fanout Finding Forward Interests
        LastItemsRequest Managed NodeId Origin PresenceBroadcast Recipient RelationQuery ResumeRefused Serial
        SessionFlags SessionId ShardId Term ToEdge ToPeer ToReplica ToShard UnderWay }
    heronry_broker::link::address { ID_BYTES_MAX NodeAddress NodeId }
    heronry_broker::link::admission { Admission Admitted Refusal }
    heronry_broker::link::mqtt { ANONYMOUS Acknowledged Action Connect Connected Delivery Disconnect Done Envelope
        FRAMES_MAX Fanout Filter Filters ImportedValue Message Notice Options Origin Publish RECEIVE_MAX RETAINED_PAGES
        Request client_id }
    heronry_broker::link::mqtt::queue { PREFIX Receipt Receipts Records }
    heronry_broker::link::rollouts { RolloutEffect }
    heronry_broker::link::rooms { Dispatch Inbound }
    heronry_broker::link::streams { Answer Catalog Change Changing Commit Consumer ConsumerFigures ConsumerName Credit
        DeadLetter Era Handed LEASE Lease MemberBody MemberMessage NOTE_BYTES_MAX NotAnId Note Offer Outcome PROPERTY_ID
        PROPERTY_ORIGINAL_ID PROPERTY_ORIGINAL_TOPIC PROPERTY_PUBLISHER PROPERTY_REASON PROPERTY_TIME PROPERTY_TRIES
        Page PartFigures PeerMessage Position Pull Read Record RecordId Refusal RefusalKind Rejected Renewal Request
        Seek Settlement Sink SinkDefinition SinkState Start Stream StreamsEffect What WhenFull shard_of_part }
    heronry_broker::link::trust { TrustEffect }
    heronry_broker::mqtt { FEATURE_LEVEL Limits is_private is_topic peer }
    heronry_broker::mqtt::link { ANONYMOUS Acknowledged Action Connect Connected Delivery Disconnect Done Envelope
        FRAMES_MAX Fanout Filter Filters ImportedValue Message Notice Options Origin Publish RECEIVE_MAX RETAINED_PAGES
        Request client_id }
    heronry_broker::mqtt::link::queue { PREFIX Receipt Receipts Records }
    heronry_broker::muc { Limits Section Settings }
    heronry_broker::muc::dispatch { Dispatch Inbound }
    heronry_broker::policy { Action CatalogueRow Explanation FIRST_SHARD InvalidTemplate LABEL_BYTES_MAX LabelRow
        OwnersEffect Part PartyKind PartyRow Placeholder Policies Policy PolicyRequest PolicyRow Question Refusal
        Relation RuleRow Rules RulesAnswer RulesQuery RulesRequest Subject Tally TopicLabelsRow TopicSettings TopicsRow
        Trial Verdict is_label_name literal names_one_thing parts }
    heronry_broker::pubsub { Creators Limits RosterRelation SPEC node_of }
    heronry_broker::pubsub::address { ID_BYTES_MAX NodeAddress NodeId }
    heronry_broker::pubsub::aggregator { Provenance }
    heronry_broker::pubsub::archive { NS SPEC }
    heronry_broker::pubsub::attachments { Attached NS NS_SUMMARY SPEC }
    heronry_broker::pubsub::chaining { SPEC }
    heronry_broker::pubsub::collection_nodes { SPEC }
    heronry_broker::pubsub::collection_nodes::notice { CollectionNotice Event News NotifiedNode Source Way }
    heronry_broker::pubsub::compare_and_publish { NS SPEC }
    heronry_broker::pubsub::effect { Finding Notify PubsubEffect QuotaStep SubscriberRow Terms }
    heronry_broker::pubsub::form_discovery { IDENTITY_TYPE SPEC }
    heronry_broker::pubsub::labels { SPEC }
    heronry_broker::pubsub::node_search { NS SPEC }
    heronry_broker::pubsub::order_by { NS SPEC }
    heronry_broker::pubsub::payload { node_of }
    heronry_broker::pubsub::pep { SPEC }
    heronry_broker::pubsub::pep::avatars { Image SPEC SPEC_PEP SPEC_VCARD }
    heronry_broker::pubsub::pep::vcard4 { NS Vcard4 }
    heronry_broker::pubsub::pep::vcard_temp { NS VcardTemp }
    heronry_broker::pubsub::since { NS SPEC }
    heronry_broker::pubsub::social_feed { SPEC }
    heronry_broker::pubsub::types { NS SPEC }
    heronry_broker::quotas { Figure Figures LOAD_MINUTES Ledger Totals domain_of_client }
    heronry_broker::rollouts { Device DevicePage DeviceState Pace Package Plan RATE_MAX Request Rollout State What }
    heronry_broker::rows { Overlay View WorkingRows }
    heronry_broker::shard { AccessLists Account AccountFacts Act Administer Administered Audit BatchNo BusyEntity Config
        Conflict Creators Event Existing FEATURE_LEVEL Findings HOPS_MAX HeldToken INSPECTION_LEVEL Imported
        ImportedAccount Inspect Inspection Io IqFromStrangers Lane Limits Listed Loss OPERATOR_RESOURCE Output Phase
        RefusalReason Relief Restore RestorePlace SUCCESSION_LEVEL Scan SessionInfo Shard ShardMap SlowSubscriber Stats
        Stop SubscribersOf Subscription TraceStep UnknownRow Will accounts_beginning accounts_of place_of }
    heronry_broker::sizes { Bound FEATURE_LEVEL FORMER_ITEM_BYTES FORMER_STANZA_BYTES }
    heronry_broker::split { Action Cut DRAIN_TIMEOUT Phase Progress Step }
    heronry_broker::streams { FEATURE_LEVEL Limits WAIT_MAX rehearse }
    heronry_broker::tables { Afterwards LeftOut OnRemoval OnRestore OwnSlot SHARD_SLOTS Table account_key named_key
        not_restored shard_key }
    heronry_broker::testkit { Act Counter Fault Lone Seed Topology World }
    heronry_broker::testkit::conversation { ADMIN Action Conversation DOMAIN How Puppet Stage Unreadable play read_all }
    heronry_broker::things { Activity Limits Profile Settings check_rollout }
    heronry_broker::trust { Limits Settings }
    heronry_broker::upload { FileId SigningKey Ticket UploadConfig }
    heronry_client { BlockListChange CachedRoster Carbon Client ClientKeys ConnectError Contact Delay Delivery
        DeliveryError Direction Disconnect Event Events Failure IncomingRequest IncomingRequests Limits LoginToken
        Mechanism Message Options Outcome Password Presence PresenceChange Presences Receipts Reconnect RegisterError
        Registration Request RequestError Resumption Roster RosterCache RosterChange Secret SendError Server ServerError
        Show StreamCondition StreamError Subscription Tls TokenCache Trust TrustError jid message stanza xml }
    heronry_client::connection { OpenSession Transport }
    heronry_client::contracts { Application Attested AttestedContract AttestedIdentity AttestedProperties Changed
        Consent Contract ContractStatus ContractSummary Decimal Error Grant GrantedAction GrantedNode Identity
        IdentityStatus Invalid Jwk Jws KeyPair KeySet Notice Party PartyRequest Price Proposal ProviderKey Rate
        Statement StatementLine Template Terms Time new_key read_key requests }
    heronry_client::pubsub { AccessModel Affiliation Below Change Following Found GeoPoint Item ItemsQuery Missed Node
        NodeConfig NotAPlace NotAPosition Notification Page Place Position PublishModel Refusal Search SendLast Service
        Since SlowSubscribers SubscribeOptions Subscribed SubscriptionRequest SubscriptionState }
    heronry_client::rooms { Affiliation JoinOptions Occupant Role Room RoomConfig }
    heronry_client::serverless { Link Neighbour Peer Serverless TooManyPeers }
    heronry_client::streams { Consuming Member Outcome Page Payload Queue RECORDS_MAX Read Record Start WAIT_MAX }
    heronry_client::things { Action Field Found FoundThing Job Listed Lock Node NodeRef Order Owner Parameter Question
        Readout Report Reports Rule RunningThing Scope Search Selection TagValue Tags Thing ThingError Trigger Value
        Watch }
    heronry_cluster { Batch ChangeError Chunks ClusterId Committed ExportError Exported Group Groups GroupsHandle Key
        Leadership METRICS Membership MemoryStore NoClusterId NoWire NodeId OpenError Options PeerId Position Proposal
        ProposeError Refused RocksStore Round Rows RowsError ShardId ShardRows SnapshotReader StartError Store
        StoreError Successor Term Timestamp Value Wire WireError Write blocking }
    heronry_cluster::bans { BANS_MAX CHANGES_MAX Change FEATURE_LEVEL Full Network NoNetwork PART_MAX Part Until Wanted
        }
    heronry_cluster::certificate_file { CertificateFile Identity identity }
    heronry_cluster::controller { Action Controller Drain NoDrain NoEvict NodeReport Order Progress ShardReport View
        drain evict voters_due }
    heronry_cluster::joining { About Action Admission Answer Ask JoinError JoinOptions JoinState Joining Leads MET_MAX
        NoInit Please SEEDS_MAX admit }
    heronry_cluster::map { BANNED ClusterMap Command DOMAINS MEMBERS_MAX METADATA MapError Member MemberState Newcomer
        Placement REPLICAS_MAX Rebalance Refused Replica ReplicaRole Roles SECRET SERVICES_MAX SETTINGS SHARDS_MAX SLOT
        SPLIT_ATTEMPTS_MAX SPLIT_LEVEL Services Setting Settings Split SplitCommand Stage TEXT_BYTES_MAX is_secret
        shards_in_words }
    heronry_cluster::member { Change CommandError Cut Drawn ForeignSeeds GroupReport Member MemberError MemberOptions
        Neighbours OperatorError Overview Report WeakMember }
    heronry_cluster::placement { Candidate Effort Health Plan Present Problem Step next_steps solve }
    heronry_cluster::transport { CallError Handler Identity METRICS Net PeerId Pem Refusal RefusalReason Security
        SendError Tcp Transport TransportError TransportLimits }
    heronry_gateway { Backoff Callbacks Config Connection Connections Credentials Delivery Error ErrorKind Feed Gateway
        Grant History HttpClient Inbox Job Jobs Limits ListenerTls Loss Match Matches Member Message NOT_PUBLIC Network
        NewToken Origin Outcome Outgoing Payload Peer Position Protocol Psk Queue Read Record RefusedLogin RelayedLogin
        Reply Secret SecretText Session Start StartError Store StreamPage StreamRecord Subscription Tap TlsSource
        TokenInfo Topic Value Wildcards behind_nat64 is_wildcard random_id relayed_chain }
    heronry_gateway::component { Component Options Stanzas }
    heronry_gateway::fuzzing { variants }
    heronry_gateway::handshake_failure { REASONS log reason }
    heronry_gateway::metrics { CALLBACKS CONNECTIONS JOBS LIMITED Protocol REQUESTS SESSIONS }
    heronry_gateway::registration { Login Registrations }
    heronry_gateway::server { Peer is_cross_origin query }
    heronry_gateway::things { address }
    heronry_gateway::things::device { Events Verb poll say }
    heronry_gateway::things::owner { Thing claim list questions }
    heronry_gateway::tls { HEADER_BYTES Hello PLAINTEXT_BYTES_MAX accept align_records }
    heronry_gateway::units { secret }
    heronry_gateway::xml { is_text parse_document parse_text write_document }
    heronry_amqp { Config start }
    heronry_coap { Config Lwm2m start }
    heronry_http { Config start }
    heronry_m2m { Config Remote Standard start }
    heronry_mqtt { Ack ConnAck Connect Dialect Error Frame Framer Outcome Packet Properties Property Publish QoS Reason
        RetainHandling SubAck Subscribe SubscriptionOptions Text Unsubscribe Version Will }
    heronry_mqtt::gateway { DELIVERY RESOURCE WINDOW }
    heronry_mqtt::topic { is_filter is_name matches shared }
    heronry_omi { Config DeviceAccess Partners start }
    heronry_loadtest::attack { Attack Outcome Outcomes Plan }
    heronry_loadtest::bikes { BikesOptions run }
    heronry_loadtest::compare { CompareOptions MergeOptions PageOptions merge page run }
    heronry_loadtest::compare::table { figure_name figures processes side_by_side text }
    heronry_loadtest::contacts { Circle }
    heronry_loadtest::contacts::arrival { arrive }
    heronry_loadtest::contacts::online { OnlineContacts }
    heronry_loadtest::contacts::setup { subscribe }
    heronry_loadtest::crowd { CrowdOptions run }
    heronry_loadtest::demo { Demo DemoOptions run }
    heronry_loadtest::fleet { Fleet together }
    heronry_loadtest::history { Event History MqttMessage Returned Summary Violation What check }
    heronry_loadtest::html { Line Page Part Plot Table details of_run of_runs }
    heronry_loadtest::measure::generator { CPU_SHARE_MAX LAG_MAX Verdict Watch }
    heronry_loadtest::measure::latency { Latencies Summary }
    heronry_loadtest::measure::machine { busy monotonic_us open_files_max pin processors_allowed raise_open_files_max }
    heronry_loadtest::measure::process { Process Sample }
    heronry_loadtest::mqtt { Client DEFAULT_SERVER }
    heronry_loadtest::open_loop { Flow Ledger Period }
    heronry_loadtest::options { Attacker CheckOptions FanoutOptions FloorOptions HostileOptions IdleOptions LoginOptions
        MessagesOptions MixedOptions Options OutputOptions PubsubOptions Return Scenario ServerOptions SteadyOptions
        StormOptions TelemetryOptions TlsMode TrafficOptions }
    heronry_loadtest::plan { PlanOptions run }
    heronry_loadtest::progress { clock count }
    heronry_loadtest::pubsub { Audience Complete Completed Fanouts Heard NodeKind Numbered Publication Publishes Room
        Sensors Service Session listen }
    heronry_loadtest::pubsub::part { Found Part take_part }
    heronry_loadtest::relay { HELLO_BYTES PUBLISHER SUBSCRIBER hello run }
    heronry_loadtest::report { FORMAT Report Rows ServerUse Tabular bytes microseconds row }
    heronry_loadtest::run { Failure Mistake Part Pid Plan RunOptions Style command load perform }
    heronry_loadtest::run::outcome { Counts FORMAT Figures Generator Histograms Judgement Load Outcome Phase Phases
        ProcessUse Second ServerUsed }
    heronry_loadtest::run::pattern { Pattern Values }
    heronry_loadtest::run::payload { Origin PAYLOAD_BYTES_MAX Payload Size Stamp }
    heronry_loadtest::run::scenario { Behaviour Encryption Group Protocol Publish Scenario Server Session Subscribe Time
        Timing }
    heronry_loadtest::run::threshold { Figure Limit judge }
    heronry_loadtest::scenario::bystander { Bystander BystanderOptions run }
    heronry_loadtest::scenario::check { run }
    heronry_loadtest::scenario::fanout { Fanout Measured part run }
    heronry_loadtest::scenario::floor { fanout relay run }
    heronry_loadtest::scenario::hostile { Half Hostile run }
    heronry_loadtest::scenario::idle { Idle Step run }
    heronry_loadtest::scenario::login { Logins run }
    heronry_loadtest::scenario::messages { Messages measure run }
    heronry_loadtest::scenario::mixed { Mixed run }
    heronry_loadtest::scenario::mqtt { MqttOptions idle run }
    heronry_loadtest::scenario::overload { Load Overload OverloadOptions Phase run }
    heronry_loadtest::scenario::readings { Readings ReadingsOptions run }
    heronry_loadtest::scenario::replay { Replay ReplayOptions run }
    heronry_loadtest::scenario::room { Deliveries RoomFigures RoomOptions run }
    heronry_loadtest::scenario::steady { Steady run }
    heronry_loadtest::scenario::storm { Storm run }
    heronry_loadtest::scenario::telemetry { Telemetry run }
    heronry_loadtest::scenario::things { Things ThingsOptions run }
    heronry_loadtest::shipped { ScenariosOptions names run text }
    heronry_loadtest::steady { Plan Recorder Seen Steady Tally }
    heronry_loadtest::traffic { End Pair Stopped Tally }
    heronry_sinks { Access Batch Cluster Column Condition Context Format Position Problem Record RecordId Rejected Sasl
        Secret Settings Size Source Span Target Trial Type Value Written check open probe row try_record }
    heronry_storage { Batch Chunks Cut Done Health Key LogState METRICS MemoryStore Metric MetricKind NodeId OpenError
        Options Record RocksStore Rows RowsError Series ShardId ShardRows SnapshotId SnapshotReader SnapshotView Staged
        Staging Store StoreError Successor Timestamp Value Write wait_until_closed }
    heronry_rows { Batch Key Rows RowsError Successor Timestamp Value Write }
    heronry_units { A_PATH A_RETENTION EXPECTED U16 U32 U8 Whole bytes duration }
    heronry_xmpp::backoff { Backoff jittered }
    heronry_xmpp::hex { decode encode }
    heronry_xmpp::jid { BareJid FullJid Jid JidError NameError SLOTS account_of local_account slot spelling }
    heronry_xmpp::random { Random testing token }
    heronry_xmpp::sasl { Argon2Cost BindingType CertifiedName ChannelBindings ClientBinding ClientError ClientExchange
        ClientKeys Condition Credentials CredentialsRequest DeriveKeys Failure ITERATIONS_DEFAULT ITERATIONS_MIN
        KeysError Mechanism MissingKeys NO_CREDENTIALS Offer OldHash OldHashError OutsideMethod OutsideMethods
        OutsideRequest Password PasswordDone PasswordError PasswordJob PasswordVerdict Presented Rehash Rehashing
        Relayed ScramHash ScramKeys Secret ServerExchange ServerStep TokenAnswer TokenProof UnknownUsers VerifyPassword
        is_anonymous is_jwt is_reserved }
    heronry_xmpp::sasl::scram { ClientKeys ITERATIONS_DEFAULT ITERATIONS_MAX ITERATIONS_MIN KeysError SALT_BYTES
        ScramHash ScramKeys }
    heronry_xmpp::secret { SecretText }
    heronry_xmpp::signer { SIGNATURE_BYTES Signer }
    heronry_xmpp::spec { Spec }
    heronry_xmpp::stanza { Condition DecodeError ErrorType IqType Kind MessageType Parsed Payload PresenceType Stanza
        StanzaError testing }
    heronry_xmpp::stream { AddedDomains AtOnce Authorization BIND BegunWith BindRequest Established Extensible Features
        Initiator InitiatorConfig InitiatorError InitiatorOutput KeptToken NS_PRE_APPROVAL NS_VERSIONING
        NegotiationPhase Output RegisterRequest Responder ResponderConfig ResumeRequest SASL SPECS StreamCondition
        StreamError TLS TlsDemand TlsPolicy }
    heronry_xmpp::stream::framed { Piece write_standalone }
    heronry_xmpp::stream::websocket { NS SPEC SUBPROTOCOL read write }
    heronry_xmpp::typed { as_printed is_invisible }
    heronry_xmpp::xep::addressing { Addresses NS }
    heronry_xmpp::xep::bidi { NS SPEC feature is_offered request }
    heronry_xmpp::xep::bind2 { Bind NS SPEC }
    heronry_xmpp::xep::blocking { BLOCK BLOCKLIST Command NS NS_ERRORS UNBLOCK blocked list }
    heronry_xmpp::xep::bosh { Condition NS NS_XMPP Request Response SPEC SPEC_XMPP Terms VERSION session_id }
    heronry_xmpp::xep::caps { Caps NS NS_2 Proof SPEC SPEC_2 element element_2 nodes }
    heronry_xmpp::xep::carbons { Direction NS NS_FORWARD NS_RULES SPEC is_eligible wrap }
    heronry_xmpp::xep::commands { Action COMMAND NS Request Status answer execution expired forbidden note only_stage
        refused }
    heronry_xmpp::xep::component { NS SPEC SPEC_GATEWAYS handshake }
    heronry_xmpp::xep::contact_addresses { ContactAddresses SPEC SPEC_EXTENSIONS }
    heronry_xmpp::xep::csi { ClientState NS SPEC }
    heronry_xmpp::xep::data_forms { Field FieldType Form Kind NS NotAForm SPEC SPEC_FIELDS boolean }
    heronry_xmpp::xep::data_policy { DataPolicy SPEC }
    heronry_xmpp::xep::date_time { SPEC date_time date_time_micros parse_date_time }
    heronry_xmpp::xep::delay { NS SPEC delayed }
    heronry_xmpp::xep::dialback { Content Dialback NS SPECS Secret feature is_offered }
    heronry_xmpp::xep::disco { NS_INFO NS_ITEMS }
    heronry_xmpp::xep::fast { Authenticated Granted NS SPEC Token TokenRequest }
    heronry_xmpp::xep::gateway_store { ABSENT Entry KEY_BYTES_MAX NS Operation Page SERVICE_ACCOUNT VALUE_BYTES_MAX }
    heronry_xmpp::xep::hints { Hints NS SPEC }
    heronry_xmpp::xep::host_meta { BOSH SPEC WEBSOCKET xrd }
    heronry_xmpp::xep::http_upload { NS NS_PURPOSE SPEC SlotRequest essence file_too_large info quota_reached slot }
    heronry_xmpp::xep::inbox { Mark NS Page Request STAMPS_MAX copy is_for_the_gateway notice }
    heronry_xmpp::xep::invitations { NS NS_FEATURE NS_LEGACY_FEATURE SPEC SPEC_REGISTRATION preauth token }
    heronry_xmpp::xep::iot { Field FieldTypes Generation Interface NS_HERONRY NodeRef Quality Selection TagValue Tags
        TokenKind Value ValueType address flag integer malformed missing number required }
    heronry_xmpp::xep::iot::concentrator { request result }
    heronry_xmpp::xep::iot::control { SetRequest form_request parameter_error response restricted_form translated }
    heronry_xmpp::xep::iot::events { Subscription Threshold unsubscribe }
    heronry_xmpp::xep::iot::json { DEPTH_MAX NAME_BYTES_MAX claim fields object of_field of_tags of_value parameters
        tags value }
    heronry_xmpp::xep::iot::provisioning { Action Query Question Rule Scope }
    heronry_xmpp::xep::iot::registry { Notice Request }
    heronry_xmpp::xep::iot::search { CURSOR Comparison Condition End Found FoundThing Page Search Test }
    heronry_xmpp::xep::iot::sensor_data { Failure ReadRequest Readout Response id_of with_id }
    heronry_xmpp::xep::iot::sox { NS device parse_device parse_settings parse_values settings values }
    heronry_xmpp::xep::iot::twin { accept_bridge service_of twin_of wait }
    heronry_xmpp::xep::mam { NS NS_EXTENDED Query fields fin forwarded is_result metadata }
    heronry_xmpp::xep::mam::preferences { Preferences Rule }
    heronry_xmpp::xep::muc { Affiliation FORM_CONFIG NS NS_ADMIN NS_OCCUPANT_ID NS_OWNER NS_USER Role Status UNARCHIVED
        }
    heronry_xmpp::xep::offline { NS Request count headers is_retrieved retrieved }
    heronry_xmpp::xep::payload { BYTES_MAX_DEFAULT NS Payload RETAINED_ITEM TOPIC_FIELD has_expired is_deletion
        message_has_expired }
    heronry_xmpp::xep::pubsub { NS NS_ERRORS NS_EVENT NS_OWNER NS_SEQUENCE }
    heronry_xmpp::xep::push { Detail NS NS_DETAIL Registration Summary disabled_node publish }
    heronry_xmpp::xep::queueing { NS Request SPEC Subscribe event retracted unlocked unsubscribed }
    heronry_xmpp::xep::registration { NS NS_FEATURE form is_removal new_password registered }
    heronry_xmpp::xep::rsm { Given NS Page Position SPEC }
    heronry_xmpp::xep::sasl2 { NS SPEC UserAgent }
    heronry_xmpp::xep::sasl_upgrade { NS NS_SCRAM SPEC }
    heronry_xmpp::xep::security_labels { FEATURES Format NS NS_CATALOG NS_ERRORS NS_ESS NS_LEVEL NS_PUBSUB PROPERTY
        SecurityLabel display_marking is_label }
    heronry_xmpp::xep::signed_forms { NS SPEC Signature escape invalid sign }
    heronry_xmpp::xep::sm { Ack Counter Enable Enabled Failed HandledCountTooHigh Malformed NS Nonza Resume Resumed SPEC
        }
    heronry_xmpp::xep::stanza_ids { NS SPEC identified }
    heronry_xmpp::xep::stream_limits { NS SPEC bytes_max feature }
    heronry_xmpp::xep::streams { FILTERS_MAX Fetch NS Outcome PREFIX Page REASON_CHARS_MAX RECORDS_MAX Read Record
        Request Settle Start WAIT_MAX }
    heronry_xmpp::xep::trust { Application AttestedContract AttestedIdentity AttestedProperties Changed Consent Contract
        ContractStatus ContractSummary Decimal Document Grant GrantedAction GrantedNode Identity IdentityStatus Invalid
        Jwk Jws KeyPair KeySet LABEL NS Price Proposal ProviderKey Rate Request Statement StatementLine Template Terms
        Time content domain_of_id element provider_of }
    heronry_xmpp::xep::trust::jose { Document Invalid Jwk Jws KeyPair KeySet ProviderKey canonical digest seal unseal }
    heronry_xmpp::xep::trust::requests { Apply Approve Compromised Contracts DeleteTemplate End GetContract GetContracts
        GetIdentities GetIdentity GetKeys GetStatement GetTemplates Identities Obsolete Reject RotateKey Show Sign
        SignedStatement Templates Verified Verify }
    heronry_xmpp::xml { Attribute CLIENT DEPTH_CEILING Element Excess Frame Framer Limits Node OpenTag SERVER STANZAS
        STREAM STREAMS StreamPrefixes Verbatim XML XMLNS XmlError are_chars escape_attr escape_text }
    heronry_xmpp::xml::open { OpenTag parse read }
}
