// @shares-process
import t from '../../../support/tap.ts';
import type { Config } from '../../../../lib/core/types.ts';
import { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import { PeerFile } from '../../../../lib/log/directory/peer-file.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import {
  aboutJoiningNodes,
  ANNOUNCE_MS,
  JoiningNodes,
} from '../../../../lib/node/0-base/peers/joining-nodes.ts';
import { bootstrapOf } from '../../../../lib/node/0-base/options/options.ts';

const members = [1, 2, 3].map((id) => ({ id, peerAddress: `10.0.0.${id}:1` }));
const quiet = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };

function make(): {
  joiningNodes: JoiningNodes;
  core: { config: Config; commitIndex: number };
  clock: { ms: number };
  /** What waits for the clock, and how long. */
  timers: { ms: number; run: () => void }[];
} {
  const disk = new MemoryDisk();
  disk.mkdir('data');
  const clock = { ms: 0 };
  const core = { config: bootstrapOf(members), commitIndex: 5 };
  const timers: { ms: number; run: () => void }[] = [];
  const timer = (ms: number, run: () => void): (() => void) => {
    timers.push({ ms, run });
    return () => undefined;
  };
  const joiningNodes = new JoiningNodes({
    id: 1,
    core,
    registry: { eviction: null, incarnationOf: () => undefined },
    memory: new PeerFile(disk, 'data'),
    runtime: { ...systemRuntime, now: () => clock.ms, timer },
    logger: quiet,
  });
  return { joiningNodes, core, clock, timers };
}

const four = { id: 4, incarnation: 'four', peerAddress: '10.0.0.3:1' };
const five = { id: 5, incarnation: 'five', peerAddress: '10.0.0.5:1' };

t.test('a node counts as waiting as long as it announces itself', async (t) => {
  const { joiningNodes, clock } = make();
  joiningNodes.answer({ waits: five });
  joiningNodes.answer({ waits: four });
  t.strictSame(joiningNodes.waiting, [four, five]);
  clock.ms = 3_000;
  joiningNodes.answer({ waits: four });
  clock.ms = 5_000;
  t.strictSame(joiningNodes.waiting, [four]);
  clock.ms = 10_000;
  t.strictSame(joiningNodes.waiting, []);
});

t.test('a node that has only just been started is waited for', async (t) => {
  const { joiningNodes, clock, timers } = make();
  clock.ms = 60_000;
  const complete = joiningNodes.complete();
  t.equal(timers.length, 1);
  t.ok(timers[0]!.ms > ANNOUNCE_MS, 'long enough for an announcement');
  joiningNodes.answer({ waits: four });
  timers[0]!.run();
  await complete;
  t.strictSame(joiningNodes.waiting, [four]);
  await joiningNodes.complete();
  t.equal(timers.length, 1, 'whoever is known needs no time');
});

t.test('a node that was removed again does not wait', async (t) => {
  const { joiningNodes, core } = make();
  joiningNodes.answer({ waits: four });
  core.config = { ...core.config, retired: [4] };
  t.strictSame(joiningNodes.waiting, []);
});

t.test('for a while, a former waiting node can complete the replacement of a lost leader', async (t) => {
  const { joiningNodes, core, clock } = make();
  joiningNodes.answer({ waits: four });
  core.config = { ...core.config, learners: [4, 7] };
  t.strictSame(joiningNodes.waiting, []);
  t.strictSame(joiningNodes.recent, [4]);
  clock.ms = 3_600_000;
  t.strictSame(joiningNodes.recent, []);
});

t.test('strangers cannot fill the memory', async (t) => {
  const { joiningNodes } = make();
  for (let id = 10; id < 1_000; id++)
    joiningNodes.answer({ waits: { id, incarnation: `data-${id}`, peerAddress: 'x:1' } });
  t.equal(joiningNodes.waiting.length, 64);
});

t.test('the suggested command replaces the member at the same address, or adds a new one', async (t) => {
  const messages = aboutJoiningNodes(bootstrapOf(members), [four, five]).map(({ message }) => message);
  t.match(messages, [/: cordwood member replace 3 4$/, /: cordwood member add 5 10\.0\.0\.5:1$/]);
});

t.test('nodes that have stopped announcing themselves leave their place to a new one', async (t) => {
  const { joiningNodes, clock } = make();
  for (let id = 100; id < 200; id++)
    joiningNodes.answer({ waits: { id, incarnation: `gone ${id}`, peerAddress: `10.0.1.${id}:1` } });
  t.equal(joiningNodes.waiting.length, 64, 'the list is bounded');
  clock.ms = 10_000;
  joiningNodes.answer({ waits: four });
  t.strictSame(joiningNodes.waiting, [four]);
});
