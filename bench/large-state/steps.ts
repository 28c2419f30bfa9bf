/** What is measured on a node that has more data than memory, and the marks that it must reach. */
import { renameSync, rmSync } from 'node:fs';
import { statusOf } from '../support/cluster.ts';
import { freePorts } from '../../bin/bench/free-ports.ts';
import { median } from '../support/report/medians.ts';
import { until } from '../support/until.ts';
import { CONCURRENCY } from './kinds.ts';
import { LimitedNode, MIB, type NodeLimits, Subject, TIMEOUT_MS } from './subject.ts';

const ROUNDS = 4;
const AMPLE_MEMORY_MB = 16_384;
/** What a node without data may keep in page files: those that are not worth a snapshot yet. */
const EMPTY_MB = 128;
const CLEANING_MS = 60_000;
/** Of smaller items, keys and the log's frames are a large part. */
const FULL_ITEM_BYTES = 1024;

/** A measured figure. It must be `atLeast` or `atMost` its mark, if it has one. */
export interface Figure {
  readonly name: string;
  readonly value: number;
  readonly atLeast?: number;
  readonly atMost?: number;
}

export interface Plan extends NodeLimits {
  /** How many items the node gets, and how many of them are timed against a backlog in memory. */
  readonly count: number;
  readonly sample: number;
  readonly secs: number;
}

type Step = (subject: Subject, plan: Plan) => AsyncGenerator<Figure, void, undefined>;

export const STEPS: Readonly<Record<string, Step>> = {
  fill,
  restart,
  random,
  backlog,
  follower,
  tools,
  drain,
};

async function* fill(subject: Subject, { count }: Plan): ReturnType<Step> {
  const { kind, node } = subject;
  const missing = count - subject.count;
  if (missing <= 0) return;
  const before = node.writtenBytes;
  const { perSecond, cpuUs } = await timed(subject, () => subject.add(missing));
  const written = (node.writtenBytes - before) / (missing * kind.itemBytes);
  yield { name: `items of ${kind.itemBytes} bytes`, value: subject.count, atLeast: count };
  yield { name: 'page files, MiB', value: node.pageFileBytes / MIB };
  yield { name: 'added a second', value: perSecond };
  yield { name: "  node's CPU, µs each", value: cpuUs };
  const mark = kind.itemBytes === FULL_ITEM_BYTES ? { atMost: 2.3 } : {};
  yield { name: 'bytes written for each byte', value: written, ...mark };
}

async function* restart(subject: Subject): ReturnType<Step> {
  yield await afterKill(subject, 'start after kill -9, s');
  await subject.end('stop');
  yield { name: 'start after a stop, s', value: await subject.start(), atMost: 3 };
}

async function afterKill(subject: Subject, name: string): Promise<Figure> {
  await subject.end('kill');
  return { name, value: await subject.start(), atMost: 10 };
}

async function* random(subject: Subject, { secs }: Plan): ReturnType<Step> {
  const { kind, client, ledger } = subject;
  if (kind.keyed === undefined) return;
  const { get, put } = kind.keyed;
  const check = async (n: number): Promise<void> => {
    if ((await get(client, n)) !== n) throw new Error(`item ${n} has the value of another`);
  };
  const repeat = async (call: (n: number) => Promise<unknown>, forSecs: number): Promise<number> => {
    const endMs = performance.now() + 1000 * forSecs;
    let calls = 0;
    const caller = async (): Promise<void> => {
      for (; performance.now() < endMs; calls++)
        await call(ledger.removed + Math.floor(Math.random() * subject.count));
    };
    await Promise.all(Array.from({ length: CONCURRENCY }, caller));
    return calls;
  };
  for (const [name, call, atLeast] of [
    ['gets', check, 10_000],
    ['puts', (n: number) => put(client, n), 5_000],
  ] as const) {
    await repeat(call, secs / 4);
    const { perSecond, cpuUs } = await timed(subject, () => repeat(call, secs));
    yield { name: `random ${name} a second`, value: perSecond, atLeast };
    yield { name: "  node's CPU, µs each", value: cpuUs };
  }
  yield await afterKill(subject, 'start after kill -9 amid random puts, s');
}

