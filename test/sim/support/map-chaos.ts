import { decode, encode } from '@msgpack/msgpack';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import type { ChangeMeta, TickMeta } from '../../../lib/machine/state-machine.ts';
import { faultErrors } from '../../../lib/testing/expected-errors.ts';
import type { Actor } from '../../../lib/testing/cluster/cluster-scenario.ts';
import type { SequentialModel } from '../../../lib/testing/checks/linearizability.ts';
import { simulate, type SimulateResult } from '../../../lib/testing/simulate.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';

const MAP = 'm';

/** A replica that tells its changes. All must tell the same, also of entries that end automatically. */
class ToldMaps extends MapPart {
  readonly #changesOf: Map<number, string>;
  #last = 0;

  /** @param changesOf what each revision has changed in the map, as the first replica told it */
  constructor(changesOf: Map<number, string>) {
    super({ recentBytes: 256 << 10 });
    this.#changesOf = changesOf;
  }

  override apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number {
    const status = super.apply(bytes, start, end, out, meta);
    this.#tell(meta.revision);
    return status;
  }

  override tick(meta: TickMeta): void {
    super.tick(meta);
    this.#tell(meta.revision);
  }

  override async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    await super.restore(chunks);
    this.#last = 0;
  }

  #tell(revision: number): void {
    if (revision <= this.#last) throw new Error(`revision ${revision} came after ${this.#last}`);
    this.#last = revision;
    const query = encode([MapOp.changes, MAP, null, revision - 1]);
    const out = new ByteWriter(64);
    this.query(query, 0, query.length, out, { index: 0, timeMs: 0, revision });
    const told = JSON.stringify((decode(out.take()) as [number, unknown])[1]);
    const known = this.#changesOf.get(revision);
    if (known === undefined) this.#changesOf.set(revision, told);
    else if (known !== told) throw new Error(`revision ${revision}: ${told} here, ${known} elsewhere`);
  }
}

type Input =
  | { readonly kind: 'put'; readonly key: string; readonly value: number; readonly ifRevision?: number }
  | { readonly kind: 'get'; readonly key: string };
type Output = string;

/** The entry of a key. The revision is −1 if the answer to its put was lost. */
interface Entry {
  readonly revision: number;
  readonly value: number;
}

const model = (): SequentialModel<Entry, Input, Output> => ({
  initial: { revision: 0, value: 0 },
  partOf: ({ key }) => key,
  keyOf: ({ revision, value }) => `${revision} ${value}`,
  step: (entry, input, output) => {
    if (input.kind === 'get') {
      if (output === undefined) return entry;
      const [revision, value] = output.split(' ').map(Number) as [number, number];
      if (value !== entry.value || (entry.revision >= 0 && revision !== entry.revision)) return null;
      return { revision, value };
    }
    const { ifRevision, value } = input;
    const isKnown = ifRevision !== undefined && entry.revision >= 0;
    if (output === 'conflict')
      return ifRevision === undefined || (isKnown && ifRevision === entry.revision) ? null : entry;
    if (isKnown && ifRevision !== entry.revision) return output === undefined ? entry : null;
    if (output === undefined) return { revision: -1, value };
    return Number(output) > entry.revision ? { revision: Number(output), value } : null;
  },
  seenMs: ({ input }, operations) =>
    input.kind === 'get'
      ? Infinity
      : Math.min(
          Infinity,
          ...operations
            .filter((one) => one.input.kind === 'get' && one.output?.endsWith(` ${input.value}`) === true)
            .map(({ returnMs }) => returnMs),
        ),
  describe: ({ input, output }) => `${JSON.stringify(input)} → ${output ?? 'unknown'}`,
});

/** What the clients of one run do, and what they know. */
class MapClients {
  readonly changesOf: Map<number, string> = new Map();
  seenChanges = 0;
  #values = 0;
  /** Up to where each watcher has read, and what each client knows of the keys. */
  readonly #positions = new WeakMap<object, number | null>();
  readonly #revisions = new WeakMap<object, Map<string, number>>();

  async step(actor: Actor<Input, Output>): Promise<unknown> {
    const { client, rng, record } = actor;
    const map = client.map<number>(MAP);
    const roll = rng.next();
    if (roll < 0.2) return this.#watch(actor);
    // Entries that end automatically have keys of their own: the model has no clock.
    if (roll < 0.35)
      return map.put(`t${Math.floor(rng.next() * 5)}`, ++this.#values, {
        ttlMs: 1 + Math.floor(rng.next() * 2000),
      });
    const key = `k${Math.floor(rng.next() * 2)}`;
    const known = this.#revisions.get(client) ?? new Map<string, number>();
    this.#revisions.set(client, known);
    if (roll < 0.6)
      return record(
        { kind: 'get', key },
        async () => {
          const { revision, value } = (await map.entry(key)) ?? { revision: 0, value: 0 };
          known.set(key, revision);
          return `${revision} ${value}`;
        },
        true,
      );
    const value = ++this.#values;
    const ifRevision = rng.next() < 0.6 ? (known.get(key) ?? 0) : undefined;
    return record(
      { kind: 'put', key, value, ...(ifRevision === undefined ? {} : { ifRevision }) },
      async () => {
        try {
          return String(await map.put(key, value, ifRevision === undefined ? {} : { ifRevision }));
        } catch (error) {
          if (CordwoodError.is(error) && error.code === 'CONFLICT') return 'conflict';
          throw error;
        }
      },
    );
  }

  /** Reads the changes behind those that were read last, from any node: none may be missing, and none come twice. */
  async #watch({ client, rng }: Actor<Input, Output>): Promise<void> {
    const after = this.#positions.get(client) ?? null;
    const query = encode([MapOp.changes, MAP, null, after, Math.floor(rng.next() * 300)]);
    const { status, body } = await client.query(query, after === null ? {} : { level: 'local' });
    if (status === Status.compacted) {
      this.#positions.set(client, null);
      return;
    }
    const [position, changes] = decode(body) as [number, unknown[]];
    this.#positions.set(client, position);
    if (after === null) return;
    const expected: unknown[] = [];
    for (let revision = after + 1; revision <= position; revision++)
      expected.push(...(JSON.parse(this.changesOf.get(revision) ?? '[]') as unknown[]));
    this.seenChanges += changes.length;
    if (JSON.stringify(changes) !== JSON.stringify(expected))
      throw new Error(`after ${after}: ${JSON.stringify(changes)}, not ${JSON.stringify(expected)}`);
  }
}

/** Runs clients that use a map on a simulated cluster, under every fault that the simulator knows. */
export async function mapChaos(
  seed: number,
  trace?: (line: string) => void,
): Promise<SimulateResult & { readonly seenChanges: number }> {
  const clients = new MapClients();
  const { changesOf } = clients;
  const result = await simulate<Input, Output>({
    hasStrictBuffers: false,
    machine: () => combine({ name: 'maps', parts: [new ToldMaps(changesOf)] }),
    seed,
    expectedErrors: faultErrors,
    step: (actor) => clients.step(actor),
    last: async ({ client }) => {
      // Maps that were never used cannot be activated any more if a node is gone permanently.
      await client
        .map(MAP)
        .put('last', 0)
        .catch((error: unknown) => {
          if (!CordwoodError.is(error) || error.code !== 'UNSUPPORTED' || changesOf.size > 0) throw error;
        });
    },
    model,
    trace,
  });
  return { ...result, seenChanges: clients.seenChanges };
}
