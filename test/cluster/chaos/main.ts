/**
 * `npm run chaos`: long runs against real processes. Each round is a cluster of its own, and its whole history is
 * checked.
 */
import { ALL_DEEDS, LINK_DEEDS } from '../../support/cluster/nemesis.ts';
import { programOptions } from '../../support/program-options.ts';
import { runRound } from './round.ts';

const USAGE = `npm run chaos -- [options]

  --minutes=5                how long new rounds begin
  --round-seconds=30         how long a round lasts
  --nodes=3|5                by default 3 and 5 in turn
  --seed=N                   of the first round; each round says its own
  --deeds=kill,kill-all,...  only these faults (an unknown name lists them all)
  --peer-tls=require-all     the nodes encrypt their connections with each other
  --change-tls               this setting changes meanwhile
  --change-quorums           so does the number of nodes that a write and an election need
  --election-timeout-ms=400  nodes need a longer one where much else runs on the machine
`;

const { values } = programOptions(USAGE, {
  minutes: { type: 'string', default: '5' },
  nodes: { type: 'string' },
  seed: { type: 'string' },
  deeds: { type: 'string' },
  'peer-tls': { type: 'string' },
  'change-tls': { type: 'boolean', default: false },
  'change-quorums': { type: 'boolean', default: false },
  'round-seconds': { type: 'string', default: '30' },
  'election-timeout-ms': { type: 'string', default: '400' },
});
const known = new Map([...ALL_DEEDS, ...LINK_DEEDS].map((deed) => [deed as string, deed]));
const deeds = values.deeds?.split(',').map((name) => {
  const deed = known.get(name);
  if (deed !== undefined) return deed;
  process.stderr.write(`--deeds: there is no '${name}', only ${[...known.keys()].join(', ')}\n`);
  process.exit(2);
});
const changesQuorums = values['change-quorums'];
const end = performance.now() + Number(values.minutes) * 60_000;
let seed = values.seed === undefined ? Date.now() % 1_000_000 : Number(values.seed);
let failed = 0;
let ops = 0;
let killed = 0;
for (; performance.now() < end; seed++) {
  const nodes = values.nodes === undefined ? (seed % 2 === 0 ? 3 : 5) : Number(values.nodes);
  const round = await runRound({
    seed,
    nodes,
    durationMs: Number(values['round-seconds']) * 1000,
    // The proxies know a link by what the nodes say first, and cannot read that in an encrypted connection.
    links: values['peer-tls'] === undefined && !values['change-tls'] && seed % 3 !== 0,
    peerTls: values['peer-tls'],
    changesTls: values['change-tls'],
    changesQuorums,
    leases: seed % 4 >= 2,
    electionTimeoutMs: Number(values['election-timeout-ms']),
    ...(deeds === undefined ? {} : { deeds }),
  });
  ops += round.ops;
  killed += round.killed;
  process.stdout.write(`${round.summary}\n`);
  for (const line of round.wrong) process.stdout.write(`  WRONG ${line}\n`);
  if (round.wrong.length > 0) failed++;
}
process.stdout.write(`${ops} operations, ${killed} processes killed, ${failed} rounds failed\n`);
process.exitCode = failed === 0 ? 0 : 1;
