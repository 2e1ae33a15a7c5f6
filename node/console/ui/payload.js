// The content of messages: as text, as bytes, and as numbers.

import { h } from "../lib/dom.js";
import { bytes, clipped, sentence } from "../lib/format.js";
import { badge, muted, notice } from "./parts.js";

/** @import { Schema } from "../types.js" */
/** @typedef {Schema<"TopicMessage">} Message */
/** @typedef {Pick<Message, "payload" | "encoding" | "bytes" | "decoded" | "invalid"> & { truncated?: boolean }} Carrier A message or a record. */

/** The most characters of a payload that are laid out, and the most numbers that are taken from one. */
const [SHOWN_MAX, NUMBERS_MAX] = [20_000, 50];

/** The beginning of a payload, for one line. @param {Carrier} message */
export function preview(message) {
  const shown = message.decoded ?? text(message);
  const beginning = shown ? h("code", { class: "preview" }, clipped(shown, 160)) : muted("empty");
  return message.invalid ? [badge("invalid", "warn"), " ", beginning] : beginning;
}

/** What is wrong with a payload, what its format makes of it, and itself. @param {Carrier} message */
export function payload(message) {
  return [
    message.invalid && notice("warn", "Invalid", sentence(message.invalid)),
    message.decoded && block(message.decoded, message),
    block(text(message), message),
  ];
}

/**
 * @param {string} whole
 * @param {Carrier} message
 */
function block(whole, message) {
  const isCut = message.truncated || whole.length > SHOWN_MAX;
  return h(
    "pre",
    { class: "payload", tabindex: 0 },
    whole.slice(0, SHOWN_MAX) || muted("empty"),
    isCut && muted(`… ${bytes(message.bytes)} in all`),
  );
}

/**
 * The numbers in a payload: itself, with an empty name, or the fields of a JSON object by their paths.
 * @param {Message} message
 * @returns {Map<string, number>}
 */
export function numbers(message) {
  /** @type {(value: unknown, path: string[]) => [string, number][]} */
  const collect = (value, path) => {
    if (typeof value === "number") return Number.isFinite(value) ? [[path.join("."), value]] : [];
    if (typeof value !== "object" || !value || path.length > 2) return [];
    // The place of a record of SenML or a metric of Sparkplug differs between messages; its name does not.
    const { n, v, name, alias, value: reading } = /** @type {Record<string, unknown>} */ (value);
    const label = message.decoded && path.length > 0 && (v ?? reading) !== undefined ? (n ?? name ?? alias) : undefined;
    if (label !== undefined) return collect(v ?? reading, [String(label)]);
    return Object.entries(value).flatMap(([name, inner]) => collect(inner, [...path, name]));
  };
  try {
    const json = message.decoded ?? (message.encoding === "text" ? message.payload : "null");
    // Firmware in C often sends the NUL that ends its string.
    return new Map(collect(JSON.parse(json.replaceAll("\0", " ")), []).slice(0, NUMBERS_MAX));
  } catch {
    return new Map();
  }
}

/** Text as it is, and other bytes in hexadecimal. @param {Carrier} message */
function text({ encoding, payload }) {
  if (encoding === "text") return payload;
  return Array.from(atob(payload.slice(0, SHOWN_MAX)), (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join(
    " ",
  );
}
