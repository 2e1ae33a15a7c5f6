// The content of messages: as text, as bytes, and as numbers.

import { h } from "../lib/dom.js";
import { bytes, clipped } from "../lib/format.js";
import { muted } from "./parts.js";

/** @import { Schema } from "../types.js" */
/** @typedef {Schema<"TopicMessage">} Message */
/** @typedef {Pick<Message, "payload" | "encoding" | "bytes"> & { truncated?: boolean }} Carrier A message or a record. */

/** The most characters of a payload that are laid out, and the most numbers that are taken from one. */
const [SHOWN_MAX, NUMBERS_MAX] = [20_000, 50];

/** The beginning of a payload, for one line. @param {Carrier} message */
export function preview(message) {
  return message.bytes === 0 ? muted("empty") : h("code", { class: "preview" }, clipped(text(message), 160));
}

/** A payload in a block. @param {Carrier} message */
export function payload(message) {
  const whole = text(message);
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
    return Object.entries(value).flatMap(([name, inner]) => collect(inner, [...path, name]));
  };
  try {
    return new Map(message.encoding === "text" ? collect(JSON.parse(message.payload), []).slice(0, NUMBERS_MAX) : []);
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
