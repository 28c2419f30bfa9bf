/** The node's answer to a request that it refuses, or the fact that there was no answer. */
export class Refused extends Error {
  /**
   * @param {string} message
   * @param {number} status 0 if there was no answer
   * @param {string} code
   * @param {boolean} isUnknown whether the request may have been applied
   */
  constructor(message, status, code, isUnknown) {
    super(message);
    this.status = status;
    this.code = code;
    this.isUnknown = isUnknown;
  }
}

/** The event that the window gets when a request is refused for its login. */
export const UNAUTHENTICATED = 'unauthenticated';

/** Returns JSON text without parsing it, because a number may have more digits than JavaScript keeps. */
export const asText = (/** @type {string} */ text) => text;

/**
 * Ends the download of a long response. `onCut` then gets the length of the whole response.
 *
 * @typedef {{ maxBytes: number, onCut: (bytes: number) => unknown }} Cut
 */

/** Assumed for a response that was cut, if a proxy has removed or changed its length. */
const LARGE_RESPONSE_BYTES = 4 * 2 ** 20;

/**
 * Sends a request to the node from which this page came. Paths are relative to the page, because a proxy may put
 * something in front.
 *
 * @param {string} path such as `v1/members`
 * @param {{ method?: string, body?: object, seen?: object | undefined, idempotencyKey?: string, timeoutMs?: number, read?: (text: string) => unknown, cut?: Cut }} [options]
 * `seen` has the facts that the user has decided on. The node refuses the request if one of them has changed.
 * @returns {Promise<any>} undefined if the answer is empty
 * @throws {Refused}
 */
export async function ask(
  path,
  { method = 'GET', body, seen, idempotencyKey, timeoutMs = 10_000, read = JSON.parse, cut } = {},
) {
  // Browsers resolve these even if they are escaped: discarding `queues/./failed` would drop the queue named "failed".
  if (/\/\.\.?(\/|$)/.test(path.split('?')[0] ?? ''))
    throw new Refused(
      'A browser cannot send the names "." and "..": use the cordwood command.',
      0,
      'BAD_OPTION',
      false,
    );
  const url = new URL(`../${path}`, location.href);
  if (seen !== undefined) url.searchParams.set('seen', JSON.stringify(seen));
  /** @type {Response} */
  let answer;
  /** @type {string} */
  let text;
  try {
    answer = await fetch(url, {
      method,
      credentials: 'same-origin',
      cache: 'no-store',
      signal: AbortSignal.timeout(timeoutMs),
      headers: {
        accept: 'application/json',
        ...(body && { 'content-type': 'application/json' }),
        ...(idempotencyKey !== undefined && { 'idempotency-key': idempotencyKey }),
      },
      ...(body && { body: JSON.stringify(body) }),
    });
    text = await (cut !== undefined && answer.ok ? beginningOf(answer, cut) : answer.text());
  } catch {
    throw new Refused('This node is not responding.', 0, 'NO_ANSWER', method !== 'GET');
  }
  if (answer.redirected && answer.headers.get('content-type')?.startsWith('text/html') === true)
    throw new Refused('Your session has expired.', 401, 'UNAUTHORIZED', false);
  if (answer.ok) return text === '' ? undefined : read(text);
  if (answer.status === 401 && path !== 'ui/session') dispatchEvent(new Event(UNAUTHENTICATED));
  const { code, message, outcome } = errorOf(text);
  throw new Refused(message, answer.status, code, method !== 'GET' && outcome !== 'not_applied');
}

/**
 * @param {Response} answer
 * @param {Cut} cut
 */
async function beginningOf({ body, headers }, { maxBytes, onCut }) {
  if (body === null) return '';
  const reader = body.getReader();
  const decoder = new TextDecoder();
  let text = '';
  for (let left = maxBytes; left >= 0;) {
    const { done, value } = await reader.read();
    if (done) return text;
    text += decoder.decode(value.subarray(0, left), { stream: true });
    left -= value.length;
  }
  await reader.cancel();
  const length = headers.has('content-encoding') ? null : headers.get('content-length');
  onCut(Number(length ?? LARGE_RESPONSE_BYTES));
  return text;
}

/** @param {string} text */
function errorOf(text) {
  try {
    const { error } = JSON.parse(text);
    if (typeof error.message === 'string') return error;
  } catch {
    // A proxy may answer in place of the node, with any text or with JSON of its own.
  }
  return { code: 'INTERNAL', message: text.slice(0, 200), outcome: 'unknown' };
}

/**
 * Returns why a request failed, and whether it may have been applied. Any other error is thrown again.
 *
 * @param {unknown} error
 */
export function messageOf(error) {
  if (!(error instanceof Refused)) throw error;
  return error.isUnknown
    ? `${error.message.replace(/\.$/, '')}. The request may still have been applied.`
    : error.message;
}
