import { ask, messageOf } from '../api.js';
import { h } from '../element.js';
import { indented } from '../format.js';
import { button, faultView, field, form } from '../widgets.js';

/** @typedef {{ readonly name: string }} Named */

/**
 * A kind of named item that the cluster stores, such as stacks.
 *
 * @template {Named} Item an item in the list
 * @typedef {object} Kind
 * @property {string} title
 * @property {boolean} [isForOperators] whether it is hidden from users that are confined to a namespace
 * @property {boolean} [isListed] false if its items are opened only from elsewhere
 * @property {string} path below `v1/`, and the name of the list in the answer
 * @property {(item: Item) => string} facts the text beside the name
 * @property {(item: Item, rights: readonly string[], onNews: (item: Item | null) => void) => void} open shows one item,
 * and reports its new state, or null if it has been deleted
 * @property {(name: string, query: URLSearchParams, rights: readonly string[]) => void} [follow] opens the link
 * `#PATH/NAME?QUERY`. A kind that has links can also open an item that names another `namespace`.
 * @property {boolean} [hasReasons] whether its queues answer `failed/reasons`, and retry or discard by `pattern`
 */

const PAGE = 100;

/**
 * A list of names by prefix, 100 at a time. Nothing is read until somebody asks for it, because reading wakes an idle
 * cluster.
 *
 * @template {Named} Item
 */
export class Names {
  /** @type {readonly Item[] | null} */
  #found = null;
  /** @type {string | null} */
  #next = null;
  #prefix = '';
  /** @type {string | null} */
  #fault = null;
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

  /** @param {readonly string[]} rights */
  view(rights) {
    const found = this.#found;
    const { title, path, facts, open } = this.#kind;
    const replace = (/** @type {Item | null} */ item, /** @type {string} */ name) => {
      this.#found = this.#found?.flatMap((each) => (each.name === name ? (item ?? []) : each)) ?? null;
      this.#update();
    };
    const itemView = (/** @type {Item} */ item) => {
      const onclick = () => open(item, rights, (news) => replace(news, item.name));
      const name = button(h('bdi', null, item.name), onclick, { class: 'plain' });
      return h('li', { key: item.name }, name, h('span', null, facts(item)));
    };
    const labelled = { 'aria-labelledby': `${path}-title` };
    return [
      h('h2', { id: `${path}-title` }, title),
      form(
        { role: 'search', class: 'search', ...labelled },
        (data) => this.#list(String(data.get('prefix')), ''),
        field(`${path}-prefix`, 'Names that begin with', { name: 'prefix' }),
        h('button', null, 'List'),
      ),
      faultView(this.#fault),
      found?.length === 0 && h('p', { class: 'none', role: 'status' }, 'There is none.'),
      found !== null && found.length > 0 && h('ul', { class: 'names', ...labelled }, found.map(itemView)),
      this.#next !== null && button(`Next ${PAGE}`, () => this.#list(this.#prefix, this.#next ?? '')),
    ];
  }

  /**
   * @param {string} prefix
   * @param {string} after
   */
  async #list(prefix, after) {
    const { path } = this.#kind;
    const query = new URLSearchParams({ prefix, after, limit: String(PAGE) });
    try {
      const { next, [path]: names } = await ask(`v1/${path}?${query}`);
      this.#found = after === '' ? names : [...(this.#found ?? []), ...names];
      this.#next = next;
      this.#prefix = prefix;
      this.#fault = null;
    } catch (error) {
      this.#fault = messageOf(error);
    }
    this.#update();
  }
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

/** @param {string} value */
export function valueView(value) {
  return h('pre', { tabindex: '0', 'aria-label': 'Value' }, value);
}
