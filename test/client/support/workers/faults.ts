// Outages, slow links, freezes and deaths, in virtual time.
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from '../../../../lib/client.ts';
import { Deployment } from '../../../sim/pairs/deployment.ts';
import type { Endpoint } from '../../../sim/pairs/host/virtual-sockets.ts';
import {
  type Behaviours,
  type Handler,
  ignore,
  isDone,
  never,
  numbers,
  QUEUE,
  type SharedOptions,
  type WorkerKind,
} from './kinds.ts';

/** A cluster with the queue or stack `q`, and workers in processes of their own. */
class Scene {
  readonly deployment: Deployment = new Deployment({ seed: 1 });
  /** The values with which handlers were called. */
  readonly runs: unknown[] = [];
  readonly #kind: WorkerKind;

  static async play(
    kind: WorkerKind,
    script: (scene: Scene, deployment: Deployment) => Promise<void>,
  ): Promise<void> {
    const scene = new Scene(kind);
    await scene.deployment.run(async () => {
      await scene.deployment.ready();
      await script(scene, scene.deployment);
    });
  }

  private constructor(kind: WorkerKind) {
    this.#kind = kind;
  }

  add(values: readonly unknown[], name = 'q'): Promise<unknown> {
    return this.deployment.administer((client) => this.#kind.add(client, name, values));
  }

  isDone(count: number, name = 'q'): Promise<boolean> {
    return this.deployment.administer((client) => isDone(this.#kind, client, name, count));
  }

  async startWorker(handler: Handler, options?: SharedOptions): Promise<Endpoint & { hasEnded: boolean }> {
    const { deployment } = this;
    const worker = { ...deployment.newProcess(), hasEnded: false };
    await deployment.within(worker.runtime, async () => {
      const client = await Client.connect({ addresses: deployment.addresses });
      const handle: Handler = (value, context) => (this.runs.push(value), handler(value, context));
      void this.#kind.work(client, 'q', handle, options).then(() => (worker.hasEnded = true));
    });
    await deployment.sleep(500);
    return worker;
  }

  async outage(ms: number): Promise<void> {
    const { nodes } = this.deployment;
    for (const node of nodes) this.deployment.kill(node);
    await this.deployment.sleep(ms);
    for (const node of nodes) this.deployment.start(node);
  }
}

const SLOW_LINKS = {
  'a value that takes longer than the timeout': { count: 2, bytes: 300_000, concurrency: 1 },
  'values that together take longer than the timeout': { count: 100, bytes: 10_000, concurrency: 40 },
  'values that together take longer than the lease': { count: 45, bytes: 40_000, concurrency: 35 },
};

/** Returns a check on a link that passes 40 kB/s. The client's timeout is 5 s, and the lease 30 s. */
export function onSlowLink({
  count,
  bytes,
  concurrency,
}: {
  count: number;
  bytes: number;
  concurrency: number;
}): Behaviours[string] {
  return (t, kind) =>
    Scene.play(kind, async (scene, deployment) => {
      await scene.add(numbers(count).map((n) => String(n).padEnd(bytes)));
      const { simulation } = deployment;
      // The simulation's own clients have the places from 1000 to 1999, and only their connections have a bandwidth.
      simulation.network.faults.add({ affects: (_, to) => to >= 1000 && to < 2000, bytesPerMs: 40 });
      const seen: number[] = [];
      void kind.work(simulation.client(), 'q', (value) => void seen.push(Number(value)), { concurrency });
      await deployment.until(
        'all values, with few second downloads',
        () => seen.length >= count,
        (1.5 * count * bytes) / 40,
      );
      await deployment.sleep(10_000);
      t.strictSame(
        seen.sort((a, b) => a - b),
        numbers(count),
      );
      t.ok(await scene.isDone(count));
    });
}

export const FAULTS: Behaviours = {
  ...Object.fromEntries(
    Object.entries(SLOW_LINKS).map(([name, load]) => [`a slow link delivers ${name}`, onSlowLink(load)]),
  ),

  ...Object.fromEntries(
    ['running', 'stopped'].map((state): [string, Behaviours[string]] => [
      `a ${state} worker keeps its values through an outage that is longer than its lease`,
      (t, kind) =>
        Scene.play(kind, async (scene, deployment) => {
          await scene.add(numbers(10));
          const stop = new AbortController();
          const { runtime } = await scene.startWorker(() => sleep(100_000), {
            concurrency: 10,
            signal: stop.signal,
          });
          if (state === 'stopped') runtime.run(() => stop.abort());
          await scene.startWorker(ignore, { concurrency: 10, leaseMs: 1000 });
          await scene.outage(40_000);
          await deployment.sleep(65_000);
          t.strictSame(scene.runs, numbers(10));
          t.ok(await scene.isDone(10));
        }),
    ]),
  ),

  'a worker that was cut off does not take the values that it has finished meanwhile': (t, kind) =>
    Scene.play(kind, async (scene, deployment) => {
      const { network } = deployment.simulation;
      const runs = new Map<unknown, number>();
      const errors: unknown[] = [];
      const onError = (error: unknown): number => errors.push(error);
      // With the long timeout, the first ack and the take behind it are still waiting when the worker is back.
      const workers = [
        { concurrency: 3, timeoutMs: 1000 },
        { concurrency: 10, timeoutMs: 1000 },
        { concurrency: 10, timeoutMs: 5000 },
        { concurrency: 1, timeoutMs: 60_000, workMs: 1200 },
        { concurrency: 10, timeoutMs: 5000, keepResultMs: 60_000 },
      ];
      const { place, runtime } = deployment.newProcess();
      await deployment.within(runtime, async () => {
        for (const [i, { concurrency, timeoutMs, keepResultMs, workMs = 3000 }] of workers.entries()) {
          const client = await Client.connect({ addresses: deployment.addresses, timeoutMs });
          if (kind === QUEUE) await client.queue(`q${i}`).set({ keepResultMs, maxTries: 1 });
          const handle = (value: unknown): Promise<void> => {
            runs.set(value, (runs.get(value) ?? 0) + 1);
            return sleep(workMs);
          };
          void kind.work(client, `q${i}`, handle, { concurrency, leaseMs: 3000, onError });
        }
      });
      await deployment.administer((client) =>
        Promise.all(workers.map((_, i) => kind.add(client, `q${i}`, [`${i}a`, `${i}b`, `${i}c`]))),
      );
      await deployment.until('each slot has a value, if there is one', () => runs.size === 13);
      for (const { id } of deployment.nodes) {
        network.cut(place, id);
        network.cut(id, place);
      }
      network.breakPipes(place);
      await deployment.sleep(12_000);
      network.heal();
      // The simulation never ends a client's look-up, so its handshake timeout cannot end the dials that the cut has stalled.
      network.breakPipes(place);
      await deployment.sleep(15_000);
      for (const i of workers.keys()) await scene.add([`${i}later`], `q${i}`);
      await deployment.until('all workers take values again', () => runs.size === 20);
      await deployment.sleep(4000);
      for (const i of workers.keys()) t.ok(await scene.isDone(4, `q${i}`));
      t.strictSame(
        [...runs].filter(([, count]) => count !== 1),
        [],
      );
      t.strictSame(errors, []);
    }),

  "an outage of the handler's own call does not fail its value": (t, kind) =>
    Scene.play(kind, async (scene, deployment) => {
      await scene.add(numbers(4));
      let client: Client | undefined;
      const store = async (value: unknown): Promise<void> => {
        client ??= await Client.connect({ addresses: deployment.addresses });
        await sleep(1000);
        await client.map('pages').put(String(value), true);
      };
      await scene.startWorker(store, { concurrency: 4, onError: ignore });
      await scene.outage(12_000);
      await deployment.sleep(30_000);
      t.equal(await deployment.administer((own) => own.map('pages').count()), 4);
      t.ok(await scene.isDone(4));
    }),

  'untilEmpty waits through an outage for the values of other workers': (t, kind) =>
    Scene.play(kind, async (scene, deployment) => {
      await scene.add(['a']);
      const busy = await scene.startWorker(() => sleep(20_000), { untilEmpty: true });
      const idle = await scene.startWorker(ignore, { untilEmpty: true });
      await scene.outage(8000);
      await deployment.sleep(10_000);
      t.strictSame([busy.hasEnded, idle.hasEnded], [false, false]);
      await deployment.until('both have ended', () => busy.hasEnded && idle.hasEnded, 5000);
      t.strictSame([scene.runs, await scene.isDone(1)], [['a'], true]);
    }),

  'untilEmpty ends at once if nothing was ever added': (t, kind) =>
    Scene.play(kind, async (scene) => {
      t.ok((await scene.startWorker(ignore, { untilEmpty: true })).hasEnded);
    }),

  'a handler that ends during an outage runs once': (t, kind) =>
    Scene.play(kind, async (scene, deployment) => {
      await scene.add(['a', 'b']);
      await scene.startWorker(() => sleep(2000));
      await scene.startWorker(() => sleep(2000), { leaseMs: 10_000 });
      await scene.outage(60_000);
      await deployment.sleep(40_000);
      t.strictSame([scene.runs, await scene.isDone(2)], [['a', 'b'], true]);
    }),

  'a handler hears that its lease has ended in an outage, and its value runs again': (t, kind) =>
    Scene.play(kind, async (scene, deployment) => {
      await scene.add(['a']);
      let reason: unknown;
      await scene.startWorker(
        (_, { signal }) =>
          reason ?? sleep(600_000, undefined, { signal }).catch(() => (reason = signal.reason)),
        { onError: ignore },
      );
      await scene.outage(40_000);
      t.match(reason, { code: 'CONFLICT' });
      await deployment.sleep(40_000);
      t.strictSame([scene.runs, await scene.isDone(1)], [['a', 'a'], true]);
    }),

  'a handler that first reads its signal after an outage finds that it may continue': (t, kind) =>
    Scene.play(kind, async (scene, deployment) => {
      await scene.add(['a']);
      await scene.startWorker((_, context) => sleep(60_000).then(() => context.signal.throwIfAborted()), {
        onError: ignore,
      });
      await scene.outage(40_000);
      await deployment.sleep(25_000);
      t.strictSame([scene.runs, await scene.isDone(1)], [['a'], true]);
    }),

  'an idle worker stops during an outage': (t, kind) =>
    Scene.play(kind, async (scene, deployment) => {
      const stop = new AbortController();
      const worker = await scene.startWorker(ignore, { signal: stop.signal });
      for (const node of deployment.nodes) deployment.kill(node);
      await deployment.sleep(40_000);
      worker.runtime.run(() => stop.abort());
      await t.resolves(deployment.until('the end, after one timeout', () => worker.hasEnded, 5500));
    }),

  'each value of a backlog runs once when the leader is killed': (t, kind) =>
    Scene.play(kind, async (scene, deployment) => {
      await scene.add(numbers(200));
      await scene.startWorker(() => sleep(100), { concurrency: 10 });
      deployment.kill(await deployment.ready());
      await deployment.sleep(10_000);
      t.strictSame([scene.runs, await scene.isDone(200)], [numbers(200), true]);
    }),

  'a worker keeps a value for many leases, and another gets it when that worker dies': (t, kind) =>
    Scene.play(kind, async (scene, deployment) => {
      await scene.add(['a']);
      const { runtime, place } = await scene.startWorker(never, { leaseMs: 2000 });
      await scene.startWorker(ignore, { leaseMs: 2000 });
      await deployment.sleep(20_000);
      t.strictSame(scene.runs, ['a']);
      runtime.kill();
      deployment.simulation.network.breakPipes(place);
      await t.resolves(deployment.until('the second run', () => scene.runs.length === 2, 10_000));
    }),

  'a worker that is frozen while it waits holds up no value, and works after its thaw': (t, kind) =>
    Scene.play(kind, async (scene, deployment) => {
      const frozen = await scene.startWorker(ignore);
      const stop = new AbortController();
      await scene.startWorker(() => stop.abort(), { signal: stop.signal });
      frozen.runtime.pause();
      await scene.add(['a']);
      await deployment.until('the other worker has the value', () => stop.signal.aborted, 2000);
      await deployment.sleep(120_000);
      await scene.add(['b']);
      frozen.runtime.resume();
      await deployment.sleep(2000);
      t.strictSame([scene.runs, await scene.isDone(2)], [['a', 'b'], true]);
    }),
};
