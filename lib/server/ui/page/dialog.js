import { messageOf } from './api.js';
import { h, render } from './element.js';
import { button, buttons, faultView, field, form } from './widgets.js';

/** @import { Content } from './element.js' */

/**
 * The only dialog of the page. The browser keeps the focus in it, and restores the focus when Escape or a button closes
 * it.
 */
const element = /** @type {HTMLDialogElement} */ (document.querySelector('dialog'));

/** @type {(() => Content) | null} */
let shown = null;

/**
 * Opens the dialog, or replaces its content. Returns a function that runs a request for it, and then shows the new
 * content, with the reason if the request failed.
 *
 * @param {string} title
 * @param {() => Content} view
 * @returns {(action: () => Promise<void>) => Promise<void>}
 */
export function openDialog(title, view) {
  /** @type {string | null} */
  let fault = null;
  shown = () => [h('h2', { id: 'dialog-title' }, title), faultView(fault), view()];
  updateDialog();
  if (!element.open) element.showModal();
  return async (action) => {
    fault = await action().then(() => null, messageOf);
    updateDialog();
  };
}

/**
 * Replaces the content of the dialog with how something has ended.
 *
 * @param {string} title
 * @param {string} text
 */
export function openEnd(title, text) {
  openDialog(title, () => [h('p', { role: 'status' }, text), closeView()]);
}

/** Updates the content of the dialog. */
export function updateDialog() {
  if (shown !== null) render(element, shown());
}

export function closeDialog() {
  element.close();
}

/** @param {() => unknown} listener called once */
export function whenDialogCloses(listener) {
  element.addEventListener('close', listener, { once: true });
}

element.addEventListener('close', () => {
  shown = null;
  render(element);
});

/**
 * Asks for a confirmation: people must type the object of a change before they can make it.
 *
 * @param {string} title
 * @param {Content} consequences
 * @param {{ expected: string, label: string, action: string }} texts what must be typed, its label, and what the button does
 * @param {() => unknown} onConfirm called once; replaces the dialog when it is done
 */
export function openConfirmation(title, consequences, { expected, label, action }, onConfirm) {
  let isBusy = false;
  const isTyped = () =>
    /** @type {HTMLInputElement} */ (element.querySelector('#confirm')).value.trim() === expected;
  const oninput = () => {
    /** @type {HTMLButtonElement} */ (element.querySelector('#do')).disabled = !isTyped();
  };
  const onSubmit = () => {
    if (isBusy || !isTyped()) return;
    isBusy = true;
    updateDialog();
    onConfirm();
  };
  openDialog(title, () => [
    consequences,
    form(
      { key: `confirm ${action}` },
      onSubmit,
      field('confirm', label, { oninput }),
      buttons(
        button('Cancel', closeDialog),
        h('button', { id: 'do', class: 'danger', disabled: true }, isBusy ? 'Working …' : action),
      ),
    ),
  ]);
}

/** @param {...Content} others buttons beside the one that closes the dialog */
export function closeView(...others) {
  return buttons(others, button('Close', closeDialog));
}
