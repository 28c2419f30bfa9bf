import type { HeldLock } from '../../../lib/client.ts';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { LockPart } from '../../../lib/data/locks/state/lock-part.ts';
import type { LockHolder, LockState } from '../../../lib/data/locks/client/lock-codec.ts';
import { AS_OBJECTS, readAnswer } from '../../../lib/machine/shared/operation-codec.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import type { ChangeMeta, TickMeta } from '../../../lib/machine/state-machine.ts';
import { faultErrors } from '../../../lib/testing/expected-errors.ts';
import type { Actor } from '../../../lib/testing/cluster/cluster-scenario.ts';
import { simulate } from '../../../lib/testing/simulate.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { LockOp, Locks } from '../../../lib/data/locks/operations.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';

/** Locks by name, and how many clients can hold them. */
const PERMITS = new Map([
  ['lock', 1],
  ['seats', 2],
]);

/** What a run did. */
export interface LockChaosResult {
  readonly simulatedMs: number;
  readonly acquired: number;
  readonly writes: number;
  readonly refused: number;
}

/** Everything that must be true of locks in one run, seen from outside. */
class Witness {
  /** The first thing that was wrong. */
  fault: Error | null = null;
  acquired = 0;
  refused = 0;
  /**
   * By lock, the owners that wait, each with those that had been told that they wait before it asked. Only these came
   * certainly earlier: answers may overtake each other.
   */
  readonly lines = new Map<string, Map<string, readonly string[]>>(
    [...PERMITS.keys()].map((n) => [n, new Map()]),
  );
  /** All locks that clients have got from the library. */
  readonly held = new Set<HeldLock>();
  /** Tokens with which a map was changed, by revision. */
  readonly writes = new Map<number, number>();
  readonly #tokens = new Map<string, Map<string, number>>();
  readonly #newest = new Map<string, number>();
  #revision = 0;

  wrong(what: string): void {
    this.fault ??= new Error(what);
  }

  /** Whether this replica is the first to make the change. */
  isFirst(revision: number): boolean {
    if (revision <= this.#revision) return false;
    this.#revision = revision;
    return true;
  }

  /** Called after each change, with the claims that hold a lock. */
  look(
    name: string,
    holders: readonly LockHolder[],
    timeMs: number,
    isThere: (owner: string) => boolean,
  ): void {
    const before = this.#tokens.get(name) ?? new Map<string, number>();
    const line = this.lines.get(name)!;
    if (holders.length > PERMITS.get(name)!) this.wrong(`${name} has ${holders.length} holders`);
    for (const { owner, token, endMs } of holders) {
      if (before.get(owner) === token) continue;
      const newest = this.#newest.get(name) ?? 0;
      if (token <= newest) this.wrong(`${name} got the token ${token} after ${newest}`);
      this.#newest.set(name, token);
      if (endMs <= timeMs) this.wrong(`${owner} got ${name} after its claim had ended`);
      const passedOver = line.get(owner)?.find((other) => isThere(other) && !before.has(other));
      if (passedOver !== undefined && !holders.some((other) => other.owner === passedOver))
        this.wrong(`${owner} got ${name} before ${passedOver}`);
    }
    this.#tokens.set(name, new Map(holders.map(({ owner, token }) => [owner, token])));
    const tokens = new Set(holders.map(({ token }) => token));
    for (const held of this.held)
      if (held.name === name && held.remainingMs > 0 && !tokens.has(held.token))
        this.wrong(`a client believes that it holds ${name} with the token ${held.token}, which has ended`);
  }
}

/** The locks of a replica, under the eyes of a witness. */
class SeenLocks extends LockPart {
  readonly #witness: Witness;

  constructor(witness: Witness) {
    super();
    this.#witness = witness;
  }

  override apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number {
    const status = super.apply(bytes, start, end, out, meta);
    this.#look(meta);
    return status;
  }

  override tick(meta: TickMeta): void {
    super.tick(meta);
    this.#look(meta);
  }

