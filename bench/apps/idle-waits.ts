/**
 * `npm run bench -- idle-waits`: whether the idle waiting queries of a custom machine make its commands more expensive. One
 * editor changes a document that one reader follows, on an embedded node that also has N queries waiting for other documents.
 * The variants alternate, and each has a node of its own.
 */
import { setMaxListeners } from 'node:events';
import path from 'node:path';
import { Client, collection, defineMachine, RaftNode } from '../../lib/index.ts';
import { Arguments } from '../support/arguments.ts';
import { median } from '../support/report/medians.ts';
import { grouped, hardware, table } from '../support/report/report.ts';
import { scratchDirectory } from '../support/scratch-directory.ts';

const USAGE = `
npm run bench -- idle-waits [options]

  --variants=keyed,unkeyed  with and without waitKeys; each is compared with a node that has no idle queries
  --idle=5000               queries that wait for other documents
  --secs=5                  length of a round
  --warm=2                  rounds that are not counted
  --rounds=5                the table shows medians and ranges
  --data=DIR                where the nodes' data goes
`;
const args = new Arguments(USAGE, {
  variants: 'keyed,unkeyed',
  idle: '5000',
  secs: '5',
  warm: '2',
  rounds: '5',
  data: '',
});

const DAY_MS = 86_400_000;
const WATCH = { level: 'local', timeoutMs: 2 * DAY_MS } as const;

interface Position {
  readonly id: string;
  readonly version: number;
}

const documents = (isKeyed: boolean) =>
  defineMachine({
    name: 'documents',
    collections: { versions: collection<number>() },
    commands: { edit: ({ versions }, { id, version }: Position) => void versions.set(id, version) },
    queries: { after: ({ versions }, { id }: Position) => versions.get(id) ?? 0 },
    waits: { after: ({ versions }, { id, version }) => ((versions.get(id) ?? 0) > version ? 0 : DAY_MS) },
    waitKeys: isKeyed ? { after: ({ id }) => ({ collection: 'versions', key: id }) } : {},
  });

interface Contestant {
  readonly name: string;
  /** Microseconds of the process's CPU time for an edit, in each counted round. */
  readonly figures: number[];
  round(): Promise<number>;
  close(): Promise<void>;
}

const directory = scratchDirectory(args.text('data'));

async function start(name: string, isKeyed: boolean, idle: number): Promise<Contestant> {
  const dataDir = path.join(directory, name);
  const node = await RaftNode.start({
    id: 1,
    cluster: ['127.0.0.1:0'],
    dataDir,
    machine: documents(isKeyed),
  });
  await node.ready();
  const stop = new AbortController();
  setMaxListeners(0, stop.signal);
  const readers = Client.local(node).for(documents);
  for (let i = 0; i < idle; i++)
    readers
      .ask('after', { id: `idle-${i}`, version: 0 }, { ...WATCH, signal: stop.signal })
      .catch(() => undefined);
  const busy = Client.local(node, { timeoutMs: 60_000 }).for(documents);
  let version = 0;
  return {
    name,
    figures: [],
    async round() {
      const [first, before] = [version, process.cpuUsage()];
      const endMs = performance.now() + 1000 * args.number('secs', 0);
      do {
        const news = busy.ask('after', { id: 'busy', version }, WATCH);
        await Promise.all([news, busy.send('edit', { id: 'busy', version: ++version })]);
      } while (performance.now() < endMs);
      const { user, system } = process.cpuUsage(before);
      return (user + system) / (version - first);
    },
    close() {
      stop.abort();
      return node.close();
    },
  };
}

const idle = args.number('idle', 0);
const contestants = [await start('no idle queries', true, 0)];
for (const variant of args.list('variants')) {
  if (variant !== 'keyed' && variant !== 'unkeyed')
    throw new RangeError(`--variants names ${variant}, which is unknown`);
  contestants.push(await start(`${grouped(idle)} idle, ${variant}`, variant === 'keyed', idle));
}
for (let round = -args.number('warm', 0); round < args.number('rounds', 1); round++)
  for (const contestant of contestants) {
    const figure = await contestant.round();
    if (round >= 0) contestant.figures.push(figure);
  }
await Promise.all(contestants.map((contestant) => contestant.close()));

const base = median(contestants[0]!.figures);
const rows = contestants.map(({ name, figures }) => [
  name,
  grouped(median(figures)),
  `${grouped(Math.min(...figures))} to ${grouped(Math.max(...figures))}`,
  (median(figures) / base).toFixed(2),
]);
process.stdout.write(
  `${table(['waiting queries', 'µs of CPU for an edit', 'range', 'ratio'], rows)}\n\n${hardware()}\n`,
);
