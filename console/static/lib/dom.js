// Builds and updates DOM nodes. A string always becomes a text node, and never markup.

/** @typedef {Node | string | number | false | null | undefined} Leaf */
/** @typedef {Leaf | Children} Child */
/** @typedef {ReadonlyArray<Child>} Children */

/**
 * The attributes of an element, or only its class. `false` and `undefined` omit an attribute.
 * @typedef {string | {
 *   onclick?: (event: MouseEvent) => void,
 *   onkeydown?: (event: KeyboardEvent) => void,
 *   onpointermove?: (event: PointerEvent) => void,
 *   onpointerleave?: (event: PointerEvent) => void,
 *   [name: string]: unknown,
 * }} Attributes
 */

/** The handlers that `patch` carries over. */
const HANDLERS = ["onclick", "onchange", "onkeydown", "onpointermove", "onpointerleave"];

/**
 * Creates an HTML element.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} [attributes]
 * @param {Children} children
 */
export function h(tag, attributes = {}, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/**
 * Creates an SVG element.
 * @param {keyof SVGElementTagNameMap} tag
 * @param {Attributes} attributes
 * @param {Children} children
 */
export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * @template {Element} T
 * @param {T} element
 * @param {Attributes} attributes
 * @param {Children} children
 */
function fill(element, attributes, children) {
  const all = typeof attributes === "string" ? { class: attributes } : attributes;
  for (const [name, value] of Object.entries(all)) {
    if (name.startsWith("on")) {
      Reflect.set(element, name, value);
    } else if (value !== false && value !== undefined) {
      element.setAttribute(name, value === true ? "" : String(value));
    }
  }
  element.append(...nodes(children));
  return element;
}

/**
 * @param {Child} child
 * @returns {Node[]}
 */
function nodes(child) {
  if (child === false || child === null || child === undefined) return [];
  if (typeof child !== "object") return [document.createTextNode(String(child))];
  return child instanceof Node ? [child] : child.flatMap(nodes);
}

/**
 * Joins the class names that are not `false`.
 * @param {(string | false | undefined)[]} names
 */
export function classes(...names) {
  return names.filter(Boolean).join(" ");
}

/**
 * Replaces the content of `parent`.
 * @param {Element} parent
 * @param {Children} children
 */
export function replace(parent, ...children) {
  parent.replaceChildren(...nodes(children));
}

/**
 * Makes the content of `parent` equal to `children`, but keeps the nodes that are already there,
 * so that focus, selection and scrolling survive a refresh.
 *
 * Nodes are matched by position. An element with `data-key` matches only one with the same key,
 * and one with `data-keep` is then left as it is. Other handlers must not refer to their own
 * element, because it may be discarded.
 * @param {Element} parent
 * @param {Children} children
 */
export function patch(parent, ...children) {
  const wanted = nodes(children);
  const keys = new Set(wanted.map(keyOf));
  for (const old of [...parent.childNodes]) {
    if (keyOf(old) !== null && !keys.has(keyOf(old))) old.remove();
  }
  let old = parent.firstChild;
  for (const node of wanted) {
    if (old?.nodeName === node.nodeName && keyOf(old) === keyOf(node)) {
      update(old, node);
      old = old.nextSibling;
    } else {
      parent.insertBefore(node, old);
    }
  }
  while (old) {
    const next = old.nextSibling;
    old.remove();
    old = next;
  }
}

/** @param {Node} node */
function keyOf(node) {
  return node instanceof Element ? node.getAttribute("data-key") : null;
}

/**
 * @param {Node} old
 * @param {Node} node
 */
function update(old, node) {
  if (!(old instanceof Element && node instanceof Element)) {
    if (old.nodeValue !== node.nodeValue) old.nodeValue = node.nodeValue;
    return;
  }
  if (node.hasAttribute("data-keep")) return;
  for (const name of old.getAttributeNames()) {
    // The user opens and closes a <details>.
    if (name !== "open" && !node.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of node.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  for (const name of HANDLERS) Reflect.set(old, name, Reflect.get(node, name));
  patch(old, [...node.childNodes]);
}
