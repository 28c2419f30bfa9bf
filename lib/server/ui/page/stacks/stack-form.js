import { confirmedButton } from '../confirmation.js';
import { h } from '../element.js';
import { counted, shortened, time, visible } from '../format.js';
import { valueOf, valueView } from '../names/names.js';
import { redrawViews, reloadViews } from '../views.js';
import { button, buttons, field, form } from '../widgets.js';
import { isUnresolved, mustKeep, StackCalls } from './stack-calls.js';

/** @import { Content } from '../element.js' */
/** @import { Session } from '../login.js' */
/** @import { Pile } from './pile.js' */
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
 */
export function setStackUser(current) {
  session = current;
  calls = callsByUser.get(session.name) ?? new StackCalls(redrawViews);
  callsByUser.set(session.name, calls);
}

/** Whether the page may hold the only copy of a value that the user has popped, or the only key that can fetch it. */
export function hasKeptCalls() {
  return calls.all.some(mustKeep);
}

/** Removes the values of a user who logs out. */
export function forgetStackUser() {
  callsByUser.delete(session.name);
}

/** Removes the results that may be out of date, such as an earlier top value. */
export function clearStackForm() {
  calls.prune();
}

// Popped values and idempotency keys would be lost with the page.
addEventListener('beforeunload', (event) => {
  if ([...callsByUser.values()].some(({ all }) => all.some(mustKeep))) event.preventDefault();
});

/**
 * The buttons Push, Pop and Top, with the picture of the stack and their results.
 *
 * @param {string} id a prefix for the IDs of the fields
 * @param {Pile} pile
 * @param {{ stack?: string, isFrozen?: boolean, onWrite?: () => void }} options Without `stack`, the user enters a name.
 */
export function stackForm(id, pile, { stack, isFrozen, onWrite }) {
  const obstacle = whyNoWrites();
  const start = async (/** @type {Call['operation']} */ operation) => {
    const [name, value] = ['name', 'value'].map(
      (part) => /** @type {HTMLInputElement | null} */ (document.getElementById(`${id}-${part}`)),
    );
    if (name?.reportValidity() === false) return;
    const call = await calls.start(operation, stack ?? name?.value ?? '', value?.value ?? '');
    document.querySelector(`#${id} .stack-calls li`)?.scrollIntoView({ block: 'nearest' });
    if (call?.state !== 'done' || operation === 'top') return;
    reloadViews();
    onWrite?.();
  };
  // A disabled button would lose the focus.
  const blocked = { 'aria-disabled': calls.isBlocked && 'true' };
  const shown = calls.all.filter(
    (call) => stack === undefined || [call.name, call.retriedIn].includes(stack) || isUnresolved(call),
  );
  const hasFault = shown.some(({ error, state }) => error !== null && state !== 'done');
  return h(
    'div',
    { id, class: hasFault ? 'stack-form troubled' : 'stack-form' },
    form(
      { 'aria-label': 'Stack' },
      () => start(obstacle === null ? 'push' : 'top'),
      stack === undefined && field(`${id}-name`, 'Stack name', { value: 'woodpile', required: true }),
      obstacle === null && field(`${id}-value`, 'Text to push', {}),
      buttons(
        obstacle === null && [h('button', blocked, 'Push'), button('Pop', () => start('pop'), blocked)],
        button('Top', () => start('top')),
      ),
      obstacle !== null && h('p', { class: 'small' }, obstacle),
      calls.unsent !== null && h('p', { class: 'fault', role: 'alert' }, unsentText(calls.unsent)),
    ),
    pile.view(isFrozen),
    callsView(shown, stack, pile),
  );
}

/** @param {Pick<Call, 'operation' | 'value'>} call */
function unsentText({ operation, value }) {
  const what = operation === 'push' ? `The push of ${JSON.stringify(shortened(value))}` : 'Your last pop';
  return `${what} was not sent, because the command before it had no result yet.`;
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
 * @param {string} [stack] whose dialog shows the calls
 * @param {Pile} [pile]
 */
function callsView(shown, stack, pile) {
  const retry = async (/** @type {Call} */ call) => {
    call.retriedIn = stack;
    await calls.retry(call);
    if (call.state === 'done') reloadViews();
  };
  const callView = (/** @type {Call} */ call) =>
    h(
      'li',
      { key: call.key },
      h('p', null, h('b', null, TITLES[call.operation], h('bdi', null, visible(call.name)))),
      resultView(call, () => retry(call), pile),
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
 * @param {Pile} [pile]
 */
function resultView(call, retry, pile) {
  const { operation, name, state, answer, doneMs = 0 } = call;
  const dismiss = async () => calls.dismiss(call);
  if (state === 'sent') return h('p', null, 'Waiting for the cluster …');
  if (state === 'failed') return errorView(call);
  if (state === 'unknown')
    return errorView(call, [
      buttons(button('Retry', retry), confirmedButton('Give up', givingUp(call), dismiss)),
      h(
        'p',
        { class: 'small' },
        'Push and Pop are disabled until you retry or give up. ',
        `Retry sends the same idempotency key, so until ${time(call.startedMs + KEY_RETENTION_MS)} it cannot ${operation} twice.`,
      ),
    ]);
  if (answer === undefined || operation === 'push') {
    const size = answer === undefined ? 0 : JSON.parse(answer).size;
    const values = counted(size, 'value');
    if (pile?.contradicts(name, size, doneMs) === true)
      return h('p', null, `At ${time(doneMs)}, the stack ${size === 0 ? 'was empty' : `had ${values}`}.`);
    return h('p', null, size === 0 ? 'The stack is empty.' : `The stack now has ${values}.`);
  }
  if (operation === 'top')
    return [valueView(valueOf(answer)), h('p', { class: 'small' }, `Read at ${time(doneMs)}.`)];
  return [
    valueView(valueOf(answer), 'Popped value', true),
    h(
      'p',
      { class: 'small' },
      'Kept until you reload or log out. ',
      confirmedButton('Dismiss', dismissal(call), dismiss, { class: 'plain' }),
    ),
  ];
}

/** @param {Call} call */
function givingUp({ operation, name }) {
  return {
    title: `Give up: ${TITLES[operation]}${name}`,
    warning:
      operation === 'pop'
        ? 'The pop may have removed a value. Only Retry can fetch it, so it would be lost.'
        : 'The push may have been applied. If you push the value again, the stack may have it twice.',
    action: `Give up the ${operation}`,
    done: `The ${operation} was given up. Its outcome remains unknown.`,
  };
}

/** @param {Call} call */
function dismissal({ name }) {
  return {
    title: `Dismiss the value from ${name}`,
    warning: 'The value is no longer on its stack, so this page may have the only copy.',
    action: 'Dismiss the value',
    done: 'The value was dismissed.',
  };
}

/**
 * @param {Call} call
 * @param {Content} [wayOn] precedes the message of the node, which can be long
 */
function errorView({ operation, state, error }, wayOn) {
  if (error === null) return null;
  // The node's advice about keys does not concern the user, because each press of a button has a new key.
  const message = `${error.message.replace(/\.( This idempotency key will repeat [^"]*)?$/, '')} (${error.code}).`;
  let outcome = '';
  if (state === 'unknown') outcome = `The outcome is unknown: the ${operation} may have been applied.`;
  else if (operation !== 'top' && !error.isUnknown) outcome = `The ${operation} was not applied.`;
  return h(
    'div',
    { role: 'alert' },
    h('p', { class: 'fault' }, outcome),
    wayOn,
    h('p', { class: 'small fault' }, message),
  );
}
