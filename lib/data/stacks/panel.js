import { asText, ask, messageOf, Refused } from '../../server/ui/page/api.js';
import { removeButton } from '../../server/ui/page/confirmation.js';
import { closeView, openDialog, updateDialog } from '../../server/ui/page/dialog.js';
import { h } from '../../server/ui/page/element.js';
import { count, counted, indented, time } from '../../server/ui/page/format.js';
import { valueView } from '../../server/ui/page/names/names.js';
import { pageLink } from '../../server/ui/page/page.js';
import { Pile } from '../../server/ui/page/stacks/pile.js';
import { stackPath } from '../../server/ui/page/stacks/stack-calls.js';
import { clearStackForm, stackForm } from '../../server/ui/page/stacks/stack-form.js';
import { rangePath, valuesIn } from '../../server/ui/page/stacks/stack-values.js';
import {
  foldTaken,
  isIncomplete,
  mayHaveOtherValues,
  readStackWork,
  stackWorkView,
} from '../../server/ui/page/stacks/stack-work.js';
import { reloadViews } from '../../server/ui/page/views.js';
import { button, buttons, faultView } from '../../server/ui/page/widgets.js';

/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */
/** @import { StackWork } from '../../server/ui/page/stacks/stack-work.js' */

/** @typedef {Named & { readonly size: number, readonly taken?: number }} Sized */

/** @type {Kind<Sized>} */
export const panel = {
  title: 'Stacks',
  isFirst: true,
  path: 'stacks',
  facts: ({ size, taken = 0 }) => counted(size, 'value') + (taken > 0 ? `, ${count(taken)} in progress` : ''),
  fold: foldTaken,
  // The dialog has an address, so that Back returns to it from a link.
  open: ({ name }) => location.assign(pageLink('stacks', { name })),
  follow: (name, _query, rights) => openStack(name, rights),
};

const PAGE = 20;
const POLL_MS = 500;
const RECOUNT_MS = 2_000;
const STATUS_TIMEOUT_MS = 4_000;
/** Stands for the log if the user may not see the node's status. The pile then changes only after the user's own actions. */
const HIDDEN_LOG = { commitIndex: 0, leader: 0 };

let openings = 0;

/** @typedef {{ start: number, values: string[], next: string | null, readMs: number }} Page */
/** @typedef {{ commitIndex: number, leader: number | null }} Progress */

/**
 * @param {string} name
 * @param {readonly string[]} rights
 */
function openStack(name, rights) {
  clearStackForm();
  const pile = new Pile(rights.includes('admin'), updateDialog);
  /** @type {StackWork | null} */
  let work = null;
  /** The latest count of the workers. Its index is null if the page did not know the log at that time. */
  let counting = { index: /** @type {number | null} */ (null), startedMs: 0, isPending: false };
  const countWork = async (/** @type {number | null} */ index) => {
    counting = { index, startedMs: Date.now(), isPending: true };
    const own = counting;
    const found = await readStackWork(name);
    own.isPending = false;
    if (own === counting) work = found;
    updateDialog();
  };
  const onProgress = (/** @type {Progress | null} */ progress) => {
    pile.follow(name, progress);
    if (progress === null || progress.leader === null) return;
    if (counting.isPending || Date.now() - counting.startedMs < RECOUNT_MS) return;
    if (progress.commitIndex !== counting.index || (work !== null && isIncomplete(work)))
      void countWork(progress.commitIndex);
  };
  /** @type {Page | null} */
  let page = null;
  /**
   * Why the last page could not be read.
   *
   * @type {string | null}
   */
  let fault = null;
  const readPage = async (/** @type {number} */ start, after = '') => {
    try {
      page = await pageOf(name, start, after);
      fault = null;
    } catch (error) {
      if (error instanceof Refused && error.code === 'NOT_FOUND') page = null;
      fault = messageOf(error);
    }
    updateDialog();
  };
  const turnTo = async (/** @type {number} */ start, after = '') => {
    clearStackForm();
    await readPage(start, after);
    if (fault === null) document.querySelector('dialog > .listed')?.scrollIntoView({ block: 'start' });
    // The message pushes the buttons down.
    document.querySelector('dialog > .fault + .buttons')?.scrollIntoView({ block: 'center' });
  };
  let isFollowing = false;
  const load = async () => {
    // A confirmation replaces this dialog, and "Do nothing" returns to it.
    if (!isFollowing) {
      isFollowing = true;
      void followLog(onProgress, () => (isFollowing = document.getElementById(id) !== null));
    }
    pile.invalidate();
    fault = null;
    await Promise.all([countWork(null), page !== null && readPage(0)]);
  };
  const pageView = (/** @type {Page} */ { start, values, next, readMs }) => [
    h('p', { class: 'small listed' }, `Listed at ${time(readMs)}.`),
    values.map((text, i) => [h('p', null, `Index ${count(start + i)}`), valueView(text)]),
    faultView(fault),
    buttons(
      button(fault === null ? 'Reload from the top' : 'Start again from the top', () => turnTo(0)),
      next !== null && button('Next page', () => turnTo(start + values.length, next)),
    ),
  ];
  const refresh = () => {
    clearStackForm();
    reloadViews();
  };
  const dropButton = (/** @type {number} */ size) => {
    const rest =
      work !== null && mayHaveOtherValues(work)
        ? ' Values in progress and failed values are not deleted. A value in progress returns to this stack if its worker stops.'
        : '';
    return removeButton('Drop this stack …', {
      title: `Drop ${name}`,
      warning: `The stack and its ${counted(size, 'value')} will be deleted permanently.${rest}`,
      expected: name,
      label: 'Type the name of the stack to continue',
      action: 'Drop the stack',
      path: stackPath(name),
      seen: { size },
      done: `The stack was dropped.${rest}`,
    });
  };
  const id = `stack-dialog-${++openings}`;
  const content = () => [
    h('div', { key: name, id }, stackForm('dialog-stack', pile, { stack: name })),
    h('div', null, work !== null && stackWorkView(work)),
    page === null && faultView(fault),
    buttons(
      button('Refresh', refresh, { key: 'refresh' }),
      page === null && button('Show all values', () => turnTo(0)),
    ),
    page !== null && pageView(page),
    closeView(rights.includes('write') && typeof pile.size === 'number' && dropButton(pile.size)),
  ];
  openDialog(name, content, load);
}

/**
 * Reports the progress of the log. The node reports its status without asking other nodes.
 *
 * @param {(progress: Progress | null) => void} onProgress gets null if the node is not responding
 * @param {() => boolean} isOpen
 */
async function followLog(onProgress, isOpen) {
  let isDenied = false;
  const progressOf = () =>
    ask('v1/status', { timeoutMs: STATUS_TIMEOUT_MS }).catch((error) => {
      isDenied = error instanceof Refused && [401, 403].includes(error.status);
      return isDenied ? HIDDEN_LOG : null;
    });
  while (isOpen()) {
    if (!document.hidden) onProgress(isDenied ? HIDDEN_LOG : await progressOf());
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

/**
 * @param {string} name
 * @param {number} start the index at which `after` continues
 * @param {string} after
 * @returns {Promise<Page>}
 */
async function pageOf(name, start, after) {
  /** @type {string} */
  const answer = await ask(rangePath(name, { after, limit: String(PAGE) }), { read: asText });
  const { next } = JSON.parse(answer);
  return { start, next, readMs: Date.now(), values: valuesIn(answer).map((json) => indented(json)) };
}
