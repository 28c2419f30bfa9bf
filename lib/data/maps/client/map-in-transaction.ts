import { copyOf } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { badArgument } from '../../../../protocol/errors.ts';
import type { Operation } from '../../../../protocol/operations/operation.ts';
import type { Decode } from '../../../client/calls/call.ts';
import { decodeOrKeep, machineError } from '../../../machine/shared/answer-value.ts';
import { AS_BYTES, readAnswer } from '../../../machine/shared/operation-codec.ts';
import { assertKnown } from '../../../util/check-options.ts';
import type { Attempt } from '../../transactions/client/attempt.ts';
import { Maps } from '../operations.ts';
import { typed } from '../../../util/schema-types.ts';
import { checkNow, type StandardSchema } from '../../../util/standard-schema.ts';

interface Stored {
  readonly revision: number;
  readonly value: Uint8Array;
}

interface Page {
  readonly revision: number;
  readonly more: boolean;
  readonly entries: readonly (Stored & { readonly key: string })[];
}

/** A loop may be left at its first entry, so pages begin short and grow. */
const FIRST_PAGE = 32;
const LONGEST_PAGE = 1000;

/** A map inside `client.transaction`. Reads see the transaction's own changes, which others see once it has committed. */
export class MapInTransaction<Value = unknown, Input = Value> {
  readonly name: string;
  /** @internal */
  schema: StandardSchema | undefined;
  readonly #attempt: Attempt;
  readonly #read = new Map<string, Promise<Uint8Array | undefined>>();
  /** Undefined for a key that was deleted. */
  readonly #written = new Map<string, Uint8Array | undefined>();

  /** @internal Use `transaction.map`. */
  constructor(attempt: Attempt, name: string) {
    this.#attempt = attempt;
    this.name = name;
  }

  /** Resolves to the value of a key; to undefined if there is no such key. */
  async get(key: string): Promise<Value | undefined> {
    if (!this.#written.has(key) && !this.#read.has(key)) this.#read.set(key, this.#fetch(key));
    const value = await (this.#written.has(key) ? this.#written.get(key) : this.#read.get(key));
    return value && (typed(this.schema, decode(value)) as Value);
  }

  /** Sets the value of a key. With `ttlMs`, the entry expires that long after the commit. */
  put(key: string, value: Input, options: { readonly ttlMs?: number | undefined } = {}): void {
    assertKnown(options, ['ttlMs']);
    const checked = checkNow(this.schema, value, `the map ${JSON.stringify(this.name)}`);
    this.#write(Maps.put, key, this.#attempt.encode(checked), options.ttlMs);
  }

  delete(key: string): void {
    this.#write(Maps.delete, key, undefined, undefined);
  }

  /**
   * Lists the entries whose keys begin with `prefix` and follow `after`, sorted by the bytes of their keys. The
   * transaction conflicts with any change in the range that the loop has passed, also with a new key.
   */
  async *list(
    prefix = '',
    options: { readonly after?: string | undefined } = {},
  ): AsyncGenerator<{ key: string; value: Value }, void, undefined> {
    assertKnown(options, ['after']);
    const { name } = this;
    let { after } = options;
    const isInRange = (key: string): boolean =>
      key.startsWith(prefix) && (after === undefined || byBytes(key, after) > 0);
    const own = [...this.#written].filter(([key]) => isInRange(key)).sort(([a], [b]) => byBytes(b, a));
    for (let limit = FIRST_PAGE; ; limit = Math.min(4 * limit, LONGEST_PAGE)) {
      const page = (await this.#attempt.read(Maps.list, { name, prefix, after, limit }, decodePage))!;
      const passed = {
        name,
        prefix,
        after,
        last: undefined as string | undefined,
        count: 0,
        revision: page.revision,
      };
      this.#attempt.expect(Maps.expectRange, passed);
      while (passed.count < page.entries.length || (!page.more && own.length > 0)) {
        const [stored, written] = [page.entries[passed.count], own.at(-1)];
        const order = stored === undefined ? 1 : written === undefined ? -1 : byBytes(stored.key, written[0]);
        const [key, value] = order < 0 ? [stored!.key, stored!.value] : own.pop()!;
        if (order <= 0) passed.count++;
        passed.last = key;
        if (value !== undefined) yield { key, value: typed(this.schema, decode(value)) as Value };
      }
      after = passed.last;
      if (page.more) continue;
      passed.last = undefined;
      return;
    }
  }

  /** Resolves to the number of keys, or of those that begin with `prefix`. It reads all of them. */
  async count(prefix = ''): Promise<number> {
    let count = 0;
    for await (const _ of this.list(prefix)) count++;
    return count;
  }

  async #fetch(key: string): Promise<Uint8Array | undefined> {
    const { name } = this;
    const stored = await this.#attempt.read(Maps.get, { name, key }, decodeStored);
    this.#attempt.expect(Maps.expect, { name, key, revision: stored?.revision ?? 0 });
    return stored?.value;
  }

  #write(operation: Operation, key: string, value: Uint8Array | undefined, ttlMs: number | undefined): void {
    if (typeof key !== 'string') throw badArgument(new TypeError('the key must be a string'));
    this.#attempt.change(operation, { name: this.name, key, value, ttlMs });
    this.#written.set(key, value);
  }
}

/** Values stay bytes, so that each read gets an object of its own. */
function keepingBytes<T>({ answers }: Operation): Decode<T | undefined> {
  return (status, bytes, start, end) => {
    if (status === Status.notFound) return undefined;
    if (status !== Status.ok) throw machineError(status, bytes, start, end);
    return readAnswer(answers!, copyOf(bytes, start, end), 0, end - start, AS_BYTES) as T;
  };
}

const decodeStored = keepingBytes<Stored>(Maps.get);
const decodePage = keepingBytes<Page>(Maps.list);

function decode(value: Uint8Array): unknown {
  return decodeOrKeep(value, 0, value.length);
}

/** `<` compares UTF-16, which sorts emoji before U+FFFF. */
function byBytes(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}
