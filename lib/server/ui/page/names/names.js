import { ask, messageOf, Refused } from '../api.js';
import { h } from '../element.js';
import { count, indented, MAX_SHOWN, visible } from '../format.js';
import { redrawViews } from '../views.js';
import { button, faultView } from '../widgets.js';

/** @typedef {{ readonly name: string }} Named */

/**
 * A kind of named item that the cluster stores, such as stacks.
 *
 * @template {Named} Item an item in the list
 * @typedef {object} Kind
 * @property {string} title
 * @property {boolean} [isForOperators] whether it is hidden from users that are confined to a namespace
 * @property {boolean} [isFirst] whether its list comes before the others, and has a link in the header
 * @property {boolean} [isListed] false if its items are opened only from elsewhere
 * @property {string} path below `v1/`, and the name of the list in the answer
 * @property {(item: Item) => string} facts the text beside the name
 * @property {(item: Item, rights: readonly string[]) => void} open shows one item
 * @property {(items: readonly Item[], prefix: string) => Item[]} [fold] merges the items that are parts of another into its row
 * @property {(name: string, query: URLSearchParams, rights: readonly string[]) => void} [follow] opens the link
 * `#PATH/NAME?QUERY`. A kind that has links can also open an item that names another `namespace`.
 * @property {boolean} [hasReasons] whether its queues answer `failed/reasons`, and retry or discard by `pattern`
 */

const FIRST_PAGE = 10;
const PAGE = 100;
const MAX_LIMIT = 1_000;

/**
 * The names of one data type that begin with a prefix, one page at a time.
 *
 * @template {Named} Item
 */
export class Names {
  /** @type {readonly Item[] | null} */
  #found = null;
  #hasMore = false;
  /** The number of rows that the user has asked for. A reload keeps it. */
  #wanted = FIRST_PAGE;
  #prefix = '';
  /** @type {string | null} */
  #fault = null;
  /** Whether the user lacks permission to list the names with `#prefix`. */
  #isDenied = false;
  /** The number of the latest request. Responses to earlier requests are ignored. */
  #request = 0;
  #kind;
  #update;

  /**
   * @param {Kind<Item>} kind
   * @param {() => void} update called when the view has changed
   */
  constructor(kind, update) {
    this.#kind = kind;
    this.#update = update;
  }

  get path() {
    return this.#kind.path;
  }

  /** Why there is nothing to show; null if there are names or an error. */
  get absence() {
    if (this.#fault !== null) return null;
    if (this.#found === null) return 'loading';
    if (this.#isDenied) return 'denied';
    return this.#found.length === 0 ? 'empty' : null;
  }

  /** @param {readonly string[]} rights */
  view(rights) {
    const found = this.#found;
    if (this.absence !== null) return null;
    const { title, path, facts, open } = this.#kind;
    const showMore = () => {
      this.#wanted += PAGE;
      return this.load(this.#prefix);
    };
    const itemView = (/** @type {Item} */ item) => {
      const name = button(h('bdi', null, visible(item.name)), () => open(item, rights), { class: 'plain' });
      return h('li', { key: item.name }, name, h('span', null, facts(item)));
    };
    const labelled = { 'aria-labelledby': `${path}-title` };
    return h(
      'div',
      { key: path },
      h('h3', { id: `${path}-title` }, title),
      faultView(this.#fault),
      found !== null && found.length > 0 && h('ul', { class: 'names', ...labelled }, found.map(itemView)),
      this.#hasMore && button('Show more', showMore, { 'aria-label': `Show more ${path}` }),
    );
  }

  /** @param {string} prefix */
  async load(prefix) {
    const { path, fold = (items) => [...items] } = this.#kind;
    const request = ++this.#request;
    const wanted = prefix === this.#prefix ? this.#wanted : FIRST_PAGE;
    /** @type {Item[]} */
    const items = [];
    try {
      let [rows, after, limit] = [items, '', Math.min(wanted + 1, MAX_LIMIT)];
      for (; after !== null; limit = MAX_LIMIT) {
        const query = new URLSearchParams({ prefix, after, limit: String(limit) });
        const page = await ask(`v1/${path}?${query}`).catch(nullIfDenied);
        if (request !== this.#request) return;
        this.#isDenied = page === null;
        items.push(...(page?.[path] ?? []));
        rows = fold(items, prefix);
        after = page?.next ?? null;
        // If the last item was folded, the next page may have further parts of its row.
        if (rows.length > wanted && rows.at(-1)?.name === items.at(-1)?.name) break;
      }
      this.#found = rows.slice(0, wanted);
      this.#hasMore = rows.length > wanted;
      this.#wanted = wanted;
      this.#prefix = prefix;
      this.#fault = null;
    } catch (error) {
      if (request === this.#request)
        this.#fault = `${this.#found?.length ? 'Out of date. ' : ''}${messageOf(error)}`;
    }
    this.#update();
  }
}

/** @param {unknown} error */
function nullIfDenied(error) {
  if (error instanceof Refused && error.status === 403) return null;
  throw error;
}

/**
 * Returns the first value of an answer as indented JSON, without parsing it, because a number may have more digits than
 * JavaScript keeps.
 *
 * @param {string} answer such as `{"value":…}`
 * @param {string} end the text that follows the value
 */
export function valueOf(answer, end = '}') {
  const name = '"value":';
  // Inside a string, quotation marks are preceded by a backslash, so this finds the field itself.
  return indented(answer.slice(answer.indexOf(name) + name.length, answer.lastIndexOf(end)));
}

/** The one long value that the user has asked to see whole. */
let expanded = '';

/** @param {string} value */
export function valueView(value, label = 'Value', isWhole = value === expanded) {
  const more = isWhole ? 0 : value.length - MAX_SHOWN;
  const text = more > 0 ? `${value.slice(0, MAX_SHOWN)} … and ${count(more)} more characters` : value;
  const expand = () => {
    expanded = value;
    redrawViews();
  };
  return [
    h('pre', { tabindex: '0', 'aria-label': label }, text),
    more > 0 && button('Show the whole value', expand),
  ];
}
