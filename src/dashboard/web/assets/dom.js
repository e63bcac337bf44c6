// Views describe elements with `h`, and `patch` applies the differences. Elements therefore survive a refresh, and with
// them the focus, the selection and scroll positions. Strings only ever become text nodes or attribute values.

/** @typedef {string | number | boolean | null | undefined | ((event: never) => void)} Attribute */
/** @typedef {{tag: string, attributes: Record<string, Attribute>, children: Child[]}} View */
/** @typedef {View | string | number | false | null | undefined} Child */

const SVG_TAGS = new Set(["svg", "path"]);

/** @type {WeakMap<Node, string>} */
const keys = new WeakMap();
/** @type {WeakMap<Node, View["attributes"]>} */
const applied = new WeakMap();

/**
 * Describes an element. The `key` attribute identifies it among its siblings; the default is its position.
 * @param {string} tag
 * @param {View["attributes"]} attributes
 * @param {...(Child | Child[])} children
 * @returns {View}
 */
export function h(tag, attributes = {}, ...children) {
  return { tag, attributes, children: children.flat() };
}

/** Asks for the page to be drawn again after a view changed its own state. */
export function redraw() {
  window.dispatchEvent(new Event("redraw"));
}

/**
 * Makes the content of `parent` match `children`.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function patch(parent, children, pinned = [document.activeElement, window.getSelection()?.anchorNode ?? null]) {
  const unused = new Map([...parent.childNodes].map((node) => [keys.get(node), node]));
  /** @type {Map<string, ChildNode>} */
  const wanted = new Map();
  children.forEach((child, index) => {
    if (!child && child !== 0) return;
    let key = typeof child === "object" ? `${child.tag} ${child.attributes.key ?? index}` : `#${index}`;
    // Two hosts can have the same name.
    if (wanted.has(key)) key += ` ${index}`;
    const node = unused.get(key) ?? create(child);
    unused.delete(key);
    keys.set(node, key);
    wanted.set(key, node);
    if (typeof child === "object") {
      const element = /** @type {HTMLElement} */ (node);
      patch(element, child.children, pinned);
      setAttributes(element, child.attributes);
    } else if (node.nodeValue !== String(child)) {
      node.nodeValue = String(child);
    }
  });
  unused.forEach((node) => node.remove());

  let next = parent.firstChild;
  for (const node of wanted.values()) {
    // Moving a node would drop its focus or selection, so its siblings move around it.
    const isAhead = next && next.compareDocumentPosition(node) & Node.DOCUMENT_POSITION_FOLLOWING;
    if (node === next || (isAhead && pinned.some((inner) => node.contains(inner)))) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/** @param {View | string | number} child */
function create(child) {
  if (typeof child !== "object") return document.createTextNode("");
  return SVG_TAGS.has(child.tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", child.tag)
    : document.createElement(child.tag);
}

/**
 * @param {HTMLElement} element
 * @param {View["attributes"]} attributes
 */
function setAttributes(element, attributes) {
  const before = applied.get(element) ?? {};
  for (const name of Object.keys({ ...before, ...attributes })) {
    const value = attributes[name];
    if (name === "key" || value === before[name]) continue;
    // The content security policy forbids style attributes, but allows the style object.
    if (name === "style") element.style.cssText = String(value || "");
    else if (name === "value" || name.startsWith("on")) Reflect.set(element, name, value);
    else if (value == null || value === false) element.removeAttribute(name);
    else element.setAttribute(name, String(value));
  }
  applied.set(element, attributes);
}
