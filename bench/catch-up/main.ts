/** `npm run bench -- catch-up`: how long a returning follower takes by the log, by a snapshot, and by its own choice. */
import fs from 'node:fs';
import path from 'node:path';
import { freePorts } from '../../bin/bench/free-ports.ts';
import { Arguments } from '../support/arguments.ts';
import { median } from '../support/report/medians.ts';
import { hardware, table } from '../support/report/report.ts';
import { scratchDirectory } from '../support/scratch-directory.ts';
import type { MemberCalls, MemberSettings } from './member.ts';
import { ChildProgram } from '../support/child-program.ts';

const USAGE = `
npm run bench -- catch-up [options]

  --kinds=commands,maps  commands: each takes 10 ms, and the state is tiny; maps: puts of 1 KiB under random keys
  --commands=3000        commands in all
  --mb=1024              MiB of puts in all
  --memory-mb=256        the memory limit of each node with maps
  --missed=0.5           the share of the writes that the follower misses
  --rounds=5             runs of each way, in turn; 0 only fills the cluster, for --keep
  --data=DIR             where the nodes' data goes
  --keep=DIR             keeps the filled cluster there, and reuses it if the sizes are the same
  --verbose              the follower's log, which shows its decisions, on standard error
  --json                 a line of JSON for each row in place of the table

A cluster of three nodes is filled once, and each run starts from a copy of its directories. The time runs from the start of
the follower's node until it is ready. "ratio" divides the time of its own choice by that of the faster forced way, and should
be at most 1.5. The CPU time is that of all three nodes.
`;

const args = new Arguments(USAGE, {
  kinds: 'commands,maps',
  commands: '3000',
  mb: '1024',
  'memory-mb': '256',
  missed: '0.5',
  rounds: '5',
  data: '',
  keep: '',
  verbose: '',
  json: '',
});
const MEMBER = new URL(`member${path.extname(import.meta.url)}`, import.meta.url);
const WAYS = ['log', 'snapshot', 'chosen'] as const;
type Way = (typeof WAYS)[number];
type Kind = MemberSettings['kind'];

interface Run {
  readonly way: Way;
  readonly ms: number;
  readonly cpuMs: number;
  readonly installed: number;
}

/** A stopped cluster in which node `absent` has missed the last writes, and the others have their whole log. */
interface FilledCluster {
  readonly kind: Kind;
  readonly directory: string;
  readonly cluster: readonly string[];
  readonly absent: number;
  readonly writes: number;
}

type Member = ChildProgram<MemberCalls>;

function settingsOf(
  { kind, directory, cluster }: Pick<FilledCluster, 'kind' | 'directory' | 'cluster'>,
  id: number,
  way: Way,
): MemberSettings {
  return {
    id,
    cluster,
    dataDir: path.join(directory, `${id}`),
    catchUpBy: way === 'chosen' ? undefined : way,
    kind,
    memoryMb: args.number('memory-mb', 1),
    isVerbose: false,
  };
}

async function withMembers<T>(use: (members: readonly Member[]) => Promise<T>): Promise<T> {
  const members = [1, 2, 3].map((): Member => new ChildProgram(MEMBER));
  try {
    return await use(members);
  } finally {
    await Promise.all(members.map((member) => member.kill()));
  }
}

async function fill(kind: Kind, parent: string): Promise<FilledCluster> {
  const writes = kind === 'maps' ? Math.round(args.number('mb') * 1024) : args.number('commands', 1);
  const seen = Math.round(writes * (1 - args.number('missed')));
  const directory = path.resolve(parent, `${kind}-${seen}-of-${writes}-in-${args.number('memory-mb', 1)}`);
  const description = `${directory}.json`;
  if (fs.existsSync(description))
    return { ...(JSON.parse(fs.readFileSync(description, 'utf8')) as FilledCluster), directory };
  fs.rmSync(directory, { recursive: true, force: true });
  const base = { kind, directory, cluster: (await freePorts(3)).map((port) => `127.0.0.1:${port}`) };
  const filled = await withMembers(async (members) => {
    await Promise.all(members.map((member, i) => member.call('start', settingsOf(base, i + 1, 'log'))));
    const { leader } = await members[0]!.call('ready');
    const absent = (leader % 3) + 1;
    const [writer, follower] = [members[leader - 1]!, members[absent - 1]!];
    await writer.call('write', { from: 0, to: seen });
    await follower.call('ready');
    await follower.call('close');
    await writer.call('write', { from: seen, to: writes });
    const others = members.filter((member) => member !== follower);
    for (const step of ['ready', 'compact', 'close'] as const)
      await Promise.all(others.map((member) => member.call(step)));
    return { ...base, absent, writes };
  });
  fs.writeFileSync(description, JSON.stringify(filled));
  return filled;
}

