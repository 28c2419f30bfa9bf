import { messageOf } from './api.js';
import { h } from './element.js';
import { holdPressed, pressedBox } from './gestures.js';
import { redrawViews, viewsReloaded } from './views.js';
import { button } from './widgets.js';

/**
 * The result of the latest action, and the place of its button.
 *
 * @type {{ text: string, isFault: boolean, box: DOMRect | undefined } | null}
 */
let message = null;

/**
 * Changes something, says what was done or why it failed, and reloads the views. A failure often means that they are old.
 *
 * @param {() => Promise<string | null>} request resolves to what was done; null if it has only opened a confirmation
 */
export async function act(request) {
  const box = pressedBox();
  const release = holdPressed();
  message = { text: 'Working …', isFault: false, box };
  redrawViews();
  message = await request().then(
    (text) => (text === null ? null : { text, isFault: false, box }),
    (error) => ({ text: messageOf(error), isFault: true, box }),
  );
  redrawViews();
  await viewsReloaded().finally(release);
}

export function clearMessage() {
  message = null;
  redrawViews();
}

/** An error appears beside the button that was pressed, and any other result at the bottom of the window. */
export function messageView() {
  if (message === null) return null;
  const { text, isFault, box } = message;
  return h(
    'div',
    { key: `message ${text}`, class: 'message', style: isFault && box !== undefined ? beside(box) : {} },
    h('p', isFault ? { class: 'fault', role: 'alert' } : { role: 'status' }, text),
    button('×', clearMessage, { 'aria-label': 'Hide the message' }),
  );
}

/** @param {DOMRect} box */
function beside({ top, bottom, left }) {
  return {
    left: `clamp(1rem, ${left}px - 14rem, 100vw - 29rem)`,
    ...(top > innerHeight / 2
      ? { bottom: `${Math.max(0, innerHeight - top) + 8}px` }
      : { top: `${Math.max(0, bottom) + 8}px`, bottom: 'auto' }),
  };
}
