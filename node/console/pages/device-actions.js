// What an operator can do to a device or its account. Each action asks first.

import { call } from "../lib/api.js";
import { count, counted, date, readable, sentence, words } from "../lib/format.js";
import { ask, reveal, tell, toast } from "../ui/dialog.js";
import { field, lines, names, pairs, textArea } from "../ui/form.js";
import { facts, notice } from "../ui/parts.js";

/** @typedef {() => void} Done Called after a success. */
/** @typedef {{ roles: string[], attributes: Record<string, string> }} Identity */

const DISOWNED = "The things that it owns lose their owner, tags, rules and twins.";

/** @param {string} to An account, or one of its sessions. */
export function send(to) {
  ask({
    title: `Send a message to ${readable(to)}`,
    about:
      "It comes from the domain, and is stored while the account has no session. To reach a subscription, publish to its topic.",
    fields: textArea("Text", "text", { required: true }),
    verb: "Send",
    run: ({ text }) => call("POST /messages", { body: { to, text } }).then(() => "The message is sent."),
  });
}

/**
 * @param {string} jid An account, or one of its sessions.
 * @param {Done} done
 */
export function disconnect(jid, done) {
  ask({
    title: `Disconnect ${readable(jid)}?`,
    about: `${jid.includes("/") ? "The session ends" : "All sessions of the account end"}. An MQTT session loses its subscriptions and its queue. The device may log in again.`,
    verb: "Disconnect",
    destructive: true,
    run: () => call("DELETE /sessions", { params: { jid } }).then(({ ended }) => `Ended ${counted(ended, "session")}.`),
    done,
  });
}

/**
 * @param {string} account
 * @param {Done} done
 */
export function disable(account, done) {
  ask({
    title: `Disable ${readable(account)}?`,
    about: "All sessions of the account end, and no device can log in to it until it is enabled.",
    verb: "Disable",
    destructive: true,
    run: () =>
      call("POST /accounts/{account}/disable", { params: { account } }).then(() => `Disabled ${readable(account)}.`),
    done,
  });
}

/**
 * @param {string} account
 * @param {Done} done
 */
export function enable(account, done) {
  const run = () =>
    call("POST /accounts/{account}/enable", { params: { account } }).then(() => `Enabled ${readable(account)}.`);
  ask({ title: `Enable ${readable(account)}?`, about: "Its devices can log in again.", verb: "Enable", run, done });
}

/**
 * @param {string} account
 * @param {Done} done
 */
export function newPassword(account, done) {
  ask({
    title: `New password for ${readable(account)}`,
    about: "All sessions of the account end, and the old password stops working.",
    fields: passwordField(),
    verb: "Set the password",
    destructive: true,
    async run({ password }) {
      const made = password ? "" : randomText();
      await call("PUT /accounts/{account}/password", { params: { account }, body: { password: password || made } });
      return made ? () => showPassword(account, made) : `${readable(account)} has a new password.`;
    },
    done,
  });
}

/** @param {Done} done */
export function addAccount(done) {
  ask({
    title: "New account",
    fields: [
      field("Name", "jid", { required: true, hint: "Such as meter-7, or meter-7@example.org." }),
      passwordField(),
      identityFields({ roles: [], attributes: {} }),
    ],
    verb: "Create",
    async run({ jid, password, roles, attributes }) {
      const made = password ? "" : randomText();
      const body = { jid: jid.trim(), password: password || made, roles: names(roles), attributes: pairs(attributes) };
      const { jid: account, warnings = [] } = await call("POST /accounts", { body });
      for (const warning of warnings) toast(warning);
      return made ? () => showPassword(account, made) : `Created ${readable(account)}.`;
    },
    done,
  });
}

/**
 * Sends only the differences, so that a change by another user meanwhile is kept.
 * @param {string} account
 * @param {Identity} before
 * @param {Done} done
 */
