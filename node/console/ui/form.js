// Fields, and forms that say why they have failed.

import { h, show } from "../lib/dom.js";
import { icon } from "./icons.js";
import { failure } from "./view.js";

/** @import { Attributes, Content } from "../lib/dom.js" */
/** @typedef {Record<string, string>} Values What the fields have, by name. A box that is not ticked is absent. */
/** @typedef {Attributes & { hint?: string }} FieldOptions */

let lastId = 0;

/**
 * A control with its label and its hint.
 * @param {string} label
 * @param {HTMLElement} control
 * @param {string} [hint]
 */
function labelled(label, control, hint) {
  control.id = `field-${++lastId}`;
  if (hint) control.setAttribute("aria-describedby", `${control.id}-hint`);
  const isBox = control.matches("[type=checkbox]");
  const parts = [h("label", { for: control.id }, label), control];
  return h(
    "div",
    { class: isBox ? "field check" : "field" },
    isBox ? parts.reverse() : parts,
    hint && h("p", { class: "muted small", id: `${control.id}-hint` }, hint),
  );
}

/**
 * @param {string} label
 * @param {string} name
 * @param {FieldOptions} [options] Attributes of the `input`, and a hint.
 */
export function field(label, name, { hint, ...attributes } = {}) {
  return labelled(
    label,
    h("input", { name, autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes }),
    hint,
  );
}

/**
 * @param {string} label
 * @param {string} name
 * @param {FieldOptions & { value?: string }} [options]
 */
export function textArea(label, name, { hint, value, ...attributes } = {}) {
  return labelled(label, h("textarea", { name, rows: 4, spellcheck: "false", ...attributes }, value), hint);
}

/**
 * @param {string} label
 * @param {string} name
 * @param {[value: string, label: string][]} choices
 * @param {{ value?: string, hint?: string }} [options]
 */
export function choice(label, name, choices, { value, hint } = {}) {
  return labelled(label, h("select", { name }, optionsOf(choices, value)), hint);
}

/**
 * A choice that takes effect at once.
 * @param {string} label
 * @param {[value: string, label: string][]} choices
 * @param {string | undefined} value
 * @param {(value: string) => void} changed
 */
export function picker(label, choices, value, changed) {
  return h(
    "select",
    { "aria-label": label, onchange: (event) => changed(event.target.value) },
    optionsOf(choices, value),
  );
}

/**
 * @param {[value: string, label: string][]} choices
 * @param {string} [chosen]
 */
function optionsOf(choices, chosen) {
  return choices.map(([value, label]) => h("option", { value, selected: value === chosen }, label));
}

/**
 * A field that reports its text when the typing pauses. The key `/` leads to it.
 * @param {string} label
 * @param {string | undefined} value
 * @param {(text: string) => void} changed
 */
export function searchBox(label, value, changed) {
  let timer = 0;
  const input = h("input", {
    type: "search",
    "aria-label": label,
    placeholder: label,
    value,
    spellcheck: "false",
    autocapitalize: "off",
  });
  input.oninput = () => {
    clearTimeout(timer);
    timer = setTimeout(() => input.isConnected && changed(input.value.trim()), 200);
  };
  return h("div", { class: "search" }, icon("search"), input);
}

/**
 * A form that is submitted once at a time. What `submit` throws is shown above its last element, or below its only one.
 * @param {(values: Values, form: HTMLFormElement) => unknown} submit
 * @param {Content[]} content
 */
export function form(submit, ...content) {
  const alert = h("div", { role: "alert", hidden: true });
  const element = h("form", { class: "stack" }, content);
  element.insertBefore(alert, element.childElementCount > 1 ? element.lastChild : null);
  element.onsubmit = async (event) => {
    event.preventDefault();
    if (element.ariaBusy) return;
    const pressed = event.submitter;
    element.ariaBusy = "true";
    pressed?.setAttribute("aria-disabled", "true");
    alert.hidden = true;
    try {
      await submit(/** @type {Values} */ (Object.fromEntries(new FormData(element, pressed))), element);
    } catch (error) {
      alert.hidden = false;
      show(alert, failure(error));
    } finally {
      element.ariaBusy = null;
      pressed?.removeAttribute("aria-disabled");
    }
  };
  return element;
}

/** @param {string} label */
export const submitButton = (label, kind = "primary") => h("button", { class: `button ${kind}` }, label);

/** The names in a field, which commas or white space separate. @param {string} text */
export const names = (text) => text.split(/[\s,]+/).filter(Boolean);

/** The lines of a field that are not empty, without the blanks around them. @param {string} text */
export const lines = (text) =>
  text
    .split("\n")
    .map((line) => line.trim())
    .filter(Boolean);

/**
 * The lines `name=value` of a field.
 * @param {string} text
 * @throws {Error} For a line without `=`.
 */
export function pairs(text) {
  return Object.fromEntries(
    lines(text).map((line) => {
      const at = line.indexOf("=");
      if (at < 1) throw new Error(`“${line}” is not of the form name=value`);
      return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
    }),
  );
}
