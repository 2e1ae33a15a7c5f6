// Each action of the console, and its effect on real devices or in the API.

import assert from "node:assert/strict";
import { once } from "node:events";

import { api, run, setting, until, User } from "./browser.mjs";
import { MARKUP, mqtt, POLICY, populate } from "./fleet.mjs";

const user = await User.with(setting.token);
const { page } = user;
const { pump, juliet } = await populate();

await run({
  async a_publish_reaches_a_device_and_the_trace_shows_its_steps() {
    await user.open("topics");
    const received = once(pump, "message");
    await user.does(
      "Publish",
      { Topic: "plant/7/command", Payload: "/wA=", "Written as": "Base64", Retain: true },
      "Publish",
    );
    assert.equal((await received)[1].toString("hex"), "ff00");

    await user.open("why-not", { device: "pump-7", topic: "plant/7/command" });
    await user.sees("It may subscribe to plant/7/command");
    await user.press("Start the trace");
    await user.sees("Waiting for a message");
    await pump.publishAsync("plant/7/traced", "1", { qos: 1 });
    await user.sees("topic=plant/7/traced");
    await user.press("Stop the trace");
  },

  async the_live_view_shows_publishes_and_pauses() {
    await user.open("topics", { view: "live" });
    await user.fill({ "Filter, with + and # as wildcards": "plant/+/note" });
    await user.press("Watch");
    await user.sees("matches plant/+/note");
    await user.sees(/^Live$/);
    await pump.publishAsync("plant/7/note", MARKUP);
    await user.press("Show the message of plant/7/note");
    await user.press("Done");
    await user.press("Pause");
    await pump.publishAsync("plant/7/note", "later");
    await user.press("Resume");
    await user.sees("later");
  },

  async a_topic_is_found_in_the_tree_plotted_cleared_and_deleted() {
    await user.open("topics");
    await user.press("Topics below plant");
    await user.press("Topics below plant/7");
    await user.sees("ff 00");
    await page.getByRole("button", { name: /^state/ }).click();
    await user.fill({ Field: "rpm" });
    await user.sees(/^Live$/);
    await pump.publishAsync("plant/7/state", '{"bar":1,"rpm":1450}', { qos: 1 });
    await user.sees(/^rpm 1,450$/);
    await user.does("Clear", {}, "Clear");
    assert.equal((await api("GET", "/topics/details?topic=plant/7/state")).retained, null);
    await user.does("Delete", {}, "Delete");
    await user.misses(/^state$/);
  },

  async a_policy_is_explained_checked_tried_and_applied() {
    const explain = async (verdict) => {
      await user.fill({ Account: "pump", "Topic or recipient": "plant/7/state" });
      await user.press("Explain");
      await user.sees(`pump@localhost ${verdict} publish to plant/7/state`);
    };
    await user.open("access");
    await explain("may");
    await user.fill({ Policy: "[[rule]]\nwho = 1" });
    await user.press("Check");
    await user.sees(/line 2/i);

    await user.fill({ Policy: POLICY.replace("secret/#", "plant/7/state") });
    await user.open("bans");
    await user.open("access");
    await user.press("Dry run");
    await user.sees("Counting for");
    await pump.publishAsync("plant/7/state", "1", { qos: 1 });
    await user.sees("Line 6 denies it");
    await user.press("Stop the dry run");
    await user.sees("The dry run is over");

    await api("PUT", "/domains/localhost/policy", `# by another\n${POLICY}`);
    await user.press("Apply");
    await user.sees("has been changed since you began");
    await user.press("Apply");
    await page.locator("dialog").waitFor({ state: "detached" });
    await explain("may not");
  },

  async a_device_is_messaged_disconnected_disabled_and_given_a_password() {
    await user.open("things", { address: "juliet@localhost" });

    await user.does("Send a message", { Text: MARKUP }, "Send");
    await juliet.say(" ", "<body>&lt;script");

    await user.open("device", { device: "pump@localhost" });
    await user.does("Disconnect pump-7", {}, "Disconnect");
    await until(() => !pump.connected);
    await user.does("Disable", {}, "Disable");
    await assert.rejects(mqtt("pump", "pump-7"));
    await user.does("Enable", {}, "Enable");
    await user.does("New password", {}, "Set the password");
    await mqtt("pump", "pump-7", { password: await user.takesSecret() });
    await assert.rejects(mqtt("pump", "pump-8"));
    await user.does("Edit roles", { Roles: "a, b", Attributes: "site=north" }, "Save");
    const { roles, attributes } = await api("GET", "/accounts/pump");
    assert.deepEqual([roles, attributes], [["a", "b"], { site: "north" }]);

    await user.follow("Why not?");
    await user.sees("the password was wrong");
  },

  async accounts_are_made_imported_paged_exported_and_deleted() {
    await user.open("accounts");
    await user.does("New account", { Name: "meter" }, "Create");
    await mqtt("meter", "m", { password: await user.takesSecret() });
    await user.press("New account");
    await user.fill({ Name: "meter" });
    await user.press("Create");
    await user.front
      .getByRole("alert")
      .getByText(/already/)
      .waitFor();
    await user.press("Cancel");
    await user.does("Delete meter@localhost", {}, "Delete");
    await user.misses("meter@localhost");

    const lines = Array.from({ length: 60 }, (_, number) => `lamp-${number}@localhost,light`);
    await user.press("Import");
    await user.front.getByLabel("CSV file").setInputFiles({
      name: "fleet.csv",
      mimeType: "text/csv",
      buffer: Buffer.from(["\ufeffjid,roles", ...lines, "x@elsewhere.example,light"].join("\r\n")),
    });
    await user.press("Import");
    await user.sees("The import is done");
    assert.match(await user.front.innerText(), /Created\s+60\s.*Refused\s+1\s.*62\s+x@elsewhere.example/s);
    await user.press("Done");

    await user.fill({ Role: "light" });
    await page.waitForURL(/role=light/);
    await user.settled();
    await user.press("Next");
    await user.sees("51–60");
    await user.press("Previous");
    await user.sees("1–50");

    const [download] = await Promise.all([page.waitForEvent("download"), user.follow("Export")]);
    assert.match((await (await download.createReadStream()).toArray()).join(""), /lamp-59@localhost/);
  },

  async keys_are_made_and_ended() {
    await user.open("keys");
    await user.does("New API key", { Name: "ci", Role: "Operator", Ends: "In a day" }, "Create");
    const headers = { authorization: `Bearer ${await user.takesSecret()}` };
    const status = async () => (await fetch(`${setting.url}api/v1/bans`, { headers })).status;
    assert.equal(await status(), 200);
    await user.does("Remove ci", {}, "Remove");
    assert.equal(await status(), 401);

    await user.does("New registration key", { Name: "batch" }, "Create");
    await user.takesSecret();
    await user.does("Quota of batch", { "Accounts that it may register": "7" }, "Save");
    await user.sees("0 of 7");
    await user.does("Revoke batch", {}, "Revoke");
    await user.sees(/^Revoked$/);
    await user.does("New invitation", {}, "Create");
    assert.match(await user.takesSecret(), /^xmpp:/);
  },

  async a_schema_is_added_tried_and_decodes_a_topic() {
    const file = { "JSON Schema or .proto file": '{"required": ["rpm"]}' };
    const { policy } = await api("GET", "/domains/localhost/policy");
    await user.open("schemas");
    await user.does("Add schema", { Name: "state", ...file }, "Save");
    const topics = [{ filter: "cbor", format: "cbor", schema: "state" }];
    await api("PUT", "/domains/localhost/policy", { ...policy, topics });
    await api("POST", "/streams", { name: "cbor", topics: ["cbor"] });
    await api("POST", "/topics/messages", { topic: "cbor", payload: "oWF0FQ==", encoding: "base64", qos: 1 });
    await user.fill({ Stream: "cbor", ...file });
    await user.press("Try");
    await user.sees("1 record checked, 1 invalid.");
    await user.open("topics", { topic: "cbor" });
    await user.sees('{"t":21}');
    await user.sees("is missing");
    await api("PUT", "/domains/localhost/policy", policy);
    await user.open("schemas");
    await user.does("Remove state", {}, "Remove");
    await user.sees("No schemas");
  },

  async networks_are_banned_and_the_audit_has_it() {
    await user.open("bans");
    await user.does("Ban networks", { "Addresses or networks": "192.0.2.0/24\n2001:db8::/32" }, "Ban");
    await user.does("Lift 192.0.2.0/24", {}, "Lift");
    assert.deepEqual(
      (await api("GET", "/bans")).items.map((ban) => ban.network),
      ["2001:db8::/32"],
    );
    await user.open("audit");
    await user.fill({ "Search by subject": "192.0.2" });
    await user.misses("pump@localhost");
    await user.sees("192.0.2.0/24");
  },

  async a_domain_is_added_changed_and_removed() {
    await user.open("domains");
    await user.does("Add a domain", { Name: "acme.example" }, "Add");
    await user.follow("acme.example");
    await user.does("Edit", { Connections: "5", Isolated: true }, "Save");
    const { quotas, isolated } = await api("GET", "/domains/acme.example");
    assert.deepEqual([quotas.connections, quotas.topics, isolated], [5, null, true]);

    await user.open("topics");
    await user.fill({ Domain: "acme.example" });
    await user.sees("No topics yet");
    await user.open("domains", { domain: "acme.example" });
    await user.does("Remove", { "Type its name to confirm": "acme.example" }, "Remove");
    assert.equal((await api("GET", "/domains")).items.length, 1);
  },

  async the_map_leads_to_a_thing() {
    await user.open("things");
    await user.press("Zoom out");
    await page.locator(".place").click();
    await user.sees("Found by searches");
  },

  async a_room_is_destroyed() {
    await user.open("rooms");
    await user.follow("hall@conference.localhost");
    await user.does("Destroy", {}, "Destroy");
    await user.sees("No rooms");
  },

  async another_server_is_tested() {
    await user.open("federation");
    await user.does("Test a domain", { "Remote domain": "stranger.example" }, "Test");
    await user.sees("It fails at the step policy");
  },
});
