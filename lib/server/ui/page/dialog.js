import { clearMessage, messageView } from './actions.js';
import { h, render } from './element.js';
import { visible } from './format.js';
import { closeLayer, isOpen, reloadViews, View } from './views.js';
import { button, buttons } from './widgets.js';

/** @import { Content } from './element.js' */

/**
 * The only dialog of the page. The browser keeps the focus in it, and restores the focus when Escape or a button closes
 * it.
 */
const element = /** @type {HTMLDialogElement} */ (document.querySelector('dialog'));

/** @type {(() => Content) | null} */
let shown = null;
/** Opens the latest dialog again. */
let reopen = closeDialog;

/**
 * Opens the dialog, or replaces its content.
 *
 * @param {string} title
 * @param {() => Content} content
 * @param {() => Promise<void>} [load] reads what the dialog shows, now and at each `reloadViews`
 */
export function openDialog(title, content, load) {
  reopen = () => openDialog(title, content, load);
  const view = new View('dialog', updateDialog, load);
  shown = () => [h('h2', { id: 'dialog-title' }, visible(title)), view.markView(), content(), messageView()];
  render(element);
  clearMessage();
  if (element.open) /** @type {HTMLElement | null} */ (element.querySelector('input, button'))?.focus();
  else element.showModal();
  void view.reload();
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

/** Returns a function that goes back to what is shown now: the open dialog, or none. */
export function wayBack() {
  return element.open ? reopen : closeDialog;
}

/** Updates the content of the dialog. */
export function updateDialog() {
  if (shown !== null) render(element, shown());
}

export function closeDialog() {
  element.close();
}

element.addEventListener('close', () => {
  // The event comes late, so the next dialog may be open already.
  if (element.open) return;
  shown = null;
  render(element);
  closeLayer('dialog');
  // Without a page, such an address is that of the dialog.
  if (!isOpen('page') && location.hash.includes('/')) history.replaceState(null, '', '#');
  clearMessage();
  reloadViews();
});

/** @param {...Content} others buttons beside the one that closes the dialog */
export function closeView(...others) {
  return buttons(others, button('Close', closeDialog));
}
