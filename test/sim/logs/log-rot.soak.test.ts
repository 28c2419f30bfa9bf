// All logs rot at once, under load and after changes of leader, and nodes crash while they repair each other.
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { Random } from '../../../lib/core/random.ts';
import { Simulation } from '../../../lib/testing/cluster/simulation.ts';
import { below, pick } from '../../../lib/testing/scenario.ts';
import { rotAllLogs } from '../support/log-rot.ts';

const FIRST = Number(process.env['PROPERTY_SEED'] ?? 1);
const SEEDS = Number(process.env['LOG_ROT_SEEDS'] ?? 20);

async function run(seed: number): Promise<void> {
  const random = new Random(seed);
  const simulation = new Simulation({
    seed,
    nodes: pick(random, [2, 3, 3, 3, 5]),
    machine: () => builtInMachine(),
    options: { snapshotLogBytes: pick(random, [20_000, 1 << 30]) },
    ...(SEEDS === 1 && { trace: (line: string) => t.comment(line) }),
  });
  const { nodes } = simulation;
  const client = simulation.client({ timeoutMs: 600_000 });
  const load = { isOn: true, running: 3, pushed: 0 };
  const push = async (): Promise<void> => {
    while (load.isOn) {
      await client.stack('s').push(Buffer.alloc(below(random, 900), 'x'));
      load.pushed++;
      await new Promise<void>((resolve) => simulation.events.after(below(random, 20), resolve));
    }
    load.running--;
  };
  for (let i = 0; i < load.running; i++) push().catch((error: unknown) => simulation.fail(error as Error));
  const isHealed = (): boolean => {
    for (const node of nodes) node.start();
    return simulation.leader !== undefined && nodes.every(({ raft }) => raft?.status().quarantine === null);
  };
  for (let round = 0; round < 3; round++) {
    await simulation.until('the repair', isHealed, 30_000);
    // What a leader has not replicated is replaced later, so the logs have dead entries.
    for (let i = below(random, 3); i >= 0; i--) {
      await simulation.run(below(random, 300));
      const node = simulation.leader ?? pick(random, nodes);
      node.pause();
      await simulation.run(below(random, 2) * 500);
      node.resume();
    }
    const cutsPower = random.next() < 0.3;
    for (const node of nodes) {
      node.crash(cutsPower);
      await simulation.run(below(random, 5));
    }
    rotAllLogs(nodes, random, cutsPower);
    for (const node of nodes) node.start();
    await simulation.run(below(random, 40));
    if (random.next() < 0.5) pick(random, nodes).crash(false);
  }
  load.isOn = false;
  await simulation.until('the last pushes', () => isHealed() && load.running === 0, 60_000);
  let size = -1;
  void client
    .stack('s')
    .size()
    .then((found) => (size = found));
  await simulation.until('the size', () => size >= 0, 10_000);
  assert.equal(size, load.pushed);
}

// A simulation runs at a low priority, so beside other tests a seed can take forty times its CPU time.
t.setTimeout(SEEDS * 120_000);
for (let seed = FIRST; seed < FIRST + SEEDS; seed++)
  await t.resolves(run(seed), `PROPERTY_SEED=${seed} LOG_ROT_SEEDS=1`);