  #look(meta: ChangeMeta): void {
    if (!this.#witness.isFirst(meta.revision)) return;
    const ask = (query: unknown[]): [number, Uint8Array] => {
      const bytes = encodeValue(query);
      const out = new ByteWriter(256);
      return [this.query(bytes, 0, bytes.length, out, meta), out.take()];
    };
    for (const name of PERMITS.keys()) {
      const [, body] = ask([LockOp.holders, name]);
      const { holders } = readAnswer(Locks.holders.answers!, body, 0, body.length, AS_OBJECTS) as LockState;
      this.#witness.look(name, holders, meta.timeMs, (owner) => ask([LockOp.claim, name, owner])[0] === 0);
    }
  }
}

/**
 * Runs one random simulation of clients that use locks, under faults of every kind. Throws `ScenarioFailure` if two clients
 * have the same token, too many hold a lock, one is passed over, a client believes that it holds a lock which has ended,
 * a former holder changes what the lock protects, or a lock is never free again.
 */
export async function lockChaos(seed: number, trace?: (line: string) => void): Promise<LockChaosResult> {
  const witness = new Witness();
  const holding = new WeakMap<object, HeldLock>();
  let owners = 0;

  async function step({ client, rng }: Actor<never, never>): Promise<void> {
    if (witness.fault !== null) throw witness.fault;
    const held = holding.get(client);
    if (held !== undefined) {
      if (rng.next() < 0.6) await write(client, held);
      else {
        holding.delete(client);
        await held.release();
      }
      return;
    }
    const name = rng.next() < 0.6 ? 'lock' : 'seats';
    const permits = PERMITS.get(name)!;
    const ttlMs = rng.next() < 0.5 ? 400 : 1500;
    // A client that vanishes: nobody renews or releases what it gets.
    if (rng.next() < 0.2) {
      const owner = `gone ${++owners}`;
      const line = witness.lines.get(name)!;
      const earlier = [...line.keys()];
      const [token] = await client.send<[number | null]>([LockOp.acquire, name, owner, ttlMs, true, permits]);
      if (token === null) line.set(owner, earlier);
      return;
    }
    const got = await client
      .semaphore(name, permits)
      .tryAcquire({ ttlMs, waitMs: Math.floor(rng.next() * 800) });
    if (got === null) return;
    witness.acquired++;
    witness.held.add(got);
    if (got.remainingMs === 0) witness.wrong(`a client was told that it has ${name} when that had ended`);
    holding.set(client, got);
  }

  async function write(client: Actor<never, never>['client'], held: HeldLock): Promise<void> {
    try {
      const revision = await client.map('protected').put(held.name, held.token, { ifLock: held });
      // Several clients can have a seat at a time.
      if (held.name === 'lock') witness.writes.set(revision, held.token);
    } catch (error) {
      if (!CordwoodError.is(error) || error.code !== 'CONFLICT') throw error;
      witness.refused++;
    }
  }

  const { simulatedMs } = await simulate<never, never>({
    hasStrictBuffers: false,
    machine: () => {
      const locks = new SeenLocks(witness);
      return combine({ name: 'locks', parts: [locks, new MapPart({ locks })] });
    },
    seed,
    expectedErrors: faultErrors,
    trace,
    step,
    last: async ({ client }) => {
      // The others have no more steps, and would keep what they hold.
      for (const held of witness.held) void held.release().catch(() => undefined);
      try {
        for (const name of PERMITS.keys()) await (await client.lock(name).acquire({ ttlMs: 1000 })).release();
      } catch (error) {
        // What was never used cannot be activated any more if a node is gone permanently.
        if (!CordwoodError.is(error) || error.code !== 'UNSUPPORTED' || witness.acquired > 0) throw error;
      }
    },
  });
  const writes = [...witness.writes].sort(([a], [b]) => a - b);
  let newest = 0;
  for (const [revision, token] of writes) {
    if (token < newest)
      witness.wrong(`revision ${revision} was written with the token ${token}, after ${newest}`);
    newest = token;
  }
  if (witness.fault !== null) throw witness.fault;
  return { simulatedMs, acquired: witness.acquired, writes: writes.length, refused: witness.refused };
}
