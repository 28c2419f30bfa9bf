import { asText, ask, messageOf, Refused } from '../../server/ui/page/api.js';
import { closeView, openDialog, updateDialog, whenDialogCloses } from '../../server/ui/page/dialog.js';
import { h } from '../../server/ui/page/element.js';
import { count, counted, indented } from '../../server/ui/page/format.js';
import { valueView } from '../../server/ui/page/names/names.js';
import { removeButton } from '../../server/ui/page/names/remove.js';
import { Pile } from '../../server/ui/page/stacks/pile.js';
import { stackPath } from '../../server/ui/page/stacks/stack-calls.js';
import { clearStackForm, stackForm } from '../../server/ui/page/stacks/stack-form.js';
import { rangePath, valuesIn } from '../../server/ui/page/stacks/stack-values.js';
import { readStackWork, stackWorkView } from '../../server/ui/page/stacks/stack-work.js';
import { button, buttons, faultView } from '../../server/ui/page/widgets.js';

/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */
/** @import { StackWork } from '../../server/ui/page/stacks/stack-work.js' */

/** @typedef {Named & { readonly size: number }} Sized */

/** @type {Kind<Sized>} */
export const panel = {
  title: 'Stacks',
  isFirst: true,
  path: 'stacks',
  facts: ({ size }) => counted(size, 'value'),
  open: openStack,
  follow: followLink,
};

const PAGE = 20;
const POLL_MS = 500;
const STATUS_TIMEOUT_MS = 4_000;
/** Stands for the log if the user may not see the node's status. The pile then changes only after the user's own actions. */
const HIDDEN_LOG = { commitIndex: 0, leader: 0 };

let openings = 0;

/** @typedef {{ start: number, values: string[], next: string | null }} Page */

/**
 * @param {string} name
 * @param {URLSearchParams} _query
 * @param {readonly string[]} rights
 */
function followLink(name, _query, rights) {
  const link = location.hash;
  openStack({ name }, rights, () => undefined);
  // Otherwise the same link could not be followed again.
  whenDialogCloses(() => location.hash === link && location.replace('#names'));
}

/**
 * @param {Named} stack
 * @param {readonly string[]} rights
 * @param {(stack: Sized | null) => void} onNews
 */
function openStack({ name }, rights, onNews) {
  clearStackForm();
  /** @type {number | null | undefined} */
  let size;
  const pile = new Pile(rights.includes('admin'), () => {
    if (pile.size !== size) {
      size = pile.size;
      onNews(typeof size === 'number' ? { name, size } : null);
    }
    updateDialog();
  });
  /** @type {StackWork | null} */
  let work = null;
  const refresh = async () => {
    pile.invalidate();
    work = await readStackWork(name);
    updateDialog();
  };
  /** @type {Page | null} */
  let page = null;
  /**
   * Why the last page could not be read. The top of the dialog, where other errors appear, may have scrolled out of view.
   *
   * @type {string | null}
   */
  let fault = null;
  const turnTo = (/** @type {number} */ start, after = '') =>
    attempt(async () => {
      try {
        page = await pageOf(name, start, after);
        clearStackForm();
        fault = null;
      } catch (error) {
        if (page === null) throw error;
        fault = messageOf(error);
      }
    }).then(() => {
      // The message pushes the buttons down.
      document.querySelector('dialog .fault + .buttons')?.scrollIntoView({ block: 'center' });
    });
  const pageView = (/** @type {Page} */ { start, values, next }) => [
    values.map((text, i) => [h('p', null, `Index ${count(start + i)}`), valueView(text)]),
    faultView(fault),
    buttons(
      button(fault === null ? 'Reload from the top' : 'Start again from the top', () => turnTo(0)),
      next !== null && button('Next page', () => turnTo(start + values.length, next)),
    ),
  ];
  const onWrite = async () => {
    pile.invalidate();
    // The result of the write already says if the cluster is unavailable, or the stack is gone.
    /** @type {Sized | null} */
    const stack = await ask(stackPath(name)).catch(() => null);
    if (stack === null) return;
    page = null;
    onNews(stack);
    updateDialog();
  };
  const id = `stack-dialog-${++openings}`;
  /** @type {ReturnType<typeof openDialog>} */
  const attempt = openDialog(name, () => [
    h('div', { key: name, id }, stackForm('dialog-stack', pile.view(), { name, onWrite })),
    h('div', null, work !== null && stackWorkView(work)),
    buttons(button('Refresh', refresh), page === null && button('Show all values', () => turnTo(0))),
    page !== null && pageView(page),
    closeView(
      rights.includes('write') &&
        removeButton('Drop this stack …', {
          title: `Drop ${name}`,
          warning: 'The stack and all its values will be deleted permanently.',
          expected: name,
          label: 'Type the name of the stack to continue',
          action: 'Drop the stack',
          path: stackPath(name),
          done: 'The stack was dropped.',
          onDone: () => onNews(null),
        }),
    ),
  ]);
  void refresh();
  void followLog(pile, name, () => document.getElementById(id) !== null);
}

/**
 * Keeps a pile current. The node reports its status without asking other nodes.
 *
 * @param {Pile} pile
 * @param {string} name
 * @param {() => boolean} isOpen
 */
async function followLog(pile, name, isOpen) {
  let isDenied = false;
  const progressOf = () =>
    ask('v1/status', { timeoutMs: STATUS_TIMEOUT_MS }).catch((error) => {
      isDenied = error instanceof Refused && [401, 403].includes(error.status);
      return isDenied ? HIDDEN_LOG : null;
    });
  while (isOpen()) {
    if (!document.hidden) pile.follow(name, isDenied ? HIDDEN_LOG : await progressOf());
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
  return { start, next, values: valuesIn(answer).map((json) => indented(json)) };
}
