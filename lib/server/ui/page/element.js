/**
 * The description of an element. `render` creates or updates the element accordingly.
 *
 * @typedef {object} Wanted
 * @property {string} tag
 * @property {Readonly<Record<string, unknown>>} props
 * @property {readonly Content[]} children
 */

/** @typedef {Wanted | string | number | null | false | undefined | readonly Content[]} Content */

const SVG = 'http://www.w3.org/2000/svg';

/** @type {WeakMap<Node, Readonly<Record<string, unknown>>>} */
const propsOf = new WeakMap();

/**
 * Describes an element. Functions and names with a dot (`.value`) become properties, `style` is an object, everything
 * else an attribute. Children with the prop `key` keep their element when others are added or removed.
 *
 * @param {string} tag
 * @param {Readonly<Record<string, unknown>> | null} [props]
 * @param {...Content} children
 * @returns {Wanted}
 */
export function h(tag, props, ...children) {
  return { tag, props: props ?? {}, children };
}

/**
 * Gives `parent` this content. Existing elements are kept, and with them focus, selection and scroll positions. Text is
 * always inserted as text and never parsed as HTML.
 *
 * @param {Element} parent
 * @param {...Content} content
 */
export function render(parent, ...content) {
  /** @type {Map<unknown, ChildNode>} */
  const keyed = new Map();
  for (const child of parent.childNodes) {
    const key = propsOf.get(child)?.key;
    if (key !== undefined) keyed.set(key, child);
  }
  const children = flat(content);
  // Left in place, an element that is no longer wanted would make all those after it move, and lose the focus.
  const keys = new Set(children.map((child) => (typeof child === 'object' ? child.props.key : undefined)));
  for (const [key, child] of keyed) if (!keys.has(key)) child.remove();
  let next = parent.firstChild;
  for (const wanted of children) {
    const isElement = typeof wanted === 'object';
    const key = isElement ? wanted.props.key : undefined;
    const old = key === undefined ? next : (keyed.get(key) ?? null);
    keyed.delete(key);
    const node = isElement ? elementFor(wanted, old, parent) : textFor(String(wanted), old);
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
  while (next !== null) {
    const after = next.nextSibling;
    next.remove();
    next = after;
  }
}

/**
 * @param {readonly Content[]} content
 * @returns {(Wanted | string | number)[]}
 */
function flat(content) {
  return /** @type {(Wanted | string | number)[]} */ (
    content
      .flat(/** @type {1} */ (Infinity))
      .filter((each) => each !== null && each !== undefined && each !== false)
  );
}

/**
 * @param {string} text
 * @param {ChildNode | null} old
 */
function textFor(text, old) {
  if (!(old instanceof Text)) return document.createTextNode(text);
  if (old.data !== text) old.data = text;
  return old;
}

/**
 * @param {Wanted} wanted
 * @param {ChildNode | null} old
 * @param {Element} parent
 */
function elementFor({ tag, props, children }, old, parent) {
  const fits = old instanceof Element && old.localName === tag && propsOf.get(old)?.key === props.key;
  const namespace = tag === 'svg' ? SVG : parent.namespaceURI;
  const element = fits ? old : document.createElementNS(namespace, tag);
  setProps(element, props);
  render(element, ...children);
  return element;
}

/**
 * @param {Element} element
 * @param {Readonly<Record<string, unknown>>} props
 */
function setProps(element, props) {
  const old = propsOf.get(element) ?? {};
  propsOf.set(element, props);
  for (const name of new Set([...Object.keys(old), ...Object.keys(props)])) {
    const value = props[name];
    if (name === 'key' || value === old[name]) continue;
    // The page's policy forbids an attribute with styles.
    if (name === 'style') Object.assign(/** @type {HTMLElement} */ (element).style, value);
    else if (name.startsWith('.')) Object.assign(element, { [name.slice(1)]: value });
    else if (name.startsWith('on')) Object.assign(element, { [name]: value ?? null });
    else if (value === undefined || value === null || value === false) element.removeAttribute(name);
    else element.setAttribute(name, value === true ? '' : String(value));
  }
}