/** Takes turns with a node that has all its data in memory. */
async function* backlog(subject: Subject, { sample, memoryMb }: Plan): ReturnType<Step> {
  const { kind } = subject;
  if (kind.isBacklog !== true) return;
  const directory = `${subject.directory}/in-memory`;
  rmSync(directory, { recursive: true, force: true });
  await using inMemory = await Subject.open(kind, directory, { memoryMb: AMPLE_MEMORY_MB, cgroup: null });
  await inMemory.start();
  const count = Math.ceil(sample / ROUNDS);
  async function* compare(verb: 'add' | 'remove', name: string, atLeast: number): ReturnType<Step> {
    const rounds: [Rate, Rate][] = [];
    for (let round = 0; round <= ROUNDS; round++)
      rounds.push([
        await timed(subject, () => subject[verb](count)),
        await timed(inMemory, () => inMemory[verb](count)),
      ]);
    // The first is for warming up.
    const over = (figureOf: (round: [Rate, Rate]) => number): number => median(rounds.slice(1).map(figureOf));
    yield { name: `${name}, against in memory`, value: over(([a, b]) => a.perSecond / b.perSecond), atLeast };
    yield { name: '  items a second', value: over(([a]) => a.perSecond) };
    yield { name: "  node's CPU, µs each", value: over(([a]) => a.cpuUs) };
    yield { name: '  the same in memory', value: over(([, b]) => b.cpuUs) };
  }
  yield* compare('add', 'fills', 0.8);
  // Workers take a few more than they were asked to.
  await inMemory.add(count);
  if (kind.isLastInFirstOut === true) await subject.remove(Math.ceil((memoryMb * MIB) / 2 / kind.itemBytes));
  yield* compare('remove', 'drains', 0.5);
}

async function* follower(subject: Subject, plan: Plan): ReturnType<Step> {
  const { client, directory, kind, ledger, node } = subject;
  const id = ++ledger.lastId;
  const { commitIndex } = await client.status();
  const joining = new LimitedNode(kind, directory, plan, id, await freePorts(2), node);
  try {
    await joining.process.start();
    const startedMs = performance.now();
    await client.admin.add({ id, address: joining.peerAddress, learner: true });
    const hasAll = async (): Promise<true | undefined> => {
      if (!joining.process.alive) throw new Error('the new follower has ended');
      return ((await statusOf(joining.process.address))?.appliedIndex ?? 0) > commitIndex || undefined;
    };
    await until(hasAll, TIMEOUT_MS, 'the new follower does not catch up', 200);
    yield { name: 'a new follower has all, s', value: (performance.now() - startedMs) / 1000, atMost: 90 };
    yield { name: "the follower's memory, MiB", value: joining.peakMb(), atMost: plan.memoryMb };
    await client.admin.remove(id);
  } finally {
    await joining[Symbol.asyncDispose]();
    rmSync(joining.process.dataDir, { recursive: true, force: true });
  }
}

/** The node continues with a recovery of its directory, and then with a restored backup. So `drain` checks both. */
async function* tools(subject: Subject): ReturnType<Step> {
  const { directory, kind, node } = subject;
  if (kind.isEmbedded === true) return;
  const [data, old, file] = [node.process.dataDir, `${directory}/old`, `${directory}/backup`];
  const into = ['--cluster', node.peerAddress, '--id', '1', '--data', data];
  await subject.end('stop');
  yield { name: 'inspect, s', value: await node.runTool('inspect', data) };
  renameSync(data, old);
  yield { name: 'recover, s', value: await node.runTool('recover', old, ...into, '--yes', '--force') };
  rmSync(old, { recursive: true });
  await subject.start();
  yield { name: 'backup, s', value: await node.runTool('backup', file, '--addr', node.process.address) };
  await subject.end('kill');
  rmSync(data, { recursive: true });
  yield { name: 'restore, s', value: await node.runTool('restore', file, ...into) };
  rmSync(file);
  yield { name: 'first start after that, s', value: await subject.start() };
}

async function* drain(subject: Subject): ReturnType<Step> {
  const { node } = subject;
  yield {
    name: 'removed and checked a second',
    value: (await timed(subject, () => subject.remove(Infinity))).perSecond,
  };
  const endMs = performance.now() + CLEANING_MS;
  const isOver = (): true | undefined =>
    node.pageFileBytes <= EMPTY_MB * MIB || performance.now() > endMs || undefined;
  await until(isOver, TIMEOUT_MS, 'the page files stay', 200);
  yield { name: 'page files afterwards, MiB', value: node.pageFileBytes / MIB, atMost: EMPTY_MB };
}

interface Rate {
  readonly perSecond: number;
  readonly cpuUs: number;
}

/** `work` resolves to the number of items that it has handled. */
async function timed({ node }: Subject, work: () => Promise<number>): Promise<Rate> {
  const [startedMs, cpuMs] = [performance.now(), node.cpuMs];
  const count = await work();
  return {
    perSecond: (1000 * count) / (performance.now() - startedMs),
    cpuUs: (1000 * (node.cpuMs - cpuMs)) / count,
  };
}
