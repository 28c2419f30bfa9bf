// One gesture does one thing. The second click of a double click would otherwise repeat the action, or press whatever the first
// click has moved under the pointer.

/** Some browsers do not count taps, so a click this soon after another, and this near to it, is a repetition too. */
const REPEAT_MS = 600;
const REPEAT_PIXELS = 12;

/**
 * The latest click that was passed on, if it pressed a button or link.
 *
 * @type {{ event: MouseEvent, box: DOMRect } | null}
 */
let pressed = null;

/** Returns where the latest button was in the window when it was pressed. */
export function pressedBox() {
  return pressed?.box;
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
    if (isRepeated(event)) {
      event.preventDefault();
      event.stopPropagation();
      return;
    }
    const control = event.target instanceof Element ? event.target.closest('button, a') : null;
    pressed = control && { event, box: control.getBoundingClientRect() };
  },
  { capture: true },
);
// Otherwise the second click could give the focus to a button that confirms.
addEventListener('mousedown', (event) => void (isRepeated(event) && event.preventDefault()));
addEventListener(
  'keydown',
  (event) => void (event.repeat && event.key === 'Enter' && event.preventDefault()),
);
