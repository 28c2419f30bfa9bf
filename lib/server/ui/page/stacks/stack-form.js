import { updateDialog } from '../dialog.js';
import { h } from '../element.js';
import { counted, time } from '../format.js';
import { valueOf, valueView } from '../names/names.js';
import { updatePage } from '../page.js';
import { button, buttons, field, form } from '../widgets.js';
import { isUnresolved, mustKeep, StackCalls } from './stack-calls.js';

/** @import { Content } from '../element.js' */
/** @import { Session } from '../login.js' */
/** @import { Call } from './stack-calls.js' */

/** How long the cluster retains an idempotency key at least. */
const KEY_RETENTION_MS = 5 * 60_000;
const TITLES = { push: 'Push onto ', pop: 'Pop from ', top: 'Top of ' };

/**
 * By user name, so that a user whose login has expired finds the same calls after the next login.
 *
 * @type {Map<string | null, StackCalls>}
 */
const callsByUser = new Map();
/** @type {Session} */
let session = { login: 'none', name: null, rights: [] };
let calls = new StackCalls(() => undefined);

/**
 * Sets the user whose permissions and calls the views of this module show.
 *
 * @param {Session} current
 * @param {() => void} updateOverview
 */
export function setStackUser(current, updateOverview) {
  session = current;
  calls =
    callsByUser.get(session.name) ??
    new StackCalls(() => {
      updateDialog();
      updatePage();
      updateOverview();
    });
  callsByUser.set(session.name, calls);
}

/** Removes the values of a user who logs out. */
export function forgetStackUser() {
  callsByUser.delete(session.name);
}

/** Removes the results that may be out of date, such as an earlier top value. */
export function clearStackForm() {
  calls.prune();
}

// The idempotency key would be lost with the page.
addEventListener('beforeunload', (event) => {
  if ([...callsByUser.values()].some(({ isBlocked }) => isBlocked)) event.preventDefault();
});

/**
 * The buttons Push, Pop and Top, with the picture of the stack and their results.
 *
 * @param {string} id a prefix for the IDs of the fields
 * @param {Content} picture
 * @param {{ name: string, onWrite: () => unknown }} [stack] By default, the user enters a name.
 */
export function stackForm(id, picture, stack) {
  const obstacle = whyNoWrites();
  const start = async (/** @type {Call['operation']} */ operation) => {
    const [name, value] = ['name', 'value'].map(
      (part) => /** @type {HTMLInputElement | null} */ (document.getElementById(`${id}-${part}`)),
    );
    if (name?.reportValidity() === false) return;
    await calls.start(operation, stack?.name ?? name?.value ?? '', value?.value ?? '');
    if (operation !== 'top') stack?.onWrite();
  };
  // A disabled button would lose the focus.
  const blocked = { 'aria-disabled': calls.isBlocked && 'true' };
  const shown = calls.all.filter(
    (call) => stack === undefined || call.name === stack.name || isUnresolved(call),
  );
  return h(
    'div',
    { class: 'stack-form' },
    form(
      { 'aria-label': 'Stack' },
      () => start(obstacle === null ? 'push' : 'top'),
      stack === undefined && field(`${id}-name`, 'Stack name', { value: 'woodpile', required: true }),
      obstacle === null && field(`${id}-value`, 'Text to push', { required: true }),
      buttons(
        obstacle === null && [h('button', blocked, 'Push'), button('Pop', () => start('pop'), blocked)],
        button('Top', () => start('top')),
      ),
      obstacle !== null && h('p', { class: 'small' }, obstacle),
    ),
    picture,
    callsView(shown, stack?.onWrite),
  );
}

/**
 * Returns the name that the user has entered in a form.
 *
 * @param {string} id as for `stackForm`
 */
export function enteredName(id) {
  return /** @type {HTMLInputElement | null} */ (document.getElementById(`${id}-name`))?.value ?? '';
}

/** The popped values and the unresolved write, for the overview. Their dialog may be closed, and their stack dropped. */
export function keptCallsView() {
  const kept = calls.all.filter(mustKeep);
  return kept.length > 0 && h('div', { key: 'kept' }, h('h3', null, 'Your stack commands'), callsView(kept));
}

function whyNoWrites() {
  // The handler of `createDashboard` refuses both, whatever its `access` is.
  if (session.isMounted === true) return 'A dashboard that is embedded in an app cannot push or pop.';
  return session.rights.includes('write') ? null : 'Push and Pop require the permission "write".';
}

/**
 * @param {readonly Call[]} shown
 * @param {() => unknown} [onWrite]
 */
function callsView(shown, onWrite) {
  const callView = (/** @type {Call} */ call) =>
    h(
      'li',
      { key: call.key },
      h('p', null, h('b', null, TITLES[call.operation], h('bdi', null, call.name))),
      resultView(call, () => calls.retry(call).then(onWrite)),
    );
  return h(
    'ul',
    { class: 'stack-calls', 'aria-label': 'Results', 'aria-live': 'polite' },
    shown.map(callView),
  );
}

/**
 * @param {Call} call
 * @param {() => unknown} retry
 */
function resultView(call, retry) {
  const { operation, state, answer } = call;
  const dismiss = () => calls.dismiss(call);
  if (state === 'sent') return h('p', null, 'Waiting for the cluster …');
  if (state === 'failed') return errorView(call);
  if (state === 'unknown')
    return [
      errorView(call),
      h(
        'p',
        { class: 'small' },
        `Retry sends the same idempotency key, so until ${time(call.startedMs + KEY_RETENTION_MS)} it cannot ${operation} twice.`,
        operation === 'pop' && ' If you give up, a value may be lost.',
      ),
      buttons(button('Retry', retry), button('Give up', dismiss)),
    ];
  if (answer === undefined) return h('p', null, 'The stack is empty.');
  if (operation === 'push')
    return h('p', null, `The stack now has ${counted(JSON.parse(answer).size, 'value')}.`);
  if (operation === 'top') return valueView(valueOf(answer));
  return [
    valueView(valueOf(answer, '}', Infinity), 'Popped value'),
    h(
      'p',
      { class: 'small' },
      'Kept until you reload or log out. ',
      button('Dismiss', dismiss, { class: 'plain' }),
    ),
  ];
}

/** @param {Call} call */
function errorView({ operation, state, error }) {
  if (error === null) return null;
  // The node's advice about keys does not concern the user, because each press of a button has a new key.
  const message = `${error.message.replace(/\.( This idempotency key will repeat [^"]*)?$/, '')} (${error.code}).`;
  let outcome = '';
  if (state === 'unknown') outcome = `The outcome is unknown: the ${operation} may have been applied.`;
  else if (operation !== 'top' && !error.isUnknown) outcome = `The ${operation} was not applied.`;
  return h('p', { class: 'fault', role: 'alert' }, outcome, h('small', null, message));
}
