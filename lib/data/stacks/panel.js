import { asText, ask, messageOf } from '../../server/ui/page/api.js';
import { closeView, openDialog, updateDialog } from '../../server/ui/page/dialog.js';
import { h } from '../../server/ui/page/element.js';
import { count, counted, indented, jsonTokens } from '../../server/ui/page/format.js';
import { valueView } from '../../server/ui/page/names/names.js';
import { removeButton } from '../../server/ui/page/names/remove.js';
import { stackPath } from '../../server/ui/page/stacks/stack-calls.js';
import { clearStackForm, stackForm } from '../../server/ui/page/stacks/stack-form.js';
import { button, buttons, faultView } from '../../server/ui/page/widgets.js';

/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */

/** @typedef {Named & { readonly size: number }} Sized */

/** @type {Kind<Sized>} */
export const panel = {
  title: 'Stacks',
  isFirst: true,
  path: 'stacks',
  facts: ({ size }) => counted(size, 'value'),
  open: openStack,
};

const PAGE = 20;

/** @typedef {{ start: number, size: number, values: string[], next: string | null }} Page */

/**
 * @param {Sized} stack
 * @param {readonly string[]} rights
 * @param {(stack: Sized | null) => void} onNews
 */
function openStack({ name, size }, rights, onNews) {
  clearStackForm();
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
    // The result of the write already says if the cluster is unavailable, or the stack is gone.
    /** @type {Sized | null} */
    const stack = await ask(stackPath(name)).catch(() => null);
    if (stack === null) return;
    size = stack.size;
    page = null;
    onNews(stack);
    updateDialog();
  };
  /** @type {ReturnType<typeof openDialog>} */
  const attempt = openDialog(name, () => [
    h('p', null, counted(page?.size ?? size, 'value')),
    stackForm('dialog-stack', { name, onWrite }),
    page === null ? buttons(button('Show all values', () => turnTo(0))) : pageView(page),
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
}

/**
 * @param {string} name
 * @param {number} start the index at which `after` continues
 * @param {string} after
 * @returns {Promise<Page>}
 */
async function pageOf(name, start, after) {
  const query = new URLSearchParams({ after, limit: String(PAGE) });
  /** @type {string} */
  const answer = await ask(`${stackPath(name)}/range?${query}`, { read: asText });
  const { size, next } = JSON.parse(answer);
  return { start, size, next, values: valuesIn(answer).map((json) => indented(json)) };
}

/**
 * Returns the JSON of each value in a page. Parsing them would round large numbers.
 *
 * @param {string} answer
 */
function valuesIn(answer) {
  const list = answer.slice(answer.indexOf('[') + 1, answer.lastIndexOf(']'));
  const values = [];
  let [depth, from] = [0, 0];
  for (const [token, index] of jsonTokens(list)) {
    if (token === '[' || token === '{') depth++;
    else if (token === ']' || token === '}') depth--;
    else if (token === ',' && depth === 0) {
      values.push(list.slice(from, index));
      from = index + 1;
    }
  }
  return list === '' ? [] : [...values, list.slice(from)];
}
