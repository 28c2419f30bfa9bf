// @shares-process
// Runs that 0.13.0 has stored in each of its modes.
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import t, { type Test } from '../../support/tap.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { codeOf, FIXTURE, HISTORIES, type Recording, START_MS } from './support/older-modes.ts';
import { heldFor, parked, type Working, working } from './support/rig.ts';

const { client } = await startTestNode({ now: START_MS + 60_000, after: (close) => t.teardown(close) });
const recording = JSON.parse(gunzipSync(readFileSync(FIXTURE)).toString()) as Recording;

async function upgraded(t: Test, name: string) {
  const flow = client.workflow(t.name);
  const effects: string[] = [];
  for (const [key, value] of Object.entries(recording[name]!))
    await client.map(`workflow:${t.name}`).put(key, value);
  const define = (text: string) =>
    client.workflow(
      t.name,
      codeOf(text, (step) => effects.push(step)),
    );
  let worker: Working | undefined;
  const deploy = async (text: string): Promise<Working> => {
    await worker?.stop();
    // The recording has no jobs. This gives the run one, and retries it if it has failed.
    await flow.retry('r');
    worker = working(t, define(text));
    await parked(flow);
    return worker;
  };
  const latest = HISTORIES[name]!.past.findLast((one) => !one.startsWith('>'))!;
  return { flow, effects, define, deploy, latest };
}

/** The events that each run still needs, and the steps that it then executes. */
const REST: Record<string, [events: string[], steps: string[]]> = {
  unchanged: [['two'], ['z']],
  parallel: [['one', 'two'], ['z']],
  removed: [['one'], ['z']],
  'removed, and continued': [['two'], ['z']],
  'removed, and interrupted': [[], ['z']],
  'removed, and failed': [[], ['fails', 'z']],
  'removed from a loser': [['two'], ['z']],
  renamed: [['one'], ['z']],
  swapped: [['one'], ['z']],
  added: [['one'], ['z']],
  'at an added wait': [
    ['two', 'one'],
    ['b', 'z'],
  ],
  'at an inferred wait': [
    ['two', 'one'],
    ['b', 'z'],
  ],
  'wait removed': [['one'], ['z']],
  'step and wait replaced': [['one'], ['z']],
  'removed, and at an added wait': [
    ['two', 'one'],
    ['b', 'z'],
  ],
  'timeout added': [['one'], ['z']],
  'wait renamed': [['two'], ['z']],
  'wait renamed, and back': [['two'], ['z']],
  'waits renamed': [['two'], ['z']],
  'wait renamed with formerly': [['two'], ['z']],
  'first wait renamed with formerly': [['two'], ['z']],
  inferred: [['one'], ['z']],
  declared: [['one'], ['z']],
};
for (const [name, [events, steps]] of Object.entries(REST))
  t.test(`${name}: the run finishes with its latest code`, async (t) => {
    const { flow, effects, define, deploy, latest } = await upgraded(t, name);
    t.strictSame(await define(latest).check(), []);
    const { errors } = await deploy(latest);
    for (const event of events) {
      await flow.send('r', event);
      await parked(flow);
    }
    t.strictSame([(await flow.get('r'))!.state, effects, errors], ['done', steps, []]);
  });

const HELD: [string, code: string][] = [
  ['removed', 'renamed ?one z'],
  ['parallel', 'renamed+?one ?two z'],
  ['removed, and interrupted', 'a ?one renamed z'],
  ['removed, and interrupted', 'a again'],
  ['at an added wait', 'b ?two a ?one z'],
  ['refunded', 'a ?one z'],
  ['inferred', 'a ?one z'],
  ['declared', 'a ?one z'],
  ['declared', 'b a ?one z'],
  ['declared, and held', 'a stop z'],
];
for (const [name, code] of HELD)
  t.test(`${name}: the run is held by the code "${code}"`, async (t) => {
    const { flow, effects, define, deploy } = await upgraded(t, name);
    t.match(await define(code).check(), [{ id: 'r' }]);
    await deploy(code);
    await heldFor(flow, 'r');
    t.strictSame(effects, []);
  });

t.test('a step that is renamed behind an added wait does not run again', async (t) => {
  const { flow, effects, define, deploy } = await upgraded(t, 'at an added wait');
  t.match(await define('?two renamed ?one z').check(), [{ id: 'r' }]);
  await flow.send('r', 'two');
  await deploy('?two renamed ?one z');
  t.match(await heldFor(flow, 'r'), /"a"/);
  t.strictSame(effects, []);
});

t.test('a run is adopted after a broken deployment, and only once', async (t) => {
  const { flow, deploy } = await upgraded(t, 'removed');
  await deploy('renamed ?one z');
  await heldFor(flow, 'r');
  await deploy('a ?one z');
  t.equal((await flow.get('r'))!.held, undefined);
  await deploy('?one z');
  t.match(await heldFor(flow, 'r'), /"a"/);
});
