// The ways in and out, what each role is offered, and a node that goes and comes back.

import assert from "node:assert/strict";

import { api, please, run, setting, User } from "./browser.mjs";
import { populate } from "./fleet.mjs";

/** Actions by the least role that has them, and whether they need the whole cluster: page, query and button. */
const ACTIONS = [
  ["operator", false, "device", { device: "pump@localhost" }, "Disable"],
  ["operator", false, "why-not", { device: "pump-7" }, "Start the trace"],
  ["operator", false, "topics", { topic: "plant/7/state" }, "Clear"],
  ["operator", false, "things", {}, "Claim a thing"],
  ["operator", false, "things", { address: "juliet@localhost" }, "Remove"],
  ["operator", false, "rooms", { address: "hall@conference.localhost" }, "Destroy"],
  ["operator", false, "accounts", {}, "Import"],
  ["operator", false, "devices", {}, "Select this page"],
  ["administrator", true, "node", {}, "Download a backup"],
  ["operator", true, "bans", {}, "Ban networks"],
  ["administrator", false, "access", {}, "Apply"],
  ["administrator", false, "keys", {}, "New API key"],
  ["administrator", false, "domains", { domain: "localhost" }, "Edit"],
  ["administrator", true, "domains", {}, "Add a domain"],
  ["administrator", true, "federation", {}, "Test a domain"],
  ["administrator", true, "cluster", {}, "Rebalance"],
];
const ROLES = ["reader", "operator", "administrator"];

const addKey = async (name, role, domain) => (await api("POST", "/api-keys", { name, role, domain })).secret;

const user = await User.at(setting.link);
const { page } = user;

async function logOut() {
  await user.does("Log out", {}, "Log out");
  await user.sees("API key or admin token");
}

await run({
  async a_link_logs_in_once() {
    await user.sees("The broker itself works.");
    assert.doesNotMatch(page.url(), /link/);
    await logOut();
    await page.goto(setting.link);
    await page.getByRole("alert").getByText(/link/).waitFor();
  },

  async a_wrong_key_is_refused_in_words() {
    await user.fill({ "API key or admin token": "wrong" });
    await user.press("Log in");
    await page.locator("form").getByRole("alert").getByText(/key/).waitFor();
  },

  async the_identity_provider_leads_back_to_the_page() {
    const { OAuth2Server } = await import(`${setting.modules}/oauth2-mock-server/dist/index.mjs`);
    const provider = new OAuth2Server();
    provider.issuer.url = `http://${setting.host}:${setting.ports.provider}`;
    await provider.issuer.keys.generate("RS256");
    provider.service.on("beforeTokenSigning", (token) =>
      Object.assign(token.payload, { email: "ann@example.org", groups: ["staff"] }),
    );
    await provider.start(setting.ports.provider, setting.host);

    await page.goto(`${setting.url}#/bans`);
    await user.follow("Log in with single sign-on");
    await user.sees("oidc:ann@example.org");
    await user.does("Ban networks", { "Addresses or networks": "192.0.2.1" }, "Ban");
    await logOut();
  },

  async each_role_is_offered_what_it_may_do_and_is_refused_nothing() {
    await populate();
    const refused = [];
    page.on("response", (response) => response.status() === 403 && refused.push(response.url()));
    for (const [role, domain] of [["reader"], ["operator"], ["reader", "localhost"], ["administrator", "localhost"]]) {
      await user.logIn(await addKey(role, role, domain));
      const pages = await page.locator("header nav a").evaluateAll((links) => links.map((link) => link.hash.slice(2)));
      assert.equal(pages.includes("cluster"), !domain);
      for (const name of ["overview", "devices", "things", "audit"]) await user.open(name);
      for (const [least, needsCluster, name, query, button] of ACTIONS) {
        await user.open(name, query);
        const isOffered = ROLES.indexOf(role) >= ROLES.indexOf(least) && !(needsCluster && domain);
        assert.equal(await user.button(button).count(), Number(isOffered), `${button} for ${role} of ${domain}`);
      }
      await logOut();
    }
    assert.deepEqual(refused, []);
  },

  async a_session_that_ends_goes_on_where_it_was() {
    await user.logIn(await addKey("brief", "reader"));
    await user.open("cluster");
    await api("DELETE", "/api-keys/brief");
    await user.sees("Your session has ended.");
    await user.logIn(setting.token);
    await user.sees("Every node answers");
  },

  async a_node_that_is_lost_is_said_to_be_and_comes_back() {
    await user.open("topics", { view: "live" });
    await user.sees(/^Live$/);
    await please("kill", 0);
    await user.sees("This node has not answered since");
    await user.sees("Reconnecting");
    await please("start", 0);
    await user.misses("This node has not answered since");
    await user.sees(/^Live$/);
    await api("POST", "/topics/messages", { topic: "again", payload: "here we are" });
    await user.sees("here we are");
  },
});
