/** `npm run bench -- catch-up`: how long a returning follower takes by the log, by a snapshot, and by its own choice. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import path from 'node:path';
import { freePorts } from '../../bin/bench/free-ports.ts';
import { Arguments } from '../support/arguments.ts';
import { median } from '../support/report/medians.ts';
import { hardware, table } from '../support/report/report.ts';
import { scratchDirectory } from '../support/scratch-directory.ts';
import type { MemberCalls, MemberSettings } from './member.ts';

const USAGE = `
npm run bench -- catch-up [options]

  --kinds=commands,maps  commands: each takes 10 ms, and the state is tiny; maps: puts of 1 KiB under random keys
  --commands=3000        commands in all
  --mb=1024              MiB of puts in all
  --memory-mb=256        the memory limit of each node with maps
  --missed=0.5           the share of the writes that the follower misses
  --rounds=5             runs of each way, in turn; each has a new cluster of three nodes
  --data=DIR             where the nodes' data goes
  --json                 a line of JSON for each row in place of the table

The time runs from the start of the follower's node until it is ready. "ratio" divides the time of its own choice by that of
the faster forced way, and should be at most 1.5.
`;

const args = new Arguments(USAGE, {
  kinds: 'commands,maps',
  commands: '3000',
  mb: '1024',
  'memory-mb': '256',
  missed: '0.5',
  rounds: '5',
  data: '',
  json: '',
});
const WAYS = ['log', 'snapshot', 'chosen'] as const;
type Way = (typeof WAYS)[number];
type Kind = MemberSettings['kind'];

interface Run {
  readonly way: Way;
  readonly ms: number;
  readonly installed: number;
}

class Member {
  readonly #child: ChildProcess = fork(new URL(`member${path.extname(import.meta.url)}`, import.meta.url));
  readonly #exited = once(this.#child, 'exit');

  async call<Name extends keyof MemberCalls>(
    name: Name,
    ...input: Parameters<MemberCalls[Name]>
  ): Promise<Awaited<ReturnType<MemberCalls[Name]>>> {
    this.#child.send([name, ...input]);
    const answer = await Promise.race([once(this.#child, 'message'), this.#exited.then(() => null)]);
    if (answer === null) throw new Error(`a node has ended during "${name}"`);
    return (answer as [[Awaited<ReturnType<MemberCalls[Name]>>]])[0][0];
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#exited;
  }
}

async function measure(kind: Kind, way: Way, directory: string): Promise<Run> {
  const writes = kind === 'maps' ? Math.round(args.number('mb') * 1024) : args.number('commands', 1);
  const seen = Math.round(writes * (1 - args.number('missed')));
  const cluster = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const settingsOf = (id: number): MemberSettings => ({
    id,
    cluster,
    dataDir: path.join(directory, `${id}`),
    catchUpBy: way === 'chosen' ? undefined : way,
    kind,
    memoryMb: args.number('memory-mb', 1),
  });
  // The fourth process is the follower's second one. It loads its modules before the measurement.
  const members = [new Member(), new Member(), new Member(), new Member()] as const;
  const [first, returning] = [members.slice(0, 3), members[3]];
  try {
    await Promise.all(first.map((member, i) => member.call('start', settingsOf(i + 1))));
    const { leader } = await members[0].call('ready');
    const absent = (leader % 3) + 1;
    const [writer, follower] = [members[leader - 1]!, members[absent - 1]!];
    await writer.call('write', { from: 0, to: seen });
    await follower.call('ready');
    await follower.call('close');
    await follower.kill();
    await writer.call('write', { from: seen, to: writes });
    const startedMs = performance.now();
    await returning.call('start', settingsOf(absent));
    const { installed } = await returning.call('ready');
    const ms = performance.now() - startedMs;
    const count = await returning.call('count');
    if (count !== writes) throw new Error(`the follower has ${count} of ${writes} writes`);
    return { way, ms, installed };
  } finally {
    await Promise.all(members.map((member) => member.kill()));
    rmSync(directory, { recursive: true, force: true });
  }
}

const scratch = scratchDirectory(args.text('data'));
const rows: string[][] = [];
for (const kind of args.list('kinds')) {
  if (kind !== 'commands' && kind !== 'maps')
    throw new Error(`--kinds takes commands and maps, not "${kind}"`);
  const runs: Run[] = [];
  for (let round = 0; round < args.number('rounds', 1); round++)
    for (const way of WAYS) runs.push(await measure(kind, way, path.join(scratch, 'cluster')));
  const timesOf = (way: Way): number[] => runs.flatMap((run) => (run.way === way ? Math.round(run.ms) : []));
  const ratio = median(timesOf('chosen')) / Math.min(median(timesOf('log')), median(timesOf('snapshot')));
  const installed = WAYS.map((way) => runs.filter((run) => run.way === way && run.installed > 0).length);
  if (args.flag('json')) {
    const times = Object.fromEntries(WAYS.map((way) => [`${way}_ms`, timesOf(way)]));
    process.stdout.write(`${JSON.stringify({ kind, ...times, ratio, runs_with_snapshot: installed })}\n`);
  }
  const cells = WAYS.map(timesOf).map((all) => `${median(all)} (${Math.min(...all)}-${Math.max(...all)})`);
  rows.push([kind, ...cells, ratio.toFixed(2), installed.join(' / ')]);
}
if (!args.flag('json')) {
  const head = ['', ...WAYS.map((way) => `${way} ms`), 'ratio', 'runs with a snapshot'];
  process.stdout.write(`${hardware()}\n${table(head, rows)}\n`);
}
