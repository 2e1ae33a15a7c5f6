// A thing from its label to its removal, with axe and at the width of a phone.

import assert from "node:assert/strict";

import { api, run, setting, User } from "./browser.mjs";
import { MARKUP, xmpp } from "./fleet.mjs";

const user = await User.with(setting.token);
const { page } = user;

/** What the lamp has been told to set. */
const orders = [];

/** Connects a lamp that accepts the bridge, and agrees to every request. */
async function connectLamp() {
  const { say, socket } = await xmpp("lamp");
  let rest = "";
  socket.on("data", (text) => {
    const stanzas = (rest + text).split("</iq>");
    rest = stanzas.pop();
    for (const stanza of stanzas.map((it) => it.slice(it.lastIndexOf("<iq")))) {
      const [id, seqnr] = ["id", "seqnr"].map((name) => new RegExp(` ${name}='([^']*)'`).exec(stanza)?.[1]);
      if (stanza.includes("<set ")) orders.push(stanza);
      socket.write(`<iq type='result' id='${id}' to='things.localhost'/>`);
      const field = `<string name='Scene' value='${MARKUP.replaceAll("<", "&lt;")}' momentary='true'/>`;
      const values = `<node nodeId=''><timestamp value='2026-01-02T15:22:33Z'>${field}</timestamp></node>`;
      const fields = `<fields xmlns='urn:xmpp:iot:sensordata' seqnr='${seqnr}' done='true'>${values}</fields>`;
      if (seqnr) socket.write(`<message to='things.localhost'>${fields}</message>`);
    }
  });
  const bridge = "<bridge xmlns='urn:heronry:things:0' generation='xep'/>";
  await say(`<presence/><iq type='set' id='bridged' to='things.localhost'>${bridge}</iq>`, "bridged");
}

async function importFile(text) {
  await user.press("Import");
  await page
    .getByLabel("CSV file")
    .setInputFiles({ name: "things.csv", mimeType: "text/csv", buffer: Buffer.from(text) });
  await user.press("Import");
}

await run({
  async a_thing_is_added_and_claimed_by_its_label() {
    await user.open("things");
    const lamp = { Account: "lamp", Tags: "SN=1042\nKEY=k\nV=1.5", "Password (optional)": setting.password };
    await user.does("Add a thing", lamp, "Add");
    const label = await user.takesSecret();
    await user.press("Claim a thing");
    await user.fill({ "Code on the label": label.replace("1042", "1043"), Owner: "juliet" });
    await user.press("Claim");
    await user.sees("No unclaimed thing has exactly these tags");
    await user.fill({ "Code on the label": label });
    await user.press("Claim");
    await user.sees("only its owner may");
    assert.equal((await api("GET", "/things/lamp")).owner, "juliet@localhost");
  },

  async it_is_read_and_controlled_and_a_guest_gets_a_rule() {
    await connectLamp();
    await user.does("Read", {}, "Read");
    await user.front.getByText(MARKUP).waitFor();
    await user.press("Done");
    await user.does("Control", { Values: "On=true" }, "Set");
    assert.match(orders.pop(), /<boolean name='On' value='true'/);

    await user.press("Control");
    await user.fill({ Values: "On=false", "As (optional)": "romeo" });
    await user.press("Set");
    await user.sees("allows romeo@localhost that");
    await user.press("Cancel");
    await user.follow("juliet@localhost");
    await user.inspects("owner", "What this account owns", "romeo@localhost", "lamp@localhost");
    await user.follow("lamp@localhost");
    await user.inspects("thing", "Open questions", MARKUP);
    await user.does("Allow romeo@localhost to control", { "Only these fields (optional)": "On" }, "Save");
    await user.misses("Open questions");
    assert.deepEqual(orders, []);
    await user.does("Control", { Values: "On=false", "As (optional)": "romeo" }, "Set");
    assert.match(orders.pop(), /value='false'/);
    await user.does("Add a rule", { Who: "role:service" }, "Save");
    await user.does("Delete the rule for role:service to read", {}, "Delete");
    assert.deepEqual(
      (await api("GET", "/things/lamp/rules")).rules.map(({ who }) => who),
      ["romeo@localhost"],
    );
    await user.does("Delete all", {}, "Delete");
    await user.sees("only its owner may");
  },

  async its_desired_state_is_edited() {
    await user.does("Edit the desired state", { Values: "Level=40\nScene=evening" }, "Save");
    await user.inspects("desired state", '"evening"');
    await user.does("Edit the desired state", { Values: "Level=40" }, "Save");
    assert.deepEqual((await api("GET", "/things/lamp/state")).desired, { Level: 40 });
  },

  async a_rollout_is_added_resumed_and_removed() {
    await user.open("rollouts");
    await user.does("Add a rollout", { Name: "v2", Target: "SN=10*\nV<2", Job: JSON.stringify({ a: MARKUP }) }, "Add");
    await user.inspects("rollout", "lamp@localhost", "0 of 1");
    await user.does("Resume", {}, "Resume");
    while ((await api("GET", "/rollouts/v2")).jobs.sent === 0) await page.waitForTimeout(50);
    await user.does("Cancel the rollout", {}, "Cancel the rollout");
    await user.open("rollouts");
    await user.inspects("rollouts", "Cancelled");
    await user.follow("v2");
    await user.does("Remove", {}, "Remove");
    await user.sees("There are no rollouts");
    await user.open("things");
    await user.follow("lamp@localhost");
  },

  async it_is_disowned_and_removed() {
    await user.does("Disown", {}, "Disown");
    await user.sees("Not claimed");
    await api("PUT", "/domains/localhost/policy", '[[rule]]\nwho = ["role:maker"]\nallow = ["read"]\nthings = ["*"]');
    await user.open("device", { device: "lamp@localhost" });
    await user.sees("role:maker");
    await user.does("Remove", {}, "Remove");
    await user.sees("No things are registered");
  },

  async a_batch_is_imported_unless_it_has_a_mistake() {
    await importFile("jid;SN;LAT\na;1;52,5\nb;2;north\n");
    await user.sees("the tag LAT is not a number");
    await user.press("Done");
    assert.deepEqual((await api("GET", "/things")).items, []);
    await importFile("jid;SN;LAT\na;1;52,5\nb;2;52,6\n");
    await user.sees("The import is done");
    await user.press("Done");
    await user.sees("b@localhost");
  },
});
