/**
 * `npm run bench -- pauses operations`: the longest pause that each operation causes on each interface. The requests are
 * derived from the tables of operations, and are the most expensive ones within the limits.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Client } from '../../lib/client.ts';
import { Arguments } from '../support/arguments.ts';
import { Cluster } from '../support/cluster.ts';
import { COSTLY_REQUESTS, CostlyCaller } from '../support/load/costly-requests.ts';
import { SHAPES } from '../support/load/costly-values.ts';
import { Progress } from '../support/report/progress.ts';
import { hardware, table } from '../support/report/report.ts';
import { scratchDirectory } from '../support/scratch-directory.ts';

const USAGE = `
npm run bench -- pauses operations [options]

  --callers=1       callers that send each request at the same moment
  --heap-mb=256     the node's heap
  --only=REGEXP     only matching requests, such as "^maps.*RESP"
  --limit=100       milliseconds; if a pause is longer, the status is 1
  --data=DIR        where the node's data goes
  --json            a line of JSON for each request in place of the table
`;

const args = new Arguments(USAGE, {
  callers: '1',
  'heap-mb': '256',
  only: '',
  limit: '100',
  data: '',
  json: '',
});
/** For this long after the answer, the remaining work of a request may still block a node. */
const AFTER_MS = 30;

interface Row {
  readonly request: string;
  /** The longest pause, and the shape of the data that caused it. */
  readonly pause_ms: number;
  readonly shape: string;
  readonly outcome: string;
}

const only = new RegExp(args.text('only'));
const requests = COSTLY_REQUESTS.filter(({ name, via }) => only.test(`${name}, ${via}`));
const progress = new Progress(requests.length * SHAPES.length);
const directory = scratchDirectory(args.text('data'));
const file = path.join(directory, 'stalls');
const probe = `${new URL('../support/probes/stall-probe.js', import.meta.url).href}?file=${encodeURIComponent(file)}`;
const nodeFlags = ['--import', probe, `--max-old-space-size=${args.number('heap-mb', 1)}`];
const cluster = await Cluster.start({ nodes: 1, directory, nodeFlags });
const rows: Row[] = [];
try {
  const { address } = await cluster.leader();
  await using client = await Client.connect({ addresses: [address], timeoutMs: 120_000 });
  const caller = new CostlyCaller(address, client);
  for (const costly of requests) {
    const request = `${costly.name}, ${costly.via}`;
    const measured: Row[] = [];
    for (const shape of SHAPES) {
      progress.step(`${request}, ${shape}`, 1);
      const length = args.number('callers', 1);
      const calls = await Promise.all(Array.from({ length }, () => caller.prepare(costly, shape)));
      await delay(AFTER_MS);
      writeFileSync(file, '');
      const outcomes = await Promise.all(calls.map((send) => send()));
      await delay(AFTER_MS);
      const pauseMs = readFileSync(file, 'utf8')
        .split('\n')
        .reduce((most, ms) => Math.max(most, Number(ms)), 0);
      const outcome = [...new Set(outcomes.map(({ code }) => code))].join(' ');
      measured.push({ request, pause_ms: pauseMs, shape, outcome });
    }
    rows.push(measured.sort((a, b) => b.pause_ms - a.pause_ms)[0]!);
  }
} finally {
  await cluster.kill();
}
progress.end();

if (args.flag('json')) process.stdout.write(rows.map((row) => `${JSON.stringify(row)}\n`).join(''));
else {
  const cells = rows.map((row) => [row.request, row.pause_ms.toFixed(1), row.shape, row.outcome]);
  process.stdout.write(`${hardware()}\n\n${table(['', 'pause ms', 'with', 'outcome'], cells)}\n`);
}
const above = rows.filter((row) => row.pause_ms > args.number('limit'));
if (above.length > 0) {
  process.stderr.write(
    `above ${args.number('limit')} ms: ${above.map(({ request }) => request).join('; ')}\n`,
  );
  process.exitCode = 1;
}
