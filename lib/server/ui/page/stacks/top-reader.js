import { asText, ask, Refused } from '../api.js';
import { stackPath } from './stack-calls.js';
import { rangePath, valuesIn } from './stack-values.js';

/**
 * @typedef {object} Top
 * @property {number | null} size null if the stack does not exist
 * @property {readonly string[] | null} previews The beginnings of the top values, top first. Large values make the list shorter.
 * Null if the user may read only the size.
 * @property {number} [previewsMs] when the previews were read, if they may have been replaced since
 */

export const PILE_VALUES = 5;
const PREVIEW_CHARACTERS = 200;
/** A response of this length is simply requested again at each refresh. */
const SMALL_BYTES = 32 * 1024;
/** The rest of a longer response is not downloaded. */
const MAX_RESPONSE_BYTES = 512 * 1024;
const BURST_BYTES = 10 * 2 ** 20;
const BYTES_PER_MS = 256;
const MAX_DOUBLINGS = 3;

/**
 * Reads the top values of one stack repeatedly. No route tells whether a value has changed without sending it. So after a large
 * response, a refresh reads only the size. The values follow within a budget if there is a sign of a change, and otherwise after
 * a growing pause.
 */
export class TopReader {
  /** @type {Top} */
  #top = { size: null, previews: [] };
  /** The length of the latest response with values, including the part that was not downloaded. */
  #bytes = 0;
  #readMs = 0;
  /** How many responses in a row have shown nothing new. */
  #repeats = 0;
  #hasSignOfChange = false;
  /** Whether a refresh has omitted the values. */
  #isBehind = false;
  /** When the budget will be full again. */
  #fullAtMs = 0;
  #isDenied = false;
  #name;
  #now;

  /**
   * @param {string} name
   * @param {() => number} now milliseconds since 1970
   */
  constructor(name, now = Date.now) {
    this.#name = name;
    this.#now = now;
  }

  /** Whether a refresh takes two requests. */
  get hasLargeValues() {
    return this.#bytes > SMALL_BYTES;
  }

  /** Whether another refresh would read values that an earlier one has omitted. */
  get canCatchUp() {
    return this.#isBehind && this.#mayReadValues();
  }

  /** Called when the stack has probably changed, even if its size has not. */
  expectChange() {
    this.#hasSignOfChange = true;
  }

  /**
   * @returns {Promise<Top>}
   * @throws {Refused}
   */
  async read() {
    try {
      if (this.#isDenied) return { size: await this.#readSize(), previews: null };
      if (this.hasLargeValues) {
        const size = await this.#readSize();
        if (size !== this.#top.size) this.#forget(size);
        this.#isBehind = size > 0;
        if (size === 0) return this.#top;
      }
      if (!this.#mayReadValues()) return { ...this.#top, previewsMs: this.#readMs };
      return await this.#readValues();
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      if (error.code === 'NOT_FOUND') return this.#forget(null);
      if (error.status !== 403 || this.#isDenied) throw error;
      this.#isDenied = true;
      this.#isBehind = false;
      return this.read();
    }
  }

  /** @param {number | null} size */
  #forget(size) {
    this.#hasSignOfChange = true;
    this.#isBehind = false;
    return (this.#top = { size, previews: [] });
  }

  #mayReadValues() {
    if (!this.hasLargeValues) return true;
    const now = this.#now();
    if ((this.#fullAtMs - now) * BYTES_PER_MS >= BURST_BYTES) return false;
    const pauseMs = (this.#bytes / BYTES_PER_MS) * 2 ** Math.min(this.#repeats, MAX_DOUBLINGS);
    return this.#hasSignOfChange || now - this.#readMs >= pauseMs;
  }

  /** @returns {Promise<number>} */
  async #readSize() {
    return (await ask(stackPath(this.#name))).size;
  }

  async #readValues() {
    this.#hasSignOfChange = false;
    let bytes = 0;
    /** @type {string} */
    const answer = await ask(rangePath(this.#name, { stop: String(PILE_VALUES - 1) }), {
      read: asText,
      cut: { maxBytes: MAX_RESPONSE_BYTES, onCut: (length) => (bytes = length) },
    }).catch((error) => {
      this.#hasSignOfChange = true;
      throw error;
    });
    const size = /^\{"size":(\d+),/.exec(answer)?.[1];
    if (size === undefined) throw new Refused('The response did not come from a node.', 0, 'PROTOCOL', false);
    const previews = valuesIn(answer).map((json) =>
      json.length > PREVIEW_CHARACTERS ? `${json.slice(0, PREVIEW_CHARACTERS)}…` : json,
    );
    this.#repeats = String(previews) === String(this.#top.previews) ? this.#repeats + 1 : 0;
    this.#bytes = Math.max(bytes, answer.length);
    this.#readMs = this.#now();
    this.#fullAtMs = Math.max(this.#fullAtMs, this.#readMs) + this.#bytes / BYTES_PER_MS;
    this.#isBehind = false;
    return (this.#top = { size: Number(size), previews });
  }
}
