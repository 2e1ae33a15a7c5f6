//! Tests that the admin API has a route for every command and every gRPC method.

use std::collections::BTreeSet;

use clap::CommandFactory as _;

use super::Cli;

/// For each operation, or several that are needed together, the commands and the gRPC methods that it stands for.
#[rustfmt::skip]
const ROUTES: &[(&str, &[&str], &[&str])] = &[
    ("show_status", &["status"], &["Status", "Operate"]),
    ("show_overview show_status show_cluster", &["top"], &[]),
    ("add_account", &["user add"], &["UserAdd"]),
    ("list_accounts count_accounts", &["user list"], &["UserList", "UserCount"]),
    ("show_account", &["user show"], &["UserShow"]),
    ("change_account", &["user set"], &["UserSet"]),
    ("delete_account", &["user delete"], &["UserDelete"]),
    ("set_password", &["user passwd"], &["UserPasswd"]),
    ("disable_account enable_account", &["user disable", "user enable"], &["UserDisable"]),
    ("list_tokens revoke_tokens", &["user tokens", "user revoke"], &["UserTokens", "UserRevoke"]),
    ("import_accounts export_accounts", &["user import", "user export"], &["UserImport", "UserExport"]),
    ("count_messages drop_messages", &["messages"], &["UserMessages"]),
    ("list_registration_keys", &["key list"], &["RegistrationKeys"]),
    ("add_registration_key invite import_registration_keys", &["key add", "key invite", "key import"], &[]),
    ("set_key_quota revoke_registration_key", &["key quota", "key revoke"], &[]),
    ("list_domains show_domain", &["domain list", "domain show"], &["DomainList"]),
    ("add_domain change_domain", &["domain add", "domain set"], &["DomainChange"]),
    ("remove_domain", &["domain remove"], &["DomainRemove"]),
    ("apply_policy check_policy dry_run_policy", &["policy apply"], &["PolicyApply", "PolicyDryRun"]),
    ("show_policy explain_policy", &["policy show", "policy explain"], &["PolicyShow", "PolicyExplain"]),
    ("apply_file diff_file", &["apply"], &["Apply", "ApplyDiff"]),
    ("list_streams show_stream", &["stream list", "stream show"], &["StreamCall"]),
    ("add_stream change_stream remove_stream", &["stream add", "stream change", "stream remove"], &[]),
    ("read_stream tail_stream", &["stream read", "stream tail"], &["StreamRead"]),
    ("list_consumers list_stream_consumers show_consumer", &["consumer list", "consumer show"], &[]),
    ("add_consumer change_consumer", &["consumer add", "consumer change"], &[]),
    ("seek_consumer remove_consumer", &["consumer seek", "consumer remove"], &[]),
    ("list_sinks show_sink test_sink", &["sink list", "sink show", "sink test"], &[]),
    ("add_sink change_sink seek_sink remove_sink", &["sink add", "sink change", "sink seek", "sink remove"], &[]),
    ("list_sinks", &["sink run"], &["SinkRelay"]),
    ("list_sessions", &["session list", "session show"], &["SessionList"]),
    ("end_sessions", &["session end"], &["SessionEnd"]),
    ("search_devices show_device", &["device list", "device show"], &["DeviceSearch", "DeviceShow"]),
    ("why_not trace_device", &["why-not", "trace"], &["WhyNot", "Trace"]),
    ("send_message", &["send"], &["SendMessage"]),
    ("list_pubsub_nodes", &["pubsub list"], &["PubsubList"]),
    ("show_pubsub_node list_affiliations list_subscriptions", &["pubsub show"], &["PubsubQuery"]),
    ("list_mqtt_subscribers", &[], &["PubsubSubscribers"]),
    ("list_items publish_item", &["pubsub items", "publish"], &[]),
    ("clear_topic delete_pubsub_node", &["pubsub clear", "pubsub delete"], &[]),
    ("watch_topics", &["pubsub watch"], &["PubsubWatch"]),
    ("import_accounts apply_policy import_retained", &["migrate mosquitto"], &["RetainedImport"]),
    ("list_things show_thing", &["thing list", "thing show"], &["ThingList", "ThingShow"]),
    ("add_thing claim_thing remove_thing", &["thing add", "thing claim", "thing remove"], &["ThingCall"]),
    ("tag_thing", &["thing tag"], &[]),
    ("import_things", &["thing import"], &["ThingImport"]),
    ("search_things list_owned_things", &["thing search"], &[]),
    ("read_thing set_thing show_twin_state desire_twin_state", &["thing read", "thing set"], &[]),
    ("set_thing_rule show_thing_rules clear_thing_rules", &["thing rule", "thing rules"], &[]),
    ("list_open_questions hide_thing disown_thing", &["thing questions", "thing hide", "thing disown"], &[]),
    ("add_rollout list_rollouts remove_rollout", &["rollout add", "rollout list", "rollout remove"], &[]),
    ("show_rollout list_rollout_things", &["rollout show", "rollout wait", "rollout things"], &[]),
    ("pause_rollout resume_rollout cancel_rollout", &["rollout pause", "rollout resume", "rollout cancel"], &[]),
    ("list_trust_keys rotate_trust_key", &["trust keys", "trust rotate"], &["TrustCall"]),
    ("list_identities show_identity", &["trust identity list", "trust identity show"], &[]),
    ("approve_identity reject_identity", &["trust identity approve", "trust identity reject"], &[]),
    ("obsolete_identity declare_compromised", &["trust identity obsolete", "trust identity compromised"], &[]),
    ("put_template list_templates delete_template", &["trust template put", "trust template list", "trust template delete"], &[]),
    ("list_contracts show_contract", &["trust contract list", "trust contract show"], &[]),
    ("propose_contract end_contract", &["trust contract propose", "trust contract end"], &[]),
    ("show_statement export_statement", &["trust statement"], &[]),
    ("list_rooms destroy_room", &["room list", "room destroy"], &["RoomList", "RoomDestroy"]),
    ("show_room list_occupants", &["room show"], &["RoomShow", "RoomOccupants"]),
    ("show_configuration make_debug_bundle", &["debug-bundle"], &["Configuration"]),
    ("show_log_filter set_log_filter", &["log"], &["LogFilter"]),
    ("run_self_test stop_node", &["self-test", "stop"], &["Stop"]),
    ("add_api_key remove_api_key", &["api-key add", "api-key remove"], &["ApiKeyAdd", "ApiKeyRemove"]),
    ("list_api_keys list_audit_entries", &["api-key list", "audit"], &["ApiKeyList", "AuditList"]),
    ("add_console_link", &["console"], &["ConsoleLink"]),
    ("add_bans lift_bans", &["ban add", "ban remove"], &["BanChange", "BanChangeMany"]),
    ("list_bans", &["ban list"], &["BanList", "BanExport"]),
    ("list_federation", &["federation status"], &["FederationStatus"]),
    ("test_federation", &["federation test"], &["FederationTest"]),
    ("make_backup", &["backup"], &["Backup", "BackupSettle", "BackupShard"]),
    ("restore_backup", &["restore"], &["RestoreBegin", "RestoreRows", "RestoreAdvance"]),
    ("show_cluster check_cluster", &["cluster status", "cluster shards", "cluster check"], &["ClusterStatus"]),
    ("show_cluster drain_node", &["hook pre-stop", "hook pre-upgrade"], &[]),
    ("init_cluster upgrade_cluster", &["cluster init", "cluster upgrade"], &["ClusterInit", "ClusterUpgrade"]),
    ("drain_node cancel_drain", &["cluster drain"], &["ClusterDrain", "ClusterCancelDrain"]),
    ("evict_node rebalance_cluster", &["cluster evict", "cluster rebalance"], &["ClusterEvict", "ClusterRebalance"]),
    ("split_shards cancel_split", &["cluster split"], &["ClusterSplit", "ClusterCancelSplit"]),
    ("list_settings set_setting reset_setting", &["cluster settings", "cluster set"], &["ClusterSettings"]),
];

