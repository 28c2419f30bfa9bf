// With any mix of calls of one client on a healthy cluster, no wait forms a circle, and a stuck read delays no other name.
import t from '../../support/tap.ts';
import type { Client } from '../../../lib/client.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import type { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import type { QueryMeta } from '../../../lib/machine/state-machine.ts';
import type { StandardSchema } from '../../../lib/util/standard-schema.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';
import { Random } from '../../support/random.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const SEEDS = 8;
const CALLS = 150;
/** Enough for many round trips and for the short sleeps below. A circle lasts until a hold or a timeout ends it, after a second or more. */
const PROMPT_MS = 400;
/** Slow enough to get a hold after one conflict. */
const SLOW_MS = 600;
const NAMES = ['a', 'b', 'c'];

// The nodes refuse every read of the map `stuck`, as they refuse a list behind too many expired entries.
const query = Reflect.get(MapPart.prototype, 'query');
MapPart.prototype.query = function (...given) {
  const [bytes, start, end, , meta] = given;
  if (Buffer.from(bytes.subarray(start, end)).includes('stuck')) (meta as QueryMeta).refuseAsBusy!('stuck');
  return query.apply(this, given);
};

type Call = () => Promise<unknown>;

class Program {
  readonly cluster: SimulatedCluster;
  readonly client: Client;
  readonly random: Random;
  /** The calls that have failed, or have taken longer than `PROMPT_MS`. */
  readonly faults: string[] = [];
  #keys = 0;

  constructor(cluster: SimulatedCluster, seed: number) {
    this.cluster = cluster;
    this.random = new Random(seed);
    const limits = { timeoutMs: 5000, maxOutstanding: this.random.pick([16, 32_768]) };
    this.client = cluster.clientAt(this.random.pick(cluster.nodes).id, limits);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.cluster.events.after(ms, resolve));
  }

  /** Makes one of `calls`. */
  pick(calls: Record<string, Call>, maxMs = PROMPT_MS): Call {
    const [what, call] = this.random.pick(Object.entries(calls));
    return async () => {
      const sinceMs = this.cluster.nowMs;
      await call().catch((error: unknown) => this.faults.push(`${what}: ${String(error)}`));
      const tookMs = this.cluster.nowMs - sinceMs;
      if (tookMs > maxMs) this.faults.push(`${what} took ${tookMs} ms`);
    };
  }

  reads(): Record<string, Call> {
    const { client } = this;
    const name = this.random.pick(NAMES);
    return {
      get: () => client.map(name).get('k'),
      count: () => client.map(name).count(),
      counter: () => client.counter(name).get(),
      exists: () => client.stack(name).exists(),
      names: () => client.maps(name).next(),
      'a transaction that reads': () => client.transaction((tx) => tx.map(name).get('k')),
    };
  }

  writes(options?: {
    readonly idempotencyKey?: string;
    readonly independent?: boolean;
  }): Record<string, Call> {
    const { client } = this;
    const name = this.random.pick(NAMES);
    const schema: StandardSchema = {
      '~standard': {
        version: 1,
        vendor: 'test',
        validate: (value) =>
          client
            .map(name)
            .get('k')
            .then(() => ({ value })),
      },
    };
    return {
      put: () => client.map(name).put('k', 1, options),
      'a put whose schema reads its key': () => client.map(name, { schema }).put('k', 1, options),
      'a put into the stuck map': () => client.map('stuck').put('k', 1, options),
      add: () => client.counter(name).add(1, options),
      push: () => client.stack(name).push(1, options),
      poll: () => client.stack('empty').pop(options),
      'a transaction that writes': () => client.transaction((tx) => tx.counter(name).add(1), options),
    };
  }

  /** Its function must never wait. The transaction itself may lose as long as its function writes in order. */
  async transact(): Promise<void> {
    const name = this.random.pick(NAMES);
    const inside = Array.from({ length: 3 }, () => {
      const options = this.random.pick([{ independent: true }, { idempotencyKey: `${this.#keys++}` }]);
      return this.pick(this.random.below(3) === 0 ? this.writes(options) : this.reads());
    });
    await this.client
      .transaction(
        async (tx) => {
          await tx.map(name).get('k');
          await this.sleep(SLOW_MS);
          for (const call of inside) await call();
          tx.map('reports').put(name, 1);
        },
        { maxAttempts: 3 },
      )
      .catch((error: unknown) => {
        if ((error as { code?: string }).code !== 'CONFLICT') this.faults.push(String(error));
      });
  }

  /** Makes calls in bursts, beside reads that are stuck, and resolves when all but those have ended. */
  async mix(maxMs: number): Promise<void> {
    const { client, random } = this;
    const calls: Promise<unknown>[] = [];
    const stop = new AbortController();
    for (let n = 0; n < CALLS; n++) {
      if (random.below(15) === 0)
        client
          .map('stuck')
          .get('k', { signal: stop.signal, timeoutMs: 60_000 })
          .then(
            () => this.faults.push('the stuck read was answered'),
            () => undefined,
          );
      calls.push(this.pick(random.below(2) === 0 ? this.reads() : this.writes(), maxMs)());
      if (random.below(3) === 0) await this.sleep(random.below(100));
    }
    await Promise.all(calls);
    stop.abort();
  }
}

async function start(seed: number): Promise<Program> {
  const program = new Program(await SimulatedCluster.start({ seed }), seed);
  await program.cluster.settle(program.client.stack('empty').create());
  return program;
}

t.test('a stuck read delays no call about another name', async (t) => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const program = await start(seed);
    await program.cluster.settle(program.mix(PROMPT_MS));
    t.strictSame(program.faults, [], `seed ${seed}`);
  }
});

t.test('no call fails, and none waits for the transaction that waits for it', async (t) => {
  let holds = 0;
  for (let seed = 1; seed <= SEEDS; seed++) {
    const program = await start(seed);
    // The other calls may wait for a hold, which is its purpose.
    await program.cluster.settle(Promise.all([program.mix(Infinity), program.transact()]));
    t.strictSame(program.faults, [], `seed ${seed}`);
    holds += (program.cluster.leader!.raft![INTERNALS].replica as ReplicatedState).holds.newest;
  }
  t.ok(holds >= SEEDS / 2, `${holds} holds`);
});
