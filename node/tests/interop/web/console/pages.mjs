// Each page: what it shows, axe in both themes, the width of a phone, the keyboard, and rest in a hidden tab.

import assert from "node:assert/strict";

import { api, run, setting, until, User } from "./browser.mjs";
import { MARKUP, populate } from "./fleet.mjs";

/** Each page with its query, and texts that it shows of the fleet. */
const PAGES = [
  ["overview", {}, "Everything works.", /^MQTT 2$/, /^XMPP 1$/],
  ["devices", {}, "pump@localhost/pump-7", MARKUP],
  [
    "device",
    { device: "pump@localhost/pump-7" },
    "plant/7/command",
    "plant/7/gone",
    "machine",
    "MQTT 5.0 over TCP",
    "No stream has records of it",
    "secret/plans",
    MARKUP,
  ],
  [
    "why-not",
    { device: "pump-7", topic: "secret/plans" },
    "The access rules refuse it",
    "The rule in line 6 denies it.",
    "Refusal",
  ],
  ["topics", { topic: "plant/7/state" }, "Last and retained value", /^bar 2.75$/, '{"bar":2.5,'],
  ["topics", { topic: "<script>" }, MARKUP],
  ["topics", { view: "live" }, "Waiting for a publish"],
  ["things", {}, "1 with a position.", MARKUP],
  ["things", { address: "juliet@localhost" }, "44.50000, 11.25000"],
  ["schemas", {}, "No schemas", "Try a schema"],
  ["rooms", {}, "hall@conference.localhost"],
  ["rooms", { address: "hall@conference.localhost" }, "<script>", "Moderator"],
  ["accounts", {}, "<script>@localhost", MARKUP],
  ["access", {}, "Policy of localhost"],
  ["trust", {}, "The trust provider is off", "[trust] enabled"],
  ["keys", {}, "No API keys", "No registration keys"],
  ["bans", {}, "192.0.2.0/24"],
  ["audit", {}, "Apply policy"],
  ["cluster", {}, "Every node answers"],
  ["node", {}, "gateway.mqtt.listen", "SCRAM-SHA-1", "The first ends", "Backups"],
  ["domains", {}, "localhost"],
  ["domains", { domain: "localhost" }, "No quota"],
  ["federation", {}, "No streams with other servers"],
];

const user = await User.at();
const { page } = user;
const focused = () => page.evaluate(() => document.activeElement.ariaLabel ?? document.activeElement.textContent);

await run({
  async the_page_comes_with_a_strict_policy() {
    const { headers } = await fetch(setting.url);
    assert.match(headers.get("content-security-policy"), /^default-src 'none'; script-src 'self'; style-src 'self';/);
    assert.equal(headers.get("x-content-type-options"), "nosniff");
    await user.sees("API key or admin token");
    await user.audit("login");
    await user.logIn(setting.token);
  },

  async empty_pages_say_what_to_do() {
    await user.sees("No device is connected");
    await user.sees(/The broker has \d+ accounts/);
    assert.doesNotMatch(await page.getByRole("navigation").innerText(), /Rooms|Federation/);
    for (const [name, advice] of Object.entries({
      topics: "with its first publish",
      rooms: "by joining it",
      things: "into the registry",
      nowhere: "no page at this address",
    })) {
      await user.open(name);
      await user.sees(advice);
    }
  },

  async each_page_shows_the_fleet_passes_axe_and_fits_a_phone() {
    await populate();
    await api("POST", "/bans", { networks: ["192.0.2.0/24"] });
    for (const [name, query, ...texts] of PAGES) {
      await user.open(name, query);
      for (const text of texts) await user.sees(text);
      await user.audit(name);
      await page.setViewportSize({ width: 360, height: 740 });
      // Plots and the map follow the width with the next frame.
      await page.waitForFunction(() => document.documentElement.scrollWidth === 360);
      await page.setViewportSize({ width: 1280, height: 800 });
    }
    assert.equal(await page.locator("body script, main img").count(), 0);
  },

  async a_phone_has_a_menu() {
    await page.setViewportSize({ width: 360, height: 740 });
    await user.press("Menu");
    await user.audit("menu");
    await user.follow("Devices");
    await page.getByRole("navigation", { name: "Pages" }).waitFor({ state: "hidden" });
    await page.setViewportSize({ width: 1280, height: 800 });
  },

  async the_keyboard_finds_a_device_and_works_a_dialog() {
    await user.open("devices");
    assert.equal(await focused(), "Devices");
    await page.keyboard.press("/");
    await page.keyboard.type("T>ALERT");
    await page.waitForURL(/ALERT/);
    await user.settled();
    await user.misses("pump-7");
    while ((await focused()) !== `<script>@localhost/${MARKUP}`) await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");
    await user.sees(`Session ${MARKUP}`);

    await user.button("Disable").focus();
    // The focus outlives the page's next reading.
    await page.waitForResponse(/devices\/details/);
    await page.keyboard.press("Enter");
    assert.equal(await focused(), "Cancel");
    await user.audit("dialog");
    await page.keyboard.press("Escape");
    assert.equal(await focused(), "Disable");
  },

  async a_chosen_theme_is_kept() {
    const scheme = () => page.evaluate(() => getComputedStyle(document.documentElement).colorScheme);
    await user.press("Switch between light and dark");
    await page.reload();
    assert.equal(await scheme(), "dark");
  },

  async a_hidden_tab_asks_nothing() {
    const hide = (value) =>
      page.evaluate((value) => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
      }, value);
    await page.clock.install();
    await page.reload();
    const stream = page.waitForRequest(/topics\/live/);
    await user.open("topics", { topic: "plant/7/state" });
    await user.sees(/^Live$/);
    await hide(true);
    const request = await stream;
    await until(() => request.failure());

    const asked = await page.evaluateHandle(() => {
      const [addresses, real] = [[], fetch];
      globalThis.fetch = (address, options) => addresses.push(address) && real(address, options);
      return addresses;
    });
    await page.clock.runFor(60_000);
    assert.deepEqual(await asked.jsonValue(), []);
    await hide(false);
    assert.ok((await asked.jsonValue()).some((address) => address.includes("topics/live")));
  },
});
