// Exports random data, imports it into a new cluster while the importer and the leader are killed, and compares the clusters.
import path from 'node:path';
import t from '../../support/tap.ts';
import type { Client } from '../../../lib/client/client.ts';
import { Counters } from '../../../lib/data/counters/operations.ts';
import { Maps } from '../../../lib/data/maps/operations.ts';
import { Queues } from '../../../lib/data/queues/operations.ts';
import { Stacks } from '../../../lib/data/stacks/operations.ts';
import { itemsOn, PROGRESS_PREFIX, tryOn } from '../../../lib/operations/data-copy.ts';
import { arrayItems, arrayOf } from '../../../lib/operations/encoded-value.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import fc from '../../support/fast-check.ts';
import { randomFrom } from '../../support/random.ts';
import { PROGRAM, start } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';
import { run } from '../../bin/support/run-command.ts';
import { anyValue } from '../support/any-value.ts';

const SEED = Number(process.env['PROPERTY_SEED'] ?? 1);
const NAMESPACES = ['default', 'shop'];
const DAY_MS = 86_400_000;
const below = randomFrom(SEED);
const values = await fc.sample(anyValue, { seed: SEED, numRuns: 500 });
const anyOne = (): Uint8Array => values[below(values.length)]!;
const maybe = <T>(value: T): T | undefined => (below(3) === 0 ? value : undefined);
const hex = (value: unknown): string => Buffer.from(value as Uint8Array).toString('hex');

async function fill(client: Client): Promise<void> {
  const sent = [tryOn(client, Stacks.create, { name: 'empty' })];
  for (let i = 0; i < 1000; i++) {
    const name = `é "${below(3)}"`;
    const ttlMs = maybe((1 + below(9)) * DAY_MS);
    const options = {
      key: maybe(`k${below(99)}`),
      group: maybe('g'),
      priority: maybe(below(5) - 2),
      maxTries: maybe(1 + below(9)),
      runAtMs: maybe(4e12 + below(1000)),
    };
    sent.push(
      tryOn(client, Stacks.pushMany, {
        name,
        values: arrayOf(Array.from({ length: 1 + below(20) }, anyOne)),
      }),
      tryOn(client, Maps.put, { name, key: `k${below(999)}`, value: anyOne(), ttlMs }),
      tryOn(client, ttlMs ? Counters.addExpiring : Counters.add, {
        name: `c${below(50)}`,
        by: below(9) - 4,
        ttlMs,
      }),
      // Each queue costs the importer some round trips, which leaves time to kill it.
      tryOn(client, Queues.push, { name: `q${below(20)}`, value: anyOne(), ...options }),
    );
  }
  await Promise.all(sent);
  for (let i = 0; i < 10; i++) {
    const name = `q${below(20)}`;
    const job = await tryOn(client, Queues.take, { name, leaseMs: DAY_MS });
    await tryOn(client, Queues.fail, { name, ...job, reason: `reason ${i}`, final: true });
  }
}

/** Reads everything with ordinary operations, so that a fault of the export cannot hide itself. Empties the stacks. */
async function contentOf(client: Client): Promise<string[]> {
  const content: unknown[] = [];
  for await (const { name, size } of itemsOn(client, Stacks.list)) {
    content.push([name, size]);
    if (size !== 0)
      content.push(
        ...arrayItems(
          (await tryOn(client, Stacks.popMany, { name, count: size }))!['values'] as Uint8Array,
        ).map(hex),
      );
  }
  for await (const { name } of itemsOn(client, Maps.maps))
    for await (const { endMs, key, value } of itemsOn(client, Maps.list, { name, withValues: true }))
      content.push([name, key, hex(value), endMs && Math.round(((endMs as number) - Date.now()) / DAY_MS)]);
  for await (const { name, value } of itemsOn(client, Counters.counters)) {
    const { remainingMs } = (await tryOn(client, Counters.addExpiring, { name, by: 0, ttlMs: 99 * DAY_MS }))!;
    content.push([name, value, Math.round((remainingMs as number) / DAY_MS)]);
  }
  for await (const { name } of itemsOn(client, Queues.queues)) {
    content.push([name, await tryOn(client, Queues.info, { name })]);
    const jobs: Promise<Result | null>[] = [];
    for (const state of ['waiting', 'delayed', 'failed'])
      for await (const { id } of itemsOn(client, Queues.jobs, { name, state }))
        jobs.push(tryOn(client, Queues.job, { name, id }));
    for (const job of await Promise.all(jobs))
      content.push({ ...job, value: hex(job!['value']), pushedMs: undefined, version: undefined });
  }
  return content.map((each) => JSON.stringify(each));
}

t.test(`an import that is interrupted again and again gives an equal cluster (seed ${SEED})`, async (t) => {
  const [source, target] = await Promise.all([
    TestCluster.start(t, { nodes: 1 }),
    TestCluster.start(t, { nodes: 3 }),
  ]);
  const clientsOf = (cluster: TestCluster): Promise<Client[]> =>
    Promise.all(NAMESPACES.map((namespace) => cluster.client({ namespace })));
  const [originals, copies] = [await clientsOf(source), await clientsOf(target)];
  for (const client of originals) await fill(client);
  const file = path.join(source.dir, 'data.jsonl');
  t.match(await run(['export', file, '--addr', source.addresses.join(',')]), { code: 0 });

  const stepsDone = async (): Promise<number> => {
    let steps = 0;
    for (const client of copies)
      for await (const { value } of itemsOn(client, Counters.counters, { prefix: PROGRESS_PREFIX }))
        steps += value as number;
    return steps;
  };
  let interruptions = 0;
  for (const victims of [['importer'], ['importer', 'leader'], ['importer'], ['leader']]) {
    const leader = await target.leader();
    const goal = (await stepsDone()) + 1 + below(3000);
    const importer = start(process.execPath, [PROGRAM, 'import', file, '--addr', target.addresses.join(',')]);
    await until(
      'the import to advance',
      async () => importer.child.exitCode !== null || (await stepsDone()) >= goal,
    );
    if (victims.includes('importer')) importer.child.kill('SIGKILL');
    if (victims.includes('leader')) {
      await leader.kill();
      leader.start();
    }
    const { code, stderr, stdout } = await importer.finished;
    if (code !== null) t.equal(code, 0, stderr);
    if (stdout.startsWith('imported') && (await stepsDone()) === 0) break;
    interruptions++;
  }
  t.ok(interruptions > 0, `${interruptions} interruptions`);
  for (const [i, namespace] of NAMESPACES.entries()) {
    const [original, copy] = await Promise.all([contentOf(originals[i]!), contentOf(copies[i]!)]);
    t.ok(original.length > 10_000);
    t.equal(copy.length, original.length, namespace);
    const at = original.findIndex((each, n) => each !== copy[n]);
    t.equal(copy[at], original[at], 'there is no first difference');
  }
});
