// A maker's plain MQTT devices: found by conditions, changed together, charted, commanded, updated and erased.

import assert from "node:assert/strict";
import { once } from "node:events";

import { api, run, setting, until, User } from "./browser.mjs";
import { MARKUP, mqtt } from "./fleet.mjs";

await api("POST", "/streams", { name: "heat", topics: ["heat/#"] });
for (const [jid, site] of [
  ["hp-10", "north"],
  ["hp-9", "north"],
  ["hp-100", MARKUP],
])
  await api("POST", "/accounts", { jid, password: setting.password, attributes: { site } });
const [pump, other] = [await mqtt("hp-9", "a", { keepalive: 45 }), await mqtt("hp-100", "b")];
await other.publishAsync("heat/hp-9/state", '{"celsius":999}', { qos: 1 });
await pump.publishAsync("heat/hp-9/state", '{"celsius":20,"fan":{"rpm":800}}', { qos: 1 });
const firstReading = Date.now();

const user = await User.with(setting.token);
const { page } = user;
const listed = () => page.getByRole("table", { name: "Devices" }).getByRole("link").allTextContents();

async function downloaded(action) {
  const [download] = await Promise.all([page.waitForEvent("download"), action]);
  return (await (await download.createReadStream()).toArray()).join("");
}

await run({
  async the_list_is_sorted_counted_filtered_and_exported() {
    await user.open("devices", { where: "name=hp-*", sort: "name" });
    assert.deepEqual(await listed(), ["hp-9@localhost/a", "hp-10@localhost", "hp-100@localhost/b"]);
    await user.fill({ Condition: "ofline_for>1d" });
    await user.press("Apply");
    await page.getByRole("alert").getByText("offline_for").waitFor();
    await user.fill({ Condition: "", "Count by": "attribute.site" });
    await user.press("Apply");
    await user.inspects("totals", "3 devices", "2 online", MARKUP);
    await user.press("north 2");
    await user.sees("2 devices");
    assert.deepEqual((await downloaded(user.follow("Export"))).match(/^hp-\d+/gm), ["hp-9", "hp-10"]);
  },

  async a_selection_is_changed_and_commanded() {
    await user.settled();
    await user.fill({ "Select hp-10@localhost": true });
    await user.does("Change roles", { Add: "silent" }, "Change roles");
    assert.deepEqual(
      (await api("GET", "/accounts?role=silent")).items.map(({ jid }) => jid),
      ["hp-10@localhost"],
    );
    await user.press("Select this page");
    await user.inspects("selection", "2 selected");
    await user.does("Command", { Topic: "heat/${name}/do", Payload: "log" }, "Command");
    await user.follow("hp-10@localhost");
    await user.sees("It has never connected");
    await user.sees("Not sent yet");
    const [{ id }] = (await api("GET", "/commands?device=hp-10")).items;
    await user.does(`Cancel command ${id}`, {}, "Take it back");
    await user.sees(/^Cancelled$/);
  },

  async one_page_has_the_connection_a_chart_with_its_gap_and_an_answer() {
    const [[, , { properties }]] = await Promise.all([
      once(pump, "message"),
      pump.subscribeAsync("heat/hp-9/do", { qos: 1 }),
    ]);
    const { responseTopic, correlationData } = properties;
    await pump.publishAsync(responseTopic, MARKUP, { qos: 1, properties: { correlationData } });
    // A gap is longer than a step, which here is below a second.
    await until(() => Date.now() > firstReading + 1000);
    await pump.publishAsync("heat/hp-9/state", '{"celsius":21.5,"fan":{"rpm":950}}', { qos: 1 });
    await user.open("device", { device: "hp-9@localhost/a", range: "5m" });
    await user.inspects("device", "45 s", "From 2 records", /^celsius .* 21.5$/, "Answered", MARKUP);
    assert.equal((await page.locator(".plot .lone").getAttribute("d")).match(/M/g).length, 2);
    assert.equal(await user.button("Send a message").count(), 0);
    await user.fill({ Field: "fan.rpm · heat/hp-9/state" });
    await user.sees(/^fan.rpm .* 950$/);
    await user.fill({ Time: "Last month" });
    await user.sees("the mean of each 2 h");

    await user.follow("heat");
    await user.sees('"celsius":21.5');
    await user.misses('"celsius":999');
    await user.fill({ Device: "", From: "1h", "Topic filter": "heat/+/state" });
    await user.press("Filter");
    await user.sees('"celsius":999');
  },

  async the_conditions_of_the_list_become_a_rollout() {
    await user.open("devices", { where: "role=silent" });
    await user.does(
      "Roll out",
      { Name: "v2", "Kind of job": "Command", Topic: "heat/${name}/do", Payload: "up" },
      "Add",
    );
    await user.sees("0 of 1");
    await user.follow("hp-10@localhost");
    await page.getByRole("table", { name: "Jobs" }).getByText("v2").waitFor();
  },

  async a_device_is_erased() {
    await user.open("device", { device: "hp-9@localhost" });
    await user.does("Erase", { "Type its name to confirm": "hp-9" }, "Erase");
    await user.sees("Off the disks by");
    await user.press("Done");
    await user.sees("It has neither an account nor a session");
    await user.misses("Readings");
    assert.deepEqual((await api("GET", "/streams/heat/series?publisher=hp-9")).series, []);
  },

  async a_backup_is_downloaded_and_listed() {
    await user.open("node");
    assert.match(await downloaded(user.does("Download a backup", {}, "Download")), /ustar/);
    await until(async () => (await api("GET", "/audit?act=backup")).items.length > 0);
    await user.open("node");
    await page.getByRole("table", { name: "Backups" }).waitFor();
    await page.locator("dt:text('A restore reaches') + dd time").waitFor();
  },
});
