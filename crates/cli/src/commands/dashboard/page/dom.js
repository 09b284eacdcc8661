// Describes elements, and updates the document to match. The page changes every second, so elements
// are updated in place: replacing them would lose the selected text, the focus and scroll positions.
//
// Strings only ever become text nodes, so text from peers cannot turn into markup.

/** @typedef {Record<string, string | number | null>} Attributes */
/** @typedef {{tag: string, attributes: Attributes, children: Content[]}} Description */
/** @typedef {Description | string | null} Content */

const SVG = "http://www.w3.org/2000/svg";

/** @type {WeakMap<Node, string>} */
const keys = new WeakMap();

/**
 * Describes an element. Null attributes and children are left out. The attribute `key` identifies
 * the element among its siblings, so that it survives when they come and go.
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {...(Content | Content[])} children
 * @returns {Description}
 */
export function h(tag, attributes, ...children) {
  return { tag, attributes, children: children.flat() };
}

/**
 * Makes the children of `parent` match `contents`.
 * @param {Element} parent
 * @param {Content[]} contents
 */
export function update(parent, contents) {
  const wanted = byKey(contents);
  /** @type {Map<string, Node>} */
  const kept = new Map();
  for (const node of [...parent.childNodes]) {
    const key = keys.get(node);
    if (key !== undefined && wanted.has(key)) kept.set(key, node);
    else node.remove();
  }
  let next = parent.firstChild;
  for (const [key, content] of wanted) {
    const node = kept.get(key) ?? create(parent, content);
    keys.set(node, key);
    // Moving a node takes away its focus and selection, so move the nodes before it instead.
    while (next !== null && next !== node && isInUse(node)) {
      const skipped = next;
      next = next.nextSibling;
      skipped.remove();
    }
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
    if (typeof content === "string") {
      updateText(/** @type {Text} */ (node), content);
    } else {
      updateAttributes(/** @type {Element} */ (node), content.attributes);
      update(/** @type {Element} */ (node), content.children);
    }
  }
}

/** @param {Node} node */
function isInUse(node) {
  return node.contains(document.activeElement) || node.contains(getSelection()?.anchorNode ?? null);
}

/**
 * Gives each child a unique key, by numbering those that have the same tag and `key`.
 * @param {Content[]} contents
 */
function byKey(contents) {
  /** @type {Map<string, Description | string>} */
  const keyed = new Map();
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const content of contents) {
    if (content === null) continue;
    const key = typeof content === "string" ? "" : `${content.tag} ${content.attributes.key ?? ""}`;
    const count = counts.get(key) ?? 0;
    counts.set(key, count + 1);
    keyed.set(`${count} ${key}`, content);
  }
  return keyed;
}

/**
 * @param {Element} parent
 * @param {Description | string} content
 * @returns {Node}
 */
function create(parent, content) {
  if (typeof content === "string") return document.createTextNode("");
  const namespace = content.tag === "svg" ? SVG : parent.namespaceURI;
  return document.createElementNS(namespace, content.tag);
}

/**
 * Replaces only the part that differs, so that a selection survives when a number in it changes.
 * @param {Text} node
 * @param {string} text
 */
function updateText(node, text) {
  const old = node.data;
  if (old === text) return;
  const shorter = Math.min(old.length, text.length);
  let start = 0;
  while (start < shorter && old[start] === text[start]) start++;
  let end = 0;
  while (start + end < shorter && old.at(-1 - end) === text.at(-1 - end)) end++;
  node.replaceData(start, old.length - start - end, text.slice(start, text.length - end));
}

/**
 * @param {Element} element
 * @param {Attributes} attributes
 */
function updateAttributes(element, attributes) {
  for (const name of element.getAttributeNames()) {
    if ((attributes[name] ?? null) === null) element.removeAttribute(name);
  }
  for (const [name, value] of Object.entries(attributes)) {
    if (name === "key" || value === null) continue;
    if (element.getAttribute(name) !== String(value)) element.setAttribute(name, String(value));
  }
}
