//! Tests that the admin API has a route for every command.

use std::collections::BTreeSet;

use super::tree;

/// For each operation, or several that are needed together, the commands that it stands for.
#[rustfmt::skip]
const ROUTES: &[(&str, &[&str])] = &[
    ("show_status", &["status"]),
    ("show_overview show_status show_cluster", &["top"]),
    ("show_configuration show_cluster show_policy list_streams list_api_keys show_continuous_backup", &["doctor"]),
    ("add_account", &["user add"]),
    ("list_accounts count_accounts", &["user list"]),
    ("show_account", &["user show"]),
    ("change_account", &["user change"]),
    ("delete_account", &["user remove"]),
    ("erase_account preview_erasure list_erasures", &["user erase", "user erasures"]),
    ("set_password", &["user passwd"]),
    ("disable_account enable_account", &["user disable", "user enable"]),
    ("list_tokens revoke_tokens", &["user tokens", "user revoke"]),
    ("import_accounts export_accounts", &["user import", "user export"]),
    ("count_messages drop_messages", &["messages"]),
    ("list_registration_keys", &["key list"]),
    ("add_registration_key invite import_registration_keys", &["key add", "key invite", "key import"]),
    ("set_key_quota revoke_registration_key", &["key change", "key remove"]),
    ("list_domains show_domain", &["domain list", "domain show"]),
    ("add_domain change_domain", &["domain add", "domain change"]),
    ("remove_domain", &["domain remove"]),
    ("apply_policy check_policy dry_run_policy", &["policy apply"]),
    ("show_policy explain_policy", &["policy show", "policy explain"]),
    ("put_schema remove_schema try_schema", &["schema add", "schema remove", "schema try"]),
    ("list_schemas show_schema", &["schema list", "schema show"]),
    ("apply_file diff_file", &["apply"]),
    ("list_streams show_stream", &["stream list", "stream show"]),
    ("add_stream change_stream remove_stream", &["stream add", "stream change", "stream remove"]),
    ("read_series", &["stream series"]),
    ("read_stream tail_stream", &["stream read", "stream tail"]),
    ("list_consumers list_stream_consumers show_consumer", &["consumer list", "consumer show"]),
    ("add_consumer change_consumer", &["consumer add", "consumer change"]),
    ("seek_consumer remove_consumer", &["consumer seek", "consumer remove"]),
    ("list_sinks show_sink test_sink", &["sink list", "sink show", "sink test"]),
    ("add_sink change_sink seek_sink remove_sink", &["sink add", "sink change", "sink seek", "sink remove"]),
    ("pause_sink resume_sink retry_sink", &["sink pause", "sink resume", "sink retry"]),
    ("list_sinks", &["sink run"]),
    ("list_sessions", &["session list", "session show"]),
    ("end_sessions", &["session end"]),
    ("search_devices stream_devices count_devices show_device", &["device list", "device show"]),
    ("why_not trace_device", &["why-not", "trace"]),
    ("send_message", &["send"]),
    ("list_pubsub_nodes", &["topic list"]),
    ("show_pubsub_node list_affiliations list_subscriptions list_mqtt_subscribers", &["topic show"]),
    ("list_items publish_item publish_message", &["topic items", "publish"]),
    ("clear_topic delete_pubsub_node", &["topic clear", "topic remove"]),
    ("watch_topics", &["topic watch"]),
    ("import_accounts apply_policy import_retained", &["migrate mosquitto"]),
    ("list_things show_thing", &["thing list", "thing show"]),
    ("add_thing claim_thing remove_thing", &["thing add", "thing claim", "thing remove"]),
    ("tag_thing", &["thing tag"]),
    ("import_things", &["thing import"]),
    ("search_things list_owned_things", &["thing search"]),
    ("read_thing set_thing show_twin_state desire_twin_state", &["thing read", "thing set"]),
    ("set_thing_rule delete_thing_rule show_thing_rules clear_thing_rules", &["thing rule", "thing rules"]),
    ("list_open_questions hide_thing disown_thing", &["thing questions", "thing hide", "thing disown"]),
    ("add_rollout list_rollouts remove_rollout", &["rollout add", "rollout list", "rollout remove"]),
    ("show_rollout list_rollout_things", &["rollout show", "rollout wait", "rollout things"]),
    ("pause_rollout resume_rollout cancel_rollout", &["rollout pause", "rollout resume", "rollout cancel"]),
    ("retry_rollout close_rollout", &["rollout retry", "rollout close"]),
    ("send_command cancel_command", &["command send", "command cancel"]),
    ("list_commands show_command", &["command list", "command show"]),
    ("list_trust_keys rotate_trust_key", &["trust keys", "trust rotate"]),
    ("list_identities show_identity", &["trust identity list", "trust identity show"]),
    ("approve_identity reject_identity", &["trust identity approve", "trust identity reject"]),
    ("obsolete_identity declare_compromised", &["trust identity obsolete", "trust identity compromised"]),
    ("put_template list_templates delete_template", &["trust template add", "trust template list", "trust template remove"]),
    ("list_contracts show_contract", &["trust contract list", "trust contract show"]),
    ("propose_contract end_contract", &["trust contract propose", "trust contract end"]),
    ("show_statement export_statement", &["trust statement"]),
    ("list_rooms destroy_room", &["room list", "room remove"]),
    ("show_room list_occupants", &["room show"]),
    ("show_configuration make_debug_bundle", &["debug-bundle"]),
    ("show_log_filter set_log_filter", &["log"]),
    ("run_self_test stop_node", &["self-test", "stop"]),
    ("add_api_key remove_api_key", &["api-key add", "api-key remove"]),
    ("list_api_keys list_audit_entries", &["api-key list", "audit"]),
    ("add_console_link", &["console"]),
    ("add_bans lift_bans", &["ban add", "ban remove"]),
    ("revoke_certificate restore_certificate", &["certificate revoke", "certificate restore"]),
    ("list_revoked_certificates", &["certificate list"]),
    ("list_bans", &["ban list"]),
    ("list_federation", &["federation status"]),
    ("test_federation", &["federation test"]),
    ("make_backup", &["backup"]),
    ("show_continuous_backup", &["backup list", "backup status"]),
    ("restore_backup follow_backup", &["restore"]),
    ("promote_cluster show_continuous_backup", &["cluster promote"]),
    ("resume_commands", &["command resume"]),
    ("show_cluster check_cluster", &["cluster status", "cluster shards", "cluster check"]),
    ("show_cluster drain_node", &["hook pre-stop", "hook pre-upgrade"]),
    ("init_cluster upgrade_cluster", &["cluster init", "cluster upgrade"]),
    ("drain_node cancel_drain", &["cluster drain"]),
    ("evict_node rebalance_cluster", &["cluster evict", "cluster rebalance"]),
    ("split_shards cancel_split", &["cluster split"]),
    ("list_settings set_setting reset_setting", &["cluster settings", "cluster change"]),
];

/// The commands that ask no broker, and `probe`, which asks `/healthz` and `/readyz`. Those of `party` are clients.
const WITHOUT_ROUTE: &[&str] = &[
    "run",
    "init",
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
    let listed = ROUTES.iter().map(|(_, commands)| *commands).chain([WITHOUT_ROUTE]);
    let program = tree::command();
    let leaves = tree::below(&program)
        .into_iter()
        .filter(|(_, it)| tree::is_runnable(it));
    let mut existing = Vec::from_iter(leaves.map(|(words, _)| words));
    existing.retain(|command| !command.starts_with("party "));
    assert_same(existing, listed);
}

#[test]
fn the_listed_operations_exist() {
    let description = include_str!("../../../docs/openapi.json");
    for id in ROUTES.iter().flat_map(|(ids, ..)| ids.split(' ')) {
        assert!(description.contains(&format!(r#""operationId": "{id}""#)), "{id}");
    }
}
