import { ask, Refused } from './api.js';

/** @import { OverviewMessage } from '../../overview/overview.ts' */

/** After this time without a message, the data on the page counts as outdated. */
const STALE_MS = 3_000;
const RETRY_MS = 500;
const MAX_RETRY_MS = 2_000;

/**
 * Keeps the page up to date. It requests nothing while the page is not visible, and reconnects automatically.
 *
 * @typedef {object} Listener
 * @property {(message: Pick<OverviewMessage, 'overview'> & Partial<OverviewMessage>) => void} onNews
 * @property {() => void} onOpen messages arrive again after a possible gap
 * @property {() => void} onChange whether the page is up to date has changed
 * @property {() => void} onLogin the node requires a login
 */
export class Feed {
  /** When the last message arrived, by this browser's clock. */
  heardMs = Date.now();
  /** @type {WebSocket | null} */
  #socket = null;
  /**
   * Why no messages arrive; null if they do, or if the reason is not known yet.
   *
   * @type {string | null}
   */
  fault = null;
  #openedMs = 0;
  #attempts = 0;
  /** Changes with each new attempt, so that the results of old ones can be ignored. */
  #turn = 0;
  #wasStale = false;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #retry;
  #isStopped = true;
  #polls = false;
  #listener;

  /** @param {Listener} listener */
  constructor(listener) {
    this.#listener = listener;
    setInterval(() => this.#look(), 250);
    document.addEventListener('visibilitychange', () => {
      if (this.#isStopped) return;
      if (document.hidden) this.#close();
      else this.#open();
    });
    addEventListener('online', () => this.#soon(0));
  }

  get isStale() {
    return Date.now() - this.heardMs > STALE_MS;
  }

  /** @param {boolean} polls whether to do without a WebSocket */
  start(polls) {
    this.#polls = polls;
    this.#isStopped = false;
    this.#open();
  }

  stop() {
    this.#isStopped = true;
    this.#close();
  }

  #look() {
    if (this.isStale !== this.#wasStale) {
      this.#wasStale = this.isStale;
      this.#listener.onChange();
    }
    // A silent connection may have been dead for a long time.
    const quietMs = Date.now() - Math.max(this.heardMs, this.#openedMs);
    if (quietMs > STALE_MS && this.#socket?.readyState === WebSocket.OPEN) this.#soon(0);
  }

  #close() {
    this.#turn++;
    clearTimeout(this.#retry);
    const socket = this.#socket;
    this.#socket = null;
    socket?.close();
  }

  /** @param {number} ms */
  #soon(ms) {
    if (this.#isStopped || document.hidden) return;
    this.#close();
    this.#retry = setTimeout(() => this.#open(), ms);
  }

  #open() {
    if (this.#polls) return void this.#lost();
    this.#close();
    const address = new URL('../v1/live?show=overview', location.href);
    address.protocol = address.protocol.replace('http', 'ws');
    const socket = new WebSocket(address);
    this.#socket = socket;
    // A node that has frozen accepts connections but never answers.
    this.#retry = setTimeout(() => this.#soon(0), STALE_MS);
    socket.onopen = () => (this.#openedMs = Date.now());
    let isNew = true;
    socket.onmessage = ({ data }) => {
      if (this.#socket !== socket) return;
      /** @type {OverviewMessage} */
      const message = JSON.parse(data);
      if (message.type !== 'overview') {
        void this.#lost();
        return;
      }
      clearTimeout(this.#retry);
      this.heardMs = Date.now();
      this.#attempts = 0;
      if (isNew) this.#listener.onOpen();
      isNew = false;
      this.#listener.onNews(message);
    };
    socket.onclose = () => {
      if (this.#socket === socket) void this.#lost();
    };
  }

  /**
   * Browsers do not report why a WebSocket was refused, so this sends an ordinary request. It also provides the data
   * behind a proxy that does not support WebSockets.
   */
  async #lost() {
    this.#close();
    const turn = this.#turn;
    let waitMs = Math.min(MAX_RETRY_MS, RETRY_MS * 2 ** this.#attempts++);
    try {
      const overview = await ask('v1/overview', { timeoutMs: 2_000 });
      if (this.#turn !== turn) return;
      this.heardMs = Date.now();
      this.fault = null;
      this.#listener.onNews({ overview });
      waitMs = 1_000;
    } catch (error) {
      if (this.#turn !== turn) return;
      if (!(error instanceof Refused)) throw error;
      if (error.status === 401 || error.status === 403) {
        this.stop();
        this.#listener.onLogin();
      } else {
        this.fault = error.message;
        this.#listener.onChange();
      }
    }
    // Without a random delay, all pages would reconnect at once after a restart.
    this.#soon(waitMs * (0.5 + Math.random() / 2));
  }
}