/// The commands that ask no broker, and `probe`, which asks `/healthz` and `/readyz`. Those of `party` are clients.
const WITHOUT_ROUTE: &[&str] = &[
    "run",
    "gateway",
    "thing qr",
    "context add",
    "context use",
    "context list",
    "context remove",
    "probe",
    "completion",
    "manual",
    "config check",
    "config show",
];

fn commands(parent: &clap::Command) -> Vec<String> {
    let below = |command: &clap::Command| match command.has_subcommands() {
        true => Vec::from_iter(
            commands(command)
                .iter()
                .map(|last| format!("{} {last}", command.get_name())),
        ),
        false => vec![command.get_name().to_owned()],
    };
    parent.get_subcommands().flat_map(below).collect()
}

fn assert_same(existing: Vec<String>, listed: impl Iterator<Item = &'static [&'static str]>) {
    let (existing, listed) = (
        BTreeSet::from_iter(existing),
        BTreeSet::from_iter(listed.flatten().map(|name| (*name).to_owned())),
    );
    let odd = Vec::from_iter(existing.symmetric_difference(&listed));
    assert!(
        odd.is_empty(),
        "these need a route and a line in ROUTES, or are gone: {odd:?}"
    );
}

#[test]
fn every_command_has_a_route() {
    let listed = ROUTES.iter().map(|(_, commands, _)| *commands).chain([WITHOUT_ROUTE]);
    let mut existing = commands(&Cli::command());
    existing.retain(|command| !command.starts_with("party "));
    assert_same(existing, listed);
}

#[test]
fn every_grpc_method_has_a_route() {
    let lines = include_str!("../../../proto/heronry/v1/admin.proto").lines();
    let methods = lines.filter_map(|line| line.trim().strip_prefix("rpc ")?.split('(').next());
    assert_same(
        methods.map(str::to_owned).collect(),
        ROUTES.iter().map(|(_, _, methods)| *methods),
    );
}

#[test]
fn the_listed_operations_exist() {
    let description = include_str!("../../../docs/openapi.json");
    for id in ROUTES.iter().flat_map(|(ids, ..)| ids.split(' ')) {
        assert!(description.contains(&format!(r#""operationId": "{id}""#)), "{id}");
    }
}
