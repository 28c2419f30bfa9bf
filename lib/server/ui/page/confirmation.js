import { ask, messageOf } from './api.js';
import { closeDialog, closeView, openDialog, openEnd, updateDialog } from './dialog.js';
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
 */
export function openConfirmation({ title, warning, action, expected, label = '' }, onConfirm) {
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
        button('Do nothing', closeDialog, { disabled: isBusy }),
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
  const onConfirm = async () => {
    try {
      await request();
      openEnd(confirmation.title, confirmation.done);
    } catch (error) {
      const fault = messageOf(error);
      openDialog(confirmation.title, () => [faultView(fault), closeView()]);
    }
    reloadViews();
  };
  return button(text, () => openConfirmation(confirmation, onConfirm), props);
}

/**
 * A `confirmedButton` that sends a DELETE request to `path`.
 *
 * @param {string} text
 * @param {Confirmation & { done: string, path: string }} confirmation
 */
export function removeButton(text, confirmation) {
  return confirmedButton(text, confirmation, () => ask(confirmation.path, { method: 'DELETE' }));
}
