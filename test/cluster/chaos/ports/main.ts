/**
 * `npm run chaos:ports -- SCENARIO [options]`: many or difficult clients at the ports of real nodes. The status is 1 if
 * the nodes did not hold out.
 */
import { programOptions } from '../../../support/program-options.ts';
import { frozenNode } from './frozen-node.ts';
import { limitedClient } from './limited-client.ts';
import { returningClients } from './returning-clients.ts';
import { slowBackup } from './slow-backup.ts';
import { unfinishedHandshakes } from './unfinished-handshakes.ts';

const USAGE = `npm run chaos:ports -- SCENARIO [options]

  returning   the leader of many clients dies, and all come back over TLS
                --clients=2000 --within-ms=10000
  handshakes  TLS handshakes are begun and never finished
                --connections=10000 --refusing=32 --memory-mb=768
  backup      a client reads a large backup slowly
                --mb=4096 --bytes-per-second=400000 --slow-mb=64 --memory-mb=256 --nodes=1
  limited     a client that is limited sends as fast as it can, beside others
                --requests-per-second=1000 --calls=2000
  frozen      a node stands still again and again, and is asked as soon as it continues
                --rounds=10 --frozen-ms=10000 --median-ms=50 --plain
`;

const { values, positionals } = programOptions(
  USAGE,
  {
    clients: { type: 'string', default: '2000' },
    'within-ms': { type: 'string', default: '10000' },
    connections: { type: 'string', default: '10000' },
    refusing: { type: 'string', default: '32' },
    'memory-mb': { type: 'string' },
    mb: { type: 'string', default: '4096' },
    'bytes-per-second': { type: 'string', default: '400000' },
    nodes: { type: 'string', default: '1' },
    'slow-mb': { type: 'string', default: '64' },
    'requests-per-second': { type: 'string', default: '1000' },
    calls: { type: 'string', default: '2000' },
    rounds: { type: 'string', default: '10' },
    'frozen-ms': { type: 'string', default: '10000' },
    'median-ms': { type: 'string', default: '50' },
    plain: { type: 'boolean', default: false },
  },
  true,
);

/** Returns what was measured, and what of it is wrong. */
const SCENARIOS: Readonly<
  Record<string, () => Promise<readonly [report: object, wrong: readonly string[]]>>
> = {
  returning: async () => {
    const report = await returningClients(Number(values.clients), 2);
    return [
      report,
      faults({
        'not every push ran once': report.values !== report.pushes,
        'a second election': report.laterTerms > 0,
        'too slow': report.slowestMs > Number(values['within-ms']),
      }),
    ];
  },
  handshakes: async () => {
    const report = await unfinishedHandshakes(Number(values.connections), Number(values.refusing));
    return [
      report,
      faults({
        'an election': report.elections > 0,
        'too much memory': report.grownBytes > megabytes(values['memory-mb'] ?? '768'),
      }),
    ];
  },
  backup: async () => {
    const report = await slowBackup({
      nodes: Number(values.nodes),
      megabytes: Number(values.mb),
      bytesPerSecond: Number(values['bytes-per-second']),
      slowBytes: megabytes(values['slow-mb']),
      say: (line) => void process.stderr.write(`${line}\n`),
    });
    return [
      report,
      faults({
        'the backup is not complete': !report.isWhole,
        'values are missing': report.lost !== 0,
        'an election': report.elections > 0,
        'too much memory': report.grownBytes > megabytes(values['memory-mb'] ?? '256'),
      }),
    ];
  },
  frozen: async () => {
    const report = await frozenNode({
      rounds: Number(values.rounds),
      frozenMs: Number(values['frozen-ms']),
      encrypted: !values.plain,
    });
    return [report, faults({ 'too slow': report.medianMs > Number(values['median-ms']) })];
  },
  limited: async () => {
    const report = await limitedClient(Number(values['requests-per-second']), Number(values.calls));
    const isSlower = report.others.some(({ aloneMs, besideMs }) => besideMs > 2 * aloneMs);
    return [
      report,
      faults({
        'faster than allowed': report.answered > report.allowed,
        'the others wait twice as long': isSlower,
      }),
    ];
  },
};

function megabytes(text: string): number {
  return Number(text) * (1 << 20);
}

function faults(possible: Readonly<Record<string, boolean>>): string[] {
  return Object.keys(possible).filter((fault) => possible[fault]);
}

const scenario = SCENARIOS[positionals[0] ?? ''];
if (scenario === undefined) {
  process.stderr.write(USAGE);
  process.exit(2);
}
const [report, wrong] = await scenario();
process.stdout.write(`${JSON.stringify(report, null, 2)}\n`);
for (const fault of wrong) process.stdout.write(`WRONG: ${fault}\n`);
process.exitCode = wrong.length === 0 ? 0 : 1;
