// The same random calls of BullMQ on its Redis store and on Cordwood give the same answers, events and states.
import assert from 'node:assert';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { createCordwoodBackend } from '../../../lib/extensions/bullmq/public.ts';
import { startTestNode } from '../../../lib/testing.ts';
import { Random } from '../../support/random.ts';
import { RandomCalls } from './support/random-calls.ts';
import { hasRedis, startRedis } from './support/redis.ts';

/** `SEEDS=100-200` tries others. */
const [FIRST, LAST = FIRST] = (process.env['SEEDS'] ?? '1-3').split('-').map(Number) as [number, number?];
const STEPS = 400;

await t.test('random calls on both stores', { skip: !hasRedis && 'needs redis-server' }, async (t) => {
  const { port } = await startRedis(t);
  const { node, client } = await startTestNode({ after: (close) => t.teardown(close) });
  const inNamespace = Client.local(node, { namespace: 'app' });
  // BullMQ stamps jobs with this clock, so both runs must see the same times.
  let nowMs = Date.UTC(2030, 0, 1);
  t.capture(Date, 'now', () => nowMs);
  const seen = new Set<string>();

  for (let seed = FIRST; seed <= LAST; seed++) {
    const clock = new Random(seed);
    const both = [
      new RandomCalls(seed, seed % 2 === 0 ? inNamespace : client, createCordwoodBackend),
      new RandomCalls(seed, { host: '127.0.0.1', port }),
    ];
    await Promise.all(both.map((calls) => calls.ready()));
    const story: string[] = [];
    try {
      for (let step = 1; step <= STEPS; step++) {
        nowMs += clock.pick([0, 0, 1, 700, 9000]);
        const [ours, theirs] = await Promise.all(both.map((calls) => calls.step()));
        story.push(`${step} ${theirs!.call}: ${theirs!.events.join(' | ')}`);
        assert.deepStrictEqual(ours, theirs);
        for (const event of ours!.events) seen.add(event.split(' ')[2]!);
        if (step % 50 !== 0) continue;
        const [ourState, theirState] = await Promise.all(both.map((calls) => calls.state()));
        assert.deepStrictEqual(ourState, theirState);
      }
      t.pass(`seed ${seed}`);
    } catch (error) {
      t.fail(`seed ${seed}`, { difference: (error as Error).message, story: story.slice(-8) });
    } finally {
      await Promise.all(both.map((calls) => calls.close()));
    }
  }
  const rare = ['stalled', 'deduplicated', 'duplicated', 'retries-exhausted', 'waiting-children', 'removed'];
  t.strictSame(
    rare.filter((event) => !seen.has(event)),
    [],
    'the calls have reached the rare cases',
  );
});
