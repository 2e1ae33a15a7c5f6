// Streams, consumers and sinks: from the empty page to a sink that waits, with axe and at the width of a phone.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";

import { api, run, setting, until, User } from "./browser.mjs";
import { MARKUP } from "./fleet.mjs";

/** The target of the sink, which answers with this status. */
let status = 200;
const target = createServer((request, response) => request.resume().on("end", () => response.writeHead(status).end()));
await once(target.listen(0, setting.host), "listening");

const publish = (payload) => api("POST", "/topics/messages", { topic: "plant/7/state", payload, qos: 1 });
const lagOf = async (path) => (await api("GET", path)).lag;

const user = await User.with(setting.token);
const { page } = user;

async function inspect(what, ...texts) {
  for (const text of texts) await user.sees(text);
  await user.audit(what);
  await page.setViewportSize({ width: 360, height: 740 });
  await page.waitForFunction(() => document.documentElement.scrollWidth === 360);
  await page.setViewportSize({ width: 1280, height: 800 });
  assert.equal(await page.locator("body script, main img").count(), 0);
}

await run({
  async a_stream_is_added_and_shows_its_records() {
    await user.open("streams");
    await user.sees("No streams");
    await user.does("Add a stream", { Name: "readings", Topics: "plant/#", "Keep for": "7d" }, "Add");
    for (const payload of ['{"bar":2.5}', MARKUP]) await publish(payload);
    await user.follow("readings");
    await user.does("Add a consumer", { Name: "billing", Ordered: true }, "Add");
    await user.does(
      "Add a sink",
      {
        Name: "hook",
        Target: `http://${setting.host}:${target.address().port}/`,
        "Password (optional)": "hunter2",
        "Begin at": "end",
      },
      "Add",
    );
    await inspect("stream", "Kept for 7d", '{"bar":2.5}', MARKUP, "billing", "hook");
  },

  async a_consumer_is_moved_and_removed() {
    await user.follow("billing");
    await user.sees("$queue/readings/billing");
    assert.equal(await lagOf("/streams/readings/consumers/billing"), 2);
    await user.does("Move", { "Go on at": "end" }, "Move");
    assert.equal(await lagOf("/streams/readings/consumers/billing"), 0);
    await user.does("Remove", {}, "Remove");
    await user.sees("A client makes one by subscribing");
  },

  async a_sink_shows_its_dead_letters_and_why_it_waits() {
    await user.follow("hook");
    await user.does(
      "Edit",
      { "Columns (optional)": "time\nbar:float=/bar", "Conditions (optional)": "/bar > 1" },
      "Save",
    );
    await user.sees("/bar > 1");
    await user.does("Edit", { "Conditions (optional)": "" }, "Save");
    await user.misses("/bar > 1");
    await api("POST", "/sinks/hook/seek", { to: "beginning" });
    await until(async () => (await api("GET", "/sinks/hook")).dead_letters === 1);
    status = 503;
    await publish('{"bar":3}');
    await until(async () => (await api("GET", "/sinks/hook")).problem?.includes("503"));
    await user.open("overview");
    await user.follow("hook");
    await inspect("sink", "503", "the payload is not JSON", "***");
    await user.misses("hunter2");
    await user.does("Test", { Topic: "plant/8/state", Payload: '{"bar":17.25}' }, "Test");
    await user.sees("17.25");
    await user.press("Done");
    await user.open("streams");
    await inspect("streams", "waits", "503");
  },

  async a_stream_is_removed_after_its_sink() {
    await user.follow("hook");
    await user.does("Remove", {}, "Remove");
    await user.sees("A sink writes a stream");
    await user.does("Remove", { "Type its name to confirm": "readings" }, "Remove");
    await user.sees("No streams");
  },
});
