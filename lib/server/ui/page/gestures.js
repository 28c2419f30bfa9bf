// One gesture does one thing. The second click of a double click would otherwise repeat the action, or press whatever the first
// click has moved under the pointer.

/** Some browsers do not count taps, so a click this soon after another, and this near to it, is a repetition too. */
const REPEAT_MS = 600;
const REPEAT_PIXELS = 12;

/**
 * The latest click that was passed on, if it pressed a button or link.
 *
 * @type {{ event: MouseEvent, box: DOMRect, control: Element } | null}
 */
let pressed = null;

/** Returns where the latest button was in the window when it was pressed. */
export function pressedBox() {
  return pressed?.box;
}

/**
 * The buttons whose actions have not ended.
 *
 * @type {WeakSet<Element>}
 */
const held = new WeakSet();

/**
 * Ignores further presses of the latest button until the returned function is called. If the button is gone by then,
 * the focus moves to what contained it, so that the keyboard continues from there.
 */
export function holdPressed() {
  const control = pressed?.control;
  if (control === undefined) return () => undefined;
  /** @type {HTMLElement[]} */
  const around = [];
  for (let each = control.parentElement; each !== null; each = each.parentElement) around.push(each);
  held.add(control);
  control.setAttribute('aria-disabled', 'true');
  return () => {
    held.delete(control);
    control.removeAttribute('aria-disabled');
    if (control.isConnected || document.activeElement !== document.body) return;
    const container = around.find(({ isConnected }) => isConnected);
    container?.setAttribute('tabindex', '-1');
    container?.focus({ preventScroll: true });
  };
}

/** @param {MouseEvent} event */
function isRepeated({ detail, timeStamp, x, y }) {
  // The keyboard causes clicks with a count of 0.
  if (pressed === null || detail === 0 || pressed.event.detail === 0) return false;
  const first = pressed.event;
  const isNear = Math.hypot(x - first.x, y - first.y) <= REPEAT_PIXELS;
  return detail > 1 || (isNear && timeStamp - first.timeStamp < REPEAT_MS);
}

addEventListener(
  'click',
  (event) => {
    const control = event.target instanceof Element ? event.target.closest('button, a') : null;
    if (isRepeated(event) || (control !== null && held.has(control))) {
      event.preventDefault();
      event.stopPropagation();
      return;
    }
    pressed = control && { event, control, box: control.getBoundingClientRect() };
  },
  { capture: true },
);
// Otherwise the second click could give the focus to a button that confirms.
addEventListener('mousedown', (event) => void (isRepeated(event) && event.preventDefault()));
addEventListener(
  'keydown',
  (event) => void (event.repeat && event.key === 'Enter' && event.preventDefault()),
);