export function editIdentity(account, before, done) {
  ask({
    title: `Roles and attributes of ${readable(account)}`,
    about: "Access rules name them. Sessions go on, and have the change at once.",
    fields: identityFields(before),
    verb: "Save",
    async run(values) {
      const [roles, after] = [names(values.roles), pairs(values.attributes)];
      const removed = Object.keys(before.attributes)
        .filter((name) => !Object.hasOwn(after, name))
        .map((name) => [name, null]);
      const changed = Object.entries(after).filter(([name, value]) => before.attributes[name] !== value);
      const body = {
        add_roles: roles.filter((role) => !before.roles.includes(role)),
        remove_roles: before.roles.filter((role) => !roles.includes(role)),
        attributes: Object.fromEntries([...removed, ...changed]),
      };
      const { warnings = [] } = await call("PATCH /accounts/{account}", { params: { account }, body });
      for (const warning of warnings) toast(warning);
      return `Changed ${readable(account)}.`;
    },
    done,
  });
}

/**
 * @param {string} account
 * @param {Done} done
 */
export function deleteAccount(account, done) {
  ask({
    title: `Delete ${readable(account)}?`,
    about: `Its sessions end, and the account is deleted for good. ${DISOWNED} What it has published stays in topics and streams: Erase removes that too.`,
    verb: "Delete",
    destructive: true,
    run: () => call("DELETE /accounts/{account}", { params: { account } }).then(() => `Deleted ${readable(account)}.`),
    done,
  });
}

/**
 * @param {string} account
 * @param {Done} done
 */
export function erase(account, done) {
  const name = readable(account).replace(/@[^@]*$/, "");
  // The filters of which the dialog has said what they take from others.
  let announced = "";
  ask({
    title: `Erase ${readable(account)}?`,
    about: `The account is deleted with its retained values, history, records, dead letters and twin. ${DISOWNED} This cannot be undone.`,
    fields: [
      textArea("Also these topics (optional)", "topics", {
        rows: 2,
        hint: "MQTT filters, one a line, whoever has published there.",
      }),
      field("Type its name to confirm", "name", { required: true }),
    ],
    verb: "Erase",
    destructive: true,
    async run(values) {
      if (![name, readable(account)].includes(values.name.trim())) throw new Error(`that is not ${name}`);
      // The operator confirms what the preview finds.
      const body = { account, topics: lines(values.topics), allow_broad: true };
      if (body.topics.length > 0 && values.topics !== announced) {
        const { of_others: others, broad_topics: broad } = await call("POST /erasures/preview", { body });
        announced = values.topics;
        const doubt = broad.length > 0 ? `, and ${broad[0]} may match a whole fleet` : "";
        const warning = `this also erases ${counted(others, "value")} of others${doubt}`;
        if (others > 0 || doubt) throw new Error(`${warning}. Press Erase again to do that`);
      }
      const it = await call("POST /erasures", { body });
      const removed = Object.entries(it.removed ?? {}).map(([what, number]) => [words(what), count(number)]);
      return () =>
        tell(
          `${readable(account)} is erased`,
          facts({ ...Object.fromEntries(removed), "Off the disks by": it.off_disks_by && date(it.off_disks_by) }),
          it.not_reached.length > 0 && notice("warn", "Not reached", it.not_reached.map(sentence).join("\n")),
        );
    },
    done,
  });
}

/**
 * @param {{ device: string, id: string }} body
 * @param {Done} done
 */
export function revoke(body, done) {
  ask({
    title: "Revoke this certificate?",
    about: "Its connections end, and it logs in at no node of the cluster.",
    verb: "Revoke",
    destructive: true,
    run: () => call("POST /certificates/revoked", { body }).then(() => "The certificate is revoked."),
    done,
  });
}

const passwordField = () =>
  field("Password", "password", {
    type: "password",
    autocomplete: "new-password",
    hint: "Leave it empty to get a random one.",
  });

/** @param {Identity} identity */
function identityFields({ roles, attributes }) {
  const written = Object.entries(attributes).map((pair) => pair.join("="));
  return [
    field("Roles", "roles", { value: roles.join(", "), hint: "Separated by commas." }),
    textArea("Attributes", "attributes", { value: written.join("\n"), rows: 3, hint: "One name=value in each line." }),
  ];
}

/** 128 random bits. */
export const randomText = () =>
  Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");

/** @type {(account: string, password: string) => void} */
const showPassword = (account, password) =>
  reveal(`The password of ${readable(account)}`, password, "Copy it now. It is not stored, and cannot be shown again.");
