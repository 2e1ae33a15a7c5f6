// What the checks of the console share: Chromium, a user in it, and the API beside it. The argument is console.py's setting.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";

export const setting = JSON.parse(process.argv[2]);
export const require = createRequire(`${setting.modules}/`);

export const PATIENCE_MS = 60_000;

export const browser = await require("playwright-core").chromium.launch({
  executablePath: execSync("command -v chromium").toString().trim(),
  args: ["--no-proxy-server", `--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE ${setting.host}`],
});

/** Errors of scripts, violations of the security policy, alerts and requests to other origins. A check must leave none. */
const faults = [];

/** A request with the token. A text is sent as TOML. */
export async function api(method, path, body) {
  const isText = typeof body === "string";
  const response = await fetch(`${setting.url}api/v1${path}`, {
    method,
    headers: {
      authorization: `Bearer ${setting.token}`,
      ...(body && { "content-type": isText ? "application/toml" : "application/json" }),
    },
    body: isText ? body : JSON.stringify(body),
  });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${path}: ${text}`);
  return text && JSON.parse(text);
}

/** Has console.py kill or start a node. */
export async function please(verb, node) {
  console.log("please", verb, node);
  await once(process.stdin, "data");
}

/** Waits until a condition holds. */
export async function until(holds) {
  const deadline = Date.now() + PATIENCE_MS;
  while (!(await holds())) {
    assert.ok(Date.now() < deadline, `it did not happen: ${holds}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

/** A person with a browser profile of its own, who finds things by their roles and labels. */
export class User {
  static async at(address = setting.url) {
    const user = new User();
    const page = (user.page = await browser.newPage({
      viewport: { width: 1280, height: 800 },
      reducedMotion: "reduce",
    }));
    page.setDefaultTimeout(PATIENCE_MS);
    page.on("pageerror", (error) => faults.push(error.stack));
    page.on(
      "dialog",
      (dialog) => (dialog.type() === "beforeunload" || faults.push(`an alert: ${dialog.message()}`)) && dialog.accept(),
    );
    page.on("request", (request) => new URL(request.url()).hostname === setting.host || faults.push(request.url()));
    // Chromium reports each answer with an error status so, also one that the console expects.
    page.on(
      "console",
      (line) =>
        line.type() === "error" && !line.text().startsWith("Failed to load resource") && faults.push(line.text()),
    );
    await page.goto(address);
    return user;
  }

  static async with(key) {
    const user = await User.at();
    await user.logIn(key);
    return user;
  }

  async logIn(key) {
    await this.fill({ "API key or admin token": key });
    await this.press("Log in");
    await this.page.getByRole("navigation", { name: "Pages" }).waitFor();
  }

  /** The open dialog, or else the page. */
  get front() {
    return this.page.locator("dialog[open], body:not(:has(dialog[open]))");
  }

  /** Opens a page of the console, and waits until it has all its answers. */
  async open(page, query = {}) {
    await this.page.evaluate(
      async (hash) => {
        const opened = new Promise((resolve) => addEventListener("hashchange", resolve, { once: true }));
        if (location.hash === hash) dispatchEvent(new HashChangeEvent("hashchange"));
        else location.hash = hash;
        await opened;
      },
      `#/${page}?${new URLSearchParams(query)}`,
    );
    await this.settled();
  }

  settled() {
    return this.page.waitForFunction(() => !document.querySelector("[aria-busy=true]"));
  }

  button(name) {
    return this.front.getByRole("button", { name, exact: true });
  }

  press(name) {
    return this.button(name).click();
  }

  follow(name) {
    return this.front.getByRole("link", { name, exact: true }).last().click();
  }

  /** Gives fields their values, by their labels. */
  async fill(values) {
    for (const [label, value] of Object.entries(values)) {
      const control = this.front.getByLabel(label, { exact: true }).and(this.page.locator("input, select, textarea"));
      if (typeof value === "boolean") await control.setChecked(value);
      else if (await control.evaluate((element) => element.matches("select"))) await control.selectOption(value);
      else await control.fill(value);
    }
  }

  /** Presses a button, fills its dialog, and confirms that. */
  async does(name, values, verb) {
    await this.press(name);
    const dialog = await this.page.locator("dialog[open]").elementHandle();
    await this.fill(values);
    await this.press(verb);
    await dialog.waitForElementState("hidden");
  }

  /** Closes the dialog that shows a secret, and returns that. */
  async takesSecret() {
    const secret = await this.page.locator("dialog[open] pre").textContent();
    await this.press("Done");
    return secret;
  }

  sees(text) {
    return this.page.getByText(text).filter({ visible: true }).first().waitFor();
  }

  /** Waits until the main part of the page lacks a text. */
  misses(text) {
    return until(
      async () => (await this.page.getByRole("main").getByText(text).filter({ visible: true }).count()) === 0,
    );
  }

  /** Waits for texts, and checks the page with axe, at the width of a phone, and for markup that a text has become. */
  async inspects(what, ...texts) {
    for (const text of texts) await this.sees(text);
    await this.audit(what);
    await this.page.setViewportSize({ width: 360, height: 740 });
    await this.page.waitForFunction(() => document.documentElement.scrollWidth === 360);
    await this.page.setViewportSize({ width: 1280, height: 800 });
    assert.equal(await this.page.locator("body script, main img").count(), 0);
  }

  /** Checks with axe what is shown. The dark theme changes only colours, so it gets the rules for those. */
  async audit(what) {
    if (!(await this.page.evaluate(() => "axe" in globalThis))) await this.page.evaluate(require("axe-core").source);
    for (const [colorScheme, options] of [
      ["dark", { runOnly: ["cat.color"] }],
      ["light", {}],
    ]) {
      await this.page.emulateMedia({ colorScheme });
      const rules = { "color-contrast-enhanced": { enabled: false } };
      const { violations } = await this.page.evaluate((options) => globalThis.axe.run(options), {
        ...options,
        rules,
        resultTypes: ["violations"],
        preload: false,
      });
      assert.deepEqual(
        violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`)),
        [],
        `${what}, ${colorScheme}`,
      );
    }
  }
}

/** Runs checks in their order, and prints a line for each. At the first that fails it prints what the pages say, and ends. */
export async function run(checks) {
  try {
    for (const [name, check] of Object.entries(checks)) {
      await check();
      assert.deepEqual(faults, [], name);
      console.log("ok", name);
    }
  } catch (error) {
    console.error(error, faults);
    for (const page of browser.contexts().flatMap((context) => context.pages()))
      console.error(page.url(), await page.innerText("body"));
    process.exitCode = 1;
  }
  await browser.close();
  process.exit();
}
