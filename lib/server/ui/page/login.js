import { ask, Refused } from './api.js';
import { h } from './element.js';
import { button, buttons, field, form } from './widgets.js';

/**
 * @typedef {object} Session
 * @property {'none' | 'possible' | 'done'} login whether identities are checked, and whether somebody has logged in
 * @property {string | null} name
 * @property {readonly string[]} rights
 * @property {boolean} [raftLog] whether the app that serves the page has enabled the Raft page
 * @property {boolean} [isMounted] whether an app serves the page, and so no WebSocket
 * @property {string} [namespace] the one that the user is confined to
 * @property {string} [unknownHost] the page's host name, if the node does not accept it
 * @property {boolean} [hasForeignAuthorization] whether requests arrive with credentials that are not a token
 */

/**
 * Explains why the node will refuse requests of this page, if a reason is known.
 *
 * @param {Session} known
 */
export function obstaclesView({ unknownHost, hasForeignAuthorization }) {
  return [
    unknownHost !== undefined &&
      h(
        'p',
        { class: 'fault' },
        'This node refuses logins and changes under this host name. Start the node with ',
        h('code', null, `--allow-host ${unknownHost}`),
        ' (in a program: ',
        h('code', null, 'allowedHosts'),
        '), or open the page at its IP address.',
      ),
    hasForeignAuthorization === true &&
      h(
        'p',
        { class: 'fault' },
        'A login cannot succeed, because requests reach the node with credentials that are not a valid token. ',
        'If a proxy uses basic authentication, configure it to remove the Authorization header.',
      ),
  ];
}

/** Whether others can read the connection over which this page was loaded. */
function isExposed() {
  const isLocal = /^(localhost|.*\.localhost|127\.[\d.]+|\[::1\])$/.test(location.hostname);
  return location.protocol === 'http:' && !isLocal;
}

/**
 * The form for a token. It stays open when a token is refused.
 *
 * @param {string | null} fault why the last token was refused
 * @param {boolean} isBusy
 * @param {(token: string) => void} onToken
 * @param {(() => void) | null} onCancel null if nothing can be shown without a login
 */
export function loginView(fault, isBusy, onToken, onCancel) {
  if (isExposed())
    return [
      h('h1', null, 'Log in'),
      h('p', null, 'This page was opened without encryption, so others could read your token.'),
      h(
        'p',
        null,
        h('a', { href: location.href.replace(/^http:/, 'https:') }, 'Open the page over HTTPS'),
        ', or through a tunnel to this host.',
      ),
    ];
  return [
    h('h1', null, 'Log in'),
    form(
      null,
      (data) => onToken(String(data.get('token'))),
      field('token', 'Token', {
        name: 'token',
        type: 'password',
        required: true,
        autocomplete: 'current-password',
        placeholder: 'cw_…',
        'aria-invalid': fault !== null && 'true',
        'aria-describedby': 'token-fault',
      }),
      h('p', { id: 'token-fault', class: 'fault', role: 'alert' }, fault),
      buttons(
        onCancel !== null && button('Cancel', onCancel),
        h('button', { class: 'main', disabled: isBusy }, isBusy ? 'Checking …' : 'Log in'),
      ),
    ),
    h(
      'p',
      { class: 'small' },
      'An administrator can create a token with ',
      h('code', null, 'cordwood token new'),
      '.',
    ),
  ];
}

/** @returns {Promise<Session>} */
export function session() {
  return ask('ui/session');
}

/**
 * @param {string} token
 * @returns {Promise<Session>}
 */
export function logIn(token) {
  return ask('ui/session', { method: 'POST', body: { token }, timeoutMs: 40_000 });
}

/** @returns {Promise<Session>} */
export function logOut() {
  return ask('ui/session', { method: 'DELETE' });
}

/** @param {unknown} error */
export function whyNot(error) {
  return error instanceof Refused ? error.message : String(error);
}
