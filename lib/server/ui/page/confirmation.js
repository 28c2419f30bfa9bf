import { ask, messageOf } from './api.js';
import { closeDialog, closeView, openDialog, openEnd, updateDialog, wayBack } from './dialog.js';
import { h } from './element.js';
import { reloadViews } from './views.js';
import { button, buttons, faultView, field, form } from './widgets.js';

/** @import { Content } from './element.js' */

/**
 * @typedef {object} Confirmation
 * @property {string} title
 * @property {Content} warning the consequences
 * @property {string} action the text of the button that confirms
 * @property {string} [expected] a text that must be typed first, for a change of more than one job or run
 * @property {string} [label] of the field for that text
 */

/** A name may contain white space that cannot be typed into a field. */
const typable = (/** @type {string} */ text) => text.replace(/\s+/g, ' ').trim();

/**
 * Asks before a change that cannot be undone. The focus starts on the field, or on the button that changes nothing.
 *
 * @param {Confirmation} confirmation
 * @param {() => unknown} onConfirm called once; replaces the dialog when it is done
 * @param {() => void} [onCancel]
 */
export function openConfirmation(
  { title, warning, action, expected, label = '' },
  onConfirm,
  onCancel = closeDialog,
) {
  let isBusy = false;
  let typed = '';
  const isReady = () => !isBusy && typable(typed) === typable(expected ?? '');
  const oninput = (/** @type {Event} */ { currentTarget }) => {
    typed = /** @type {HTMLInputElement} */ (currentTarget).value;
    updateDialog();
  };
  const onSubmit = () => {
    if (!isReady()) return;
    isBusy = true;
    updateDialog();
    onConfirm();
  };
  openDialog(title, () => [
    h('div', { class: 'consequences' }, warning),
    form(
      { key: `confirm ${action}` },
      onSubmit,
      expected !== undefined && field('confirm', label, { oninput }),
      buttons(
        button('Do nothing', onCancel, { disabled: isBusy }),
        h('button', { class: 'danger', disabled: !isReady() }, isBusy ? 'Working …' : action),
      ),
    ),
  ]);
}

/**
 * A button that asks, makes the change, and says what was done.
 *
 * @param {string} text
 * @param {Confirmation & { done: string }} confirmation with the message afterwards
 * @param {() => Promise<unknown>} request
 * @param {Readonly<Record<string, unknown>>} [props]
 */
export function confirmedButton(text, confirmation, request, props) {
  return button(text, () => askAndChange(confirmation, () => request().then(() => confirmation.done)), props);
}

/**
 * Asks, makes the change, and says what was done.
 *
 * @param {Confirmation} confirmation
 * @param {() => Promise<string>} request resolves to what was done
 */
export function askAndChange(confirmation, request) {
  const onConfirm = async () => {
    try {
      openEnd(confirmation.title, await request());
    } catch (error) {
      const fault = messageOf(error);
      openDialog(confirmation.title, () => [faultView(fault), closeView()]);
    }
    reloadViews();
  };
  openConfirmation(confirmation, onConfirm, wayBack());
}

/**
 * A `confirmedButton` that sends a DELETE request to `path`. `seen` has the facts that the confirmation states: see `ask`.
 *
 * @param {string} text
 * @param {Confirmation & { done: string, path: string, seen: object }} confirmation
 */
export function removeButton(text, confirmation) {
  return confirmedButton(text, confirmation, () =>
    ask(confirmation.path, { method: 'DELETE', seen: confirmation.seen }),
  );
}
