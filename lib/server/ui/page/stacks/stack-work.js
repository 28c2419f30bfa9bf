import { ask, messageOf, Refused } from '../api.js';
import { h } from '../element.js';
import { count, time } from '../format.js';
import { pageLink } from '../page.js';
import { stackPath } from './stack-calls.js';

/** @import { Content } from '../element.js' */

/**
 * The result of one request. A user may have permission for only some of them.
 *
 * @template Item
 * @typedef {{ items: Item[], hasMore: boolean } | { fault: string }} Part
 */

/** @typedef {{ name: string, size: number }} Sized */

/**
 * @typedef {object} StackWork
 * @property {number} readMs
 * @property {Part<string>} workers the IDs of those that hold a lock
 * @property {Part<Sized & { worker: string }>} taken
 * @property {Part<Sized>} failed at most one stack
 */

// worker-names.ts defines these names, whose form can never change.
const WORKER_ID = /^w-[0-9a-f]{24}$/;
const TAKEN_END = /^(w-[0-9a-f]{24})\/(0|[1-9]\d{0,15})$/;
const TAKEN_NAME = /^(.+)\/taken\/w-[0-9a-f]{24}\/(?:0|[1-9]\d{0,15})$/s;
const MAX_WORKED_NAME_BYTES = 220;

const MAX_LISTED = 1_000;
const MAX_SHOWN = 5;
const DENIED = 'no permission';

/**
 * Folds the stacks of values in progress into the row of their stack, unless the prefix excludes that stack.
 *
 * @param {readonly Sized[]} stacks sorted by name, so a stack precedes those of its workers
 * @param {string} prefix
 */
export function foldTaken(stacks, prefix) {
  /** @type {Map<string, Sized & { taken?: number }>} */
  const rows = new Map();
  for (const stack of stacks) {
    const name = TAKEN_NAME.exec(stack.name)?.[1];
    if (name?.startsWith(prefix) !== true) rows.set(stack.name, stack);
    else {
      const { size = 0, taken = 0 } = rows.get(name) ?? {};
      rows.set(name, { name, size, taken: taken + stack.size });
    }
  }
  return [...rows.values()];
}

/**
 * Whether another read could fill in a number that is unknown.
 *
 * @param {StackWork} work
 */
export function isIncomplete({ workers, taken, failed }) {
  return [workers, taken, failed].some((part) => 'fault' in part && part.fault !== DENIED);
}

/**
 * Reads what the workers of a stack are doing. Returns null if no worker can use the name.
 *
 * @param {string} name
 * @returns {Promise<StackWork | null>}
 */
export async function readStackWork(name) {
  if (new TextEncoder().encode(name).length > MAX_WORKED_NAME_BYTES || name.includes('\0')) return null;
  const readMs = Date.now();
  const failedName = `${name}/failed`;
  const [workers, taken, failed] = await Promise.all([
    list('locks', `${name}/workers/`, (end, { holders }) =>
      WORKER_ID.test(end) && holders > 0 ? [end] : [],
    ),
    list('stacks', `${name}/taken/`, (end, stack) => {
      const worker = TAKEN_END.exec(end)?.[1];
      return worker === undefined || stack.size === 0 ? [] : [{ ...stack, worker }];
    }),
    ask(stackPath(failedName)).then(
      (stack) => ({ items: [stack], hasMore: false }),
      (error) =>
        error instanceof Refused && error.code === 'NOT_FOUND'
          ? { items: [], hasMore: false }
          : faultOf(error),
    ),
  ]);
  return { readMs, workers, taken, failed };
}

/**
 * @template Item
 * @param {string} path
 * @param {string} prefix
 * @param {(end: string, listed: any) => Item[]} select gets the part of each name after the prefix
 * @returns {Promise<Part<Item>>}
 */
async function list(path, prefix, select) {
  try {
    const page = await ask(`v1/${path}?${new URLSearchParams({ prefix, limit: String(MAX_LISTED) })}`);
    /** @type {{ name: string }[]} */
    const listed = page[path];
    const items = listed.flatMap((one) => select(one.name.slice(prefix.length), one));
    return { items, hasMore: page.next !== null };
  } catch (error) {
    return faultOf(error);
  }
}

/** @param {unknown} error */
function faultOf(error) {
  return { fault: error instanceof Refused && error.status === 403 ? DENIED : messageOf(error) };
}

/**
 * Whether a stack may have values in progress or failed values. These are on stacks of their own, which a drop leaves.
 *
 * @param {StackWork} work
 */
export function mayHaveOtherValues({ taken, failed }) {
  return [taken, failed].some((part) => 'fault' in part || part.items.some(({ size }) => size > 0));
}

/** @param {StackWork} work */
export function stackWorkView({ readMs, workers, taken, failed }) {
  const link = (/** @type {Sized} */ stack) =>
    h('a', { href: pageLink('stacks', { name: stack.name }) }, h('bdi', null, stack.name));
  const isGone = (/** @type {string} */ id) =>
    'items' in workers && !workers.hasMore && !workers.items.includes(id);
  const sizeOf = (/** @type {Sized} */ { size }) => size;
  return [
    h(
      'ul',
      { class: 'stack-work' },
      partView(
        'Workers',
        workers,
        () => 1,
        (id) => h('code', null, id),
      ),
      partView('Values in progress', taken, sizeOf, (stack) => [
        link(stack),
        isGone(stack.worker) && ' (its worker holds no lock)',
      ]),
      partView('Failed values', failed, sizeOf, link),
    ),
    h('p', { class: 'small' }, `Counted at ${time(readMs)}.`),
  ];
}

/**
 * @template Item
 * @param {string} title
 * @param {Part<Item>} part
 * @param {(item: Item) => number} weigh
 * @param {(item: Item) => Content} itemView
 */
function partView(title, part, weigh, itemView) {
  if ('fault' in part) return h('li', null, h('span', null, title), h('b', null, `unknown: ${part.fault}`));
  const { items, hasMore } = part;
  const total = items.reduce((sum, item) => sum + weigh(item), 0);
  return h(
    'li',
    null,
    h('span', null, title),
    h('b', null, hasMore && 'at least ', count(total)),
    items.slice(0, MAX_SHOWN).map((item) => h('p', { class: 'small' }, itemView(item))),
    items.length > MAX_SHOWN && h('p', { class: 'small' }, `and ${count(items.length - MAX_SHOWN)} more`),
  );
}
