import { ask, messageOf } from '../api.js';
import { openConfirmation, openEnd } from '../dialog.js';
import { h } from '../element.js';
import { button } from '../widgets.js';

/**
 * Something that can be removed permanently.
 *
 * @typedef {object} Removal
 * @property {string} title
 * @property {string} warning the consequences
 * @property {string} expected the text that must be typed
 * @property {string} label
 * @property {string} action the text of the button
 * @property {string} path the path of the DELETE request
 * @property {string} done the message afterwards
 * @property {() => void} onDone
 */

/**
 * A button that opens the dialog to remove something.
 *
 * @param {string} text
 * @param {Removal} removal
 */
export function removeButton(text, { title, warning, expected, label, action, path, done, onDone }) {
  const remove = async () => {
    await ask(path, { method: 'DELETE' });
    onDone();
    return done;
  };
  const texts = { expected: expected.trim(), label, action };
  const onConfirm = async () => openEnd(title, await remove().catch(messageOf));
  return button(text, () => openConfirmation(title, h('p', null, warning), texts, onConfirm));
}
