import { asText, ask, Refused } from '../api.js';

/**
 * One press of Push, Pop or Top, and its result so far.
 *
 * @typedef {object} Call
 * @property {'push' | 'pop' | 'top'} operation
 * @property {string} name of the stack
 * @property {string} value the text to push
 * @property {string} key the idempotency key, which is the same for every attempt
 * @property {number} startedMs when the first attempt was sent
 * @property {number} [doneMs] when the answer arrived
 * @property {'sent' | 'done' | 'failed' | 'unknown'} state `failed` is final, and `unknown` can be retried
 * @property {string | undefined} answer the JSON of a call that is done; undefined if the stack was empty
 * @property {Refused | null} error why the latest attempt failed
 * @property {string | undefined} [retriedIn] the stack in whose dialog the user pressed Retry
 */

/** @param {string} name */
export function stackPath(name) {
  return `v1/stacks/${encodeURIComponent(name)}`;
}

/**
 * Whether the call is a write that may have run, and whose result has not arrived.
 *
 * @param {Call} call
 */
export function isUnresolved({ operation, state }) {
  return operation !== 'top' && (state === 'sent' || state === 'unknown');
}

/**
 * Whether the page may hold the only copy of a value, or the only key that can fetch it.
 *
 * @param {Call} call
 */
export function mustKeep(call) {
  return isUnresolved(call) || (call.operation === 'pop' && call.answer !== undefined);
}

/** The calls of one user. They outlive the dialog or page that started them, because a response can carry a popped value. */
export class StackCalls {
  /**
   * Newest first: the latest call, and the earlier ones that must be kept. At most one is unresolved.
   *
   * @type {readonly Call[]}
   */
  all = [];
  /**
   * The latest write that was not sent, because another one was unresolved.
   *
   * @type {Pick<Call, 'operation' | 'value'> | null}
   */
  unsent = null;
  #update;

  /** @param {() => void} update called when a call has changed */
  constructor(update) {
    this.#update = update;
  }

  /** Whether a new write must wait. It could overtake the unresolved one, or be mistaken for its retry. */
  get isBlocked() {
    return this.all.some(isUnresolved);
  }

  /**
   * @param {Call['operation']} operation
   * @param {string} name
   * @param {string} value
   */
  async start(operation, name, value) {
    if (operation !== 'top' && this.isBlocked) {
      this.unsent = { operation, value };
      this.#update();
      return null;
    }
    // The key is short because the Raft page shows it. `randomUUID` is also missing on a page opened over plain HTTP.
    const key = btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(9))));
    const startedMs = Date.now();
    /** @type {Call} */
    const call = { operation, name, value, key, startedMs, state: 'sent', answer: undefined, error: null };
    this.prune();
    this.all = [call, ...this.all];
    await this.#attempt(call);
    return call;
  }

  /** Removes the calls that need not be kept. */
  prune() {
    this.all = this.all.filter(mustKeep);
    this.unsent = null;
  }

  /** @param {Call} call */
  async retry(call) {
    if (call.state === 'unknown') await this.#attempt(call);
  }

  /** @param {Call} call */
  dismiss(call) {
    if (call.state === 'sent') return;
    this.all = this.all.filter((other) => other !== call);
    this.#update();
  }

  /** @param {Call} call */
  async #attempt(call) {
    const wasUnknown = call.state === 'unknown';
    call.state = 'sent';
    this.#update();
    try {
      call.answer = await send(call);
      call.state = 'done';
      call.doneMs = Date.now();
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      call.error = error;
      // The response to a pop is lost, and then the node refuses the retry because it has no leader. That refusal says
      // nothing about the first attempt. These two codes do, because they are recorded with the key.
      const isFinal = error.code === 'NOT_FOUND' || error.code === 'RESPONSE_DROPPED';
      call.state = !isFinal && (wasUnknown || error.isUnknown) ? 'unknown' : 'failed';
    }
    this.#update();
  }
}

/**
 * @param {Call} call
 * @returns {Promise<string | undefined>}
 */
async function send({ operation, name, value, key }) {
  const isWrite = operation !== 'top';
  const body = operation === 'push' ? { value } : {};
  /** @type {string | undefined} */
  const answer = await ask(`${stackPath(name)}/${operation}`, {
    read: asText,
    ...(isWrite && { method: 'POST', body, idempotencyKey: key }),
  });
  const isExpected =
    operation === 'push'
      ? /^\{"size":\d+\}\s*$/.test(answer ?? '')
      : (answer?.startsWith('{"value":') ?? true);
  if (!isExpected) throw new Refused('The response did not come from a node.', 0, 'PROTOCOL', isWrite);
  return answer;
}
