import { ask } from '../../server/ui/page/api.js';
import { removeButton } from '../../server/ui/page/confirmation.js';
import { closeView, openDialog } from '../../server/ui/page/dialog.js';
import { h } from '../../server/ui/page/element.js';
import { count, moment } from '../../server/ui/page/format.js';
import { refreshButton } from '../../server/ui/page/views.js';

/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */

/** @typedef {Named & { readonly holders: number, readonly waiting: number }} Lock */
/** @typedef {{ readonly owner: string, readonly token?: number, readonly endMs: number, readonly value: unknown }} Claim */

/** @type {Kind<Lock>} */
export const panel = { title: 'Locks and elections', path: 'locks', facts, open: openLock };

/** @param {Lock} lock */
function facts({ holders, waiting }) {
  const held = holders === 0 ? 'free' : holders === 1 ? 'held' : `held by ${count(holders)}`;
  return waiting === 0 ? held : `${held}, ${waitText(waiting)}`;
}

/** @param {number} waiting */
function waitText(waiting) {
  return `${count(waiting)} waiting`;
}

/**
 * Shows who holds a lock, or leads, and who is next.
 *
 * @param {Lock} lock
 * @param {readonly string[]} rights
 */
function openLock({ name }, rights) {
  const path = `v1/locks/${encodeURIComponent(name)}`;
  /** @type {{ waiting: number, holders: readonly Claim[], next: readonly Claim[] } | null} */
  let state = null;
  const load = async () => {
    const { waiting, holders } = await ask(path);
    state = { waiting, holders, next: waiting === 0 ? [] : await nextOf(path) };
  };
  const takeAway = (/** @type {Claim} */ { owner, token }) =>
    rights.includes('write') &&
    removeButton('Revoke …', {
      title: `Revoke ${name}`,
      warning: `${owner} may still be working. That client is notified within a third of its lease duration, but the next waiting client acquires the lock immediately.`,
      expected: name,
      label: 'Type the name of the lock to continue',
      action: 'Revoke the lock',
      path: `${path}/${encodeURIComponent(owner)}`,
      seen: { token },
      done: `${owner} no longer holds the lock.`,
    });
  const content = () => [
    state !== null && [
      h('h3', { id: 'holders' }, state.holders.length === 0 ? 'Not held' : 'Held by'),
      claimsView('holders', state.holders, takeAway),
      state.waiting > 0 && [
        h('h3', { id: 'waiting' }, waitText(state.waiting)),
        claimsView('waiting', state.next),
      ],
    ],
    closeView(refreshButton()),
  ];
  openDialog(name, content, load);
}

/**
 * Returns the waiting clients, the next one first.
 *
 * @param {string} path
 * @returns {Promise<readonly Claim[]>}
 */
async function nextOf(path) {
  return (await ask(`${path}/waiting?limit=100`)).waiting;
}

/**
 * @param {string} title id of the heading
 * @param {readonly Claim[]} claims
 * @param {(claim: Claim) => import('../../server/ui/page/element.js').Content} [action]
 */
function claimsView(title, claims, action) {
  return (
    claims.length > 0 &&
    h(
      'ul',
      { class: 'names', 'aria-labelledby': title },
      claims.map((claim) =>
        h(
          'li',
          { key: claim.owner },
          h(
            'div',
            null,
            h('div', null, h('bdi', null, claim.owner)),
            claim.value !== null && h('div', null, h('bdi', null, shown(claim.value))),
            h('small', null, `valid until ${moment(claim.endMs, Date.now())} unless renewed`),
          ),
          action?.(claim),
        ),
      ),
    )
  );
}

/**
 * A value that a client publishes about itself, such as its address.
 *
 * @param {unknown} value
 */
function shown(value) {
  return typeof value === 'string' ? value : JSON.stringify(value);
}
