// @shares-process
import t from '../support/tap.ts';
import { coreChaos, coreRepairChaos } from './cores/core-chaos.ts';
import { stackChaos } from './support/stack-chaos.ts';
import { fullDiskChaos, rotChaos } from './support/disk-chaos.ts';
import { mapChaos } from './support/map-chaos.ts';
import { waitingScenario } from './support/waiting-scenario.ts';

// Seeds that failed in long runs, with what was wrong. What they do changes with the code, so most have a test of their
// own as well; these are cheap, and the first to ask when something like it comes up again.
const runs = [
  { seed: 85, wrong: 'a disk that failed while the log looked at its room went unnoticed' },
  {
    seed: 286472245,
    faults: new Set([4, 6, 7, 8, 9, 11, 14, 15, 18, 21, 22]),
    wrong: 'a simulated connection outlived the process that had accepted it',
  },
  {
    seed: 294014257,
    wrong: 'the checker missed that a leader committed when it began to leave a joint configuration',
  },
  {
    seed: 1300000250,
    wrong: 'clients of a cluster that had no leader yet went over to a node of another one',
  },
  {
    seed: 2000103839,
    faults: new Set([2]),
    wrong: 'a leader whose disk was nearly full took turn after turn while it waited to hear who is alive',
  },
];

for (const { seed, faults, wrong } of runs) {
  t.test(`cluster seed ${seed}: ${wrong}`, async (t) => {
    const { operations } = await stackChaos(seed, { faults });
    t.ok(operations > 0);
  });
}

t.test('waits seed 512680034: the last check took from a queue that had never been activated', async (t) => {
  t.ok((await waitingScenario(512680034)).taken > 0);
});

for (const seed of [941300000, 941400006])
  t.test(`full-disk seed ${seed}: no space was reserved for the first snapshot by reference`, async (t) => {
    t.ok((await fullDiskChaos(seed)) > 0);
  });

const coreRuns = [
  { seed: 7300617, wrong: 'a rejection overtaken by acks evicted a voter permanently' },
  { seed: 912000118, wrong: 'no node campaigned that the joint configuration of the others still needed' },
];

for (const { seed, wrong } of coreRuns) {
  t.test(`core seed ${seed}: ${wrong}`, async (t) => {
    t.ok(coreChaos(seed).committed > 0);
  });
}

t.test(
  'core-repair seed 553496233: the simulated driver compacted what a rewind had yet to apply',
  async (t) => {
    t.ok(coreRepairChaos(553496233, { faults: new Set([1, 2, 3]) }).committed > 0);
  },
);

t.test(
  'core-repair seed 13700304: a late ack from before a crash ended the probe of a damaged log',
  async (t) => {
    t.ok(coreRepairChaos(13700304).committed > 0);
  },
);

const repairRuns = [
  { seed: 20700012, wrong: 'nodes that had given up their repair for a leader never voted again' },
  { seed: 20700388, wrong: 'the simulated driver rewound a node in quarantine' },
  { seed: 23105059, wrong: 'the check gave a removed leader no time to supply a follower' },
];

for (const { seed, wrong } of repairRuns) {
  t.test(`core-repair seed ${seed}: ${wrong}`, async (t) => {
    t.ok(coreRepairChaos(seed).committed > 0);
  });
}

t.test('rot seed 20500001: a simulated read failed on the only node, where a real one waits', async (t) => {
  t.ok((await rotChaos(20500001)) > 0);
});

t.test(
  'maps seed 4122600291: the last client wrote before a follower had seen that its disk has room',
  async (t) => {
    t.ok((await mapChaos(4122600291)).operations > 0);
  },
);
