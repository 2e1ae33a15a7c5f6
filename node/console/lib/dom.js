// Construction and updating of elements. A string always becomes a text node: the console never parses markup.

/** @typedef {import("../types.js").Content} Content */
/** @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => void)>} Attributes */

/**
 * An HTML element. A function among the attributes, such as `onclick`, handles that event.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} [attributes]
 * @param {Content[]} content
 */
export function h(tag, attributes = {}, ...content) {
  return fill(document.createElement(tag), attributes, content);
}

/**
 * An SVG element, as {@link h} makes an HTML element.
 * @template {keyof SVGElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} [attributes]
 * @param {Content[]} content
 */
export function svg(tag, attributes = {}, ...content) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, content);
}

/**
 * Replaces the content of an element.
 * @param {Element} parent
 * @param {Content[]} content
 */
export function show(parent, ...content) {
  parent.replaceChildren(...nodes(content));
}

/**
 * Makes the content of an element equal to `content` by changing only what differs, so that focus, selection and
 * scrolling survive. The new elements may be dropped: they must have no state, and no handler but `onclick`.
 * @param {Element} parent
 * @param {Content[]} content
 */
export function update(parent, ...content) {
  const wanted = nodes(content);
  const present = [...parent.childNodes];
  present.slice(wanted.length).forEach((node) => node.remove());
  wanted.forEach((node, index) => (present[index] ? adapt(present[index], node) : parent.append(node)));
}

/**
 * @param {ChildNode} present
 * @param {Node} wanted
 */
function adapt(present, wanted) {
  if (present.nodeName !== wanted.nodeName) return present.replaceWith(wanted);
  if (!(present instanceof Element && wanted instanceof Element)) {
    if (present.nodeValue !== wanted.nodeValue) present.nodeValue = wanted.nodeValue;
    return;
  }
  for (const name of present.getAttributeNames()) if (!wanted.hasAttribute(name)) present.removeAttribute(name);
  for (const { name, value } of wanted.attributes)
    if (present.getAttribute(name) !== value) present.setAttribute(name, value);
  if (present instanceof HTMLInputElement) present.checked = wanted.hasAttribute("checked");
  Reflect.set(present, "onclick", Reflect.get(wanted, "onclick"));
  update(present, [...wanted.childNodes]);
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {Content[]} content
 */
function fill(element, attributes, content) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") Reflect.set(element, name, value);
    else if (value !== false && value != null) element.setAttribute(name, value === true ? "" : String(value));
  }
  element.append(...nodes(content));
  return element;
}

/**
 * @param {Content} content
 * @returns {Node[]}
 */
function nodes(content) {
  if (content === false || content == null || content === "") return [];
  if (typeof content !== "object") return [document.createTextNode(String(content))];
  return content instanceof Node ? [content] : content.flatMap(nodes);
}