/** The copy is flushed, because the kernel would otherwise write it during the measurement. */
function copyDurably(from: string, to: string): void {
  fs.cpSync(from, to, { recursive: true, mode: fs.constants.COPYFILE_FICLONE });
  for (const entry of fs.readdirSync(to, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const file = fs.openSync(path.join(entry.parentPath, entry.name), 'r+');
    fs.fsyncSync(file);
    fs.closeSync(file);
  }
}

async function measure(filled: FilledCluster, way: Way, directory: string): Promise<Run> {
  const { absent, writes } = filled;
  const copy = { ...filled, directory };
  copyDurably(filled.directory, directory);
  const run = await withMembers(async (members) => {
    const follower = members[absent - 1]!;
    const startOther = async (member: Member, i: number): Promise<void> => {
      if (member === follower) return;
      const settings = settingsOf(copy, i + 1, way);
      // A node with page files reads only the end of its log at a start, unless it has a list of damaged files. With
      // an empty list, it can send the same entries as a node that was never restarted.
      fs.writeFileSync(path.join(settings.dataDir, 'damaged'), 'format 1\n');
      await member.call('start', settings);
      await member.call('ready');
      await member.call('compact');
    };
    const totalCpuMs = async (): Promise<number> =>
      (await Promise.all(members.map((member) => member.call('cpuMs')))).reduce((sum, ms) => sum + ms);
    await Promise.all(members.map(startOther));
    const isVerbose = args.flag('verbose');
    if (isVerbose) process.stderr.write(`${filled.kind}, ${way}:\n`);
    const startedCpuMs = await totalCpuMs();
    const startedMs = performance.now();
    await follower.call('start', { ...settingsOf(copy, absent, way), isVerbose });
    const { installed } = await follower.call('ready');
    const ms = performance.now() - startedMs;
    const cpuMs = (await totalCpuMs()) - startedCpuMs;
    if (isVerbose)
      process.stderr.write(`${Math.round(ms)} ms: ready, after ${Math.round(cpuMs)} ms of CPU\n`);
    const count = await follower.call('count');
    if (count !== writes) throw new Error(`the follower has ${count} of ${writes} writes`);
    if (way === (installed > 0 ? 'log' : 'snapshot'))
      throw new Error(`the follower was not forced to use the ${way}`);
    return { way, ms, cpuMs, installed };
  });
  fs.rmSync(directory, { recursive: true });
  return run;
}

const scratch = scratchDirectory(args.text('data'));
const rows: string[][] = [];
for (const kind of args.list('kinds')) {
  if (kind !== 'commands' && kind !== 'maps')
    throw new Error(`--kinds takes commands and maps, not "${kind}"`);
  const filled = await fill(kind, args.text('keep') || scratch);
  const runs: Run[] = [];
  for (let round = 0; round < args.number('rounds'); round++)
    for (const way of WAYS) runs.push(await measure(filled, way, path.join(scratch, 'copy')));
  if (runs.length === 0) continue;
  const timesOf = (way: Way): number[] => runs.flatMap((run) => (run.way === way ? Math.round(run.ms) : []));
  const ratio = median(timesOf('chosen')) / Math.min(median(timesOf('log')), median(timesOf('snapshot')));
  const installed = WAYS.map((way) => runs.filter((run) => run.way === way && run.installed > 0).length);
  const cpuMs = WAYS.map((way) =>
    Math.round(median(runs.flatMap((run) => (run.way === way ? run.cpuMs : [])))),
  );
  if (args.flag('json')) {
    const times = Object.fromEntries(WAYS.map((way) => [`${way}_ms`, timesOf(way)]));
    process.stdout.write(
      `${JSON.stringify({ kind, ...times, ratio, runs_with_snapshot: installed, cpu_ms: cpuMs })}\n`,
    );
  }
  const cells = WAYS.map(timesOf).map((all) => `${median(all)} (${Math.min(...all)}-${Math.max(...all)})`);
  rows.push([kind, ...cells, ratio.toFixed(2), installed.join(' / '), cpuMs.join(' / ')]);
}
if (!args.flag('json') && rows.length > 0) {
  const head = ['', ...WAYS.map((way) => `${way} ms`), 'ratio', 'runs with a snapshot', 'CPU ms'];
  process.stdout.write(`${hardware()}\n${table(head, rows)}\n`);
}
