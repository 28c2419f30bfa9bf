// @shares-process
// What a command of the part does never changes, and new rules begin only when all nodes have them.
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';
import { Queue } from 'bullmq';
import t from '../../support/tap.ts';
import { BullPart, createCordwoodBackend } from '../../../lib/extensions/bullmq/public.ts';
import { Client, combine, type MachinePart, type StateMachine } from '../../../lib/index.ts';
import {
  COMMANDS_BY_RULES,
  type Commands,
  RulesPart,
} from '../../../lib/extensions/bullmq/state/bull-part.ts';
import { BULL_OP, List, type NewJob, Standing } from '../../../lib/extensions/bullmq/state/calls.ts';
import { featureOfLevel } from '../../../lib/machine/features.ts';
import type { ChangeMeta } from '../../../lib/machine/state-machine.ts';
import { startTestNode } from '../../../lib/testing.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { Random } from '../../support/random.ts';
import { root } from '../../support/root.ts';
import { until } from '../../support/until.ts';
import { RandomCalls } from './support/random-calls.ts';

/** Commands that a release has run, with their answers, and the hash of the state after them. */
interface Log {
  readonly commands: [command: unknown, timeMs: number, answer: unknown][];
  readonly state: string;
}

const NEWEST_RULES = COMMANDS_BY_RULES.length;
const COMMANDS = Object.assign({}, ...COMMANDS_BY_RULES) as Commands;

const logFile = (rules: number): string => path.join(root, `test/fixtures/bullmq-rules-${rules}.json.gz`);

function withBuffers(_key: string, value: { type?: string; data: number[] } | null): unknown {
  return value?.type === 'Buffer' ? Buffer.from(value.data) : value;
}

function run(part: MachinePart, command: unknown, timeMs: number, revision = 1, ticks = false): unknown {
  const bytes = encodeValue(command);
  const out = new ByteWriter();
  // As a node does, which ticks before a command if something is due.
  if (ticks && (part.dueMs!() ?? Infinity) <= timeMs)
    part.tick!({ index: revision, timeMs, revision, newLeader: false });
  const status = part.apply(bytes, 0, bytes.length, out, { index: revision, timeMs, revision });
  return [status, decodeValue(out.take())];
}

function hashOf(part: MachinePart): string {
  const hash = createHash('sha256');
  const view = part.snapshot();
  for (const chunk of view.chunks()) hash.update(chunk);
  view.release();
  return hash.digest('hex');
}

function replay(rules: number, commands: readonly (readonly [unknown, number, unknown?])[]): Log {
  const part = new BullPart();
  part.activate!(featureOfLevel(rules));
  return {
    commands: commands.map(([command, timeMs], at) => [
      command,
      timeMs,
      run(part, command, timeMs, at + 1, rules >= 2),
    ]),
    state: hashOf(part),
  };
}

/** Returns the commands of a program of random calls. */
async function record(): Promise<[unknown, number][]> {
  const commands: [unknown, number][] = [];
  const part = new (class extends RulesPart {
    override apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number {
      const command = decodeValue(bytes, start, end) as unknown[];
      if (command[1] !== 'publish' || commands.length < 20) commands.push([command, meta.timeMs]);
      return super.apply(bytes, start, end, out, meta);
    }
  })(COMMANDS_BY_RULES);
  await using node = await startTestNode({ machine: combine({ name: 'jobs', parts: [part] }) });
  const { now } = Date;
  let nowMs = Date.UTC(2030, 0, 1);
  Date.now = () => nowMs;
  for (const seed of [1, 2, 3]) {
    const calls = new RandomCalls(seed, node.client, createCordwoodBackend);
    await calls.ready();
    for (let step = 0, clock = new Random(seed); step < 600; step++) {
      nowMs += clock.pick([0, 0, 1, 700, 9000]);
      await calls.step();
    }
    await calls.close();
  }
  Date.now = now;
  const queue = new Queue('q0', { connection: node.client, prefix: 'seed:1' }, createCordwoodBackend);
  await Promise.all([queue.drain(true), queue.trimEvents(5), queue.obliterate({ force: true, count: 7 })]);
  await queue.close();
  const [lastMs, job] = [
    commands.at(-1)![1],
    (id: string, placement: unknown = null): unknown => [id, 'job', '{}', '{}', nowMs, placement],
  ];
  const child = (id: string): unknown => ['b:q', job(id, { parent: { id: 'p', queueKey: 'b:q' } })];
  const children = Array.from({ length: 1100 }, (_, n) => child(`c${n}`));
  const stored = ['old', 'job', '{}', '{}', 5, 0, 0, 1, 1, 6, 7, '1', { deduplicationId: 'd' }];
  const staged = Buffer.from(encodeValue(['add', [[job('staged')]]]));
  const rare: [keyof Commands, ...unknown[]][] = [
    [
      'batch',
      [
        ['add', [[job('x'.repeat(2000))]]],
        ['log', ['x'.repeat(2000), 'line', 0]],
      ],
    ],
    ['stageFlow', 'f', 0, [[['b:q', job('p', { awaitsChildren: true })], child('c')], ['b:q:p']]],
    ['stageFlow', 'f', 1, [children, []]],
    ['addStagedFlow', 'f', nowMs],
    ['addStagedFlow', 'f', nowMs],
    ['remove', 'p', true, true],
    ['reserveIds', 70],
    ['importJobs', [[stored, List.completed, 7, 1000]]],
    ['importLogs', 'old', 0, ['line']],
    ['importChildren', 'old', [['p', 'b:q:child', '1']]],
    ['importScheduler', 's', { name: 's', every: 5, data: '{}', options: '{}', next: 9, iterations: 2 }],
    ['dropOldEvents'],
    ['stageCall', 'c', 0, staged.subarray(0, 9)],
    ['stageUpdate', 'c', 1, staged.subarray(9)],
    ['runStaged', 'c', 2],
    ['take', nowMs, ['t:0', 1000, null, null, null], ['t:1', 't:2']],
    ['giveBack', 'staged', '0', true],
    ['restoreChildren', 'old', [[Standing.unprocessed, 'b:q:gone', '']], false],
    ['settleChildren', [['old', 'b:q:gone']]],
    ['remove', 'old', false, false, List.failed],
    ['pause', true, true],
    ['pause', false, true],
    ['pause', true],
    ['pause', false, true],
    ['evictJobs'],
  ];
  for (const [at, [name, ...inputs]] of rare.entries())
    commands.push([[BULL_OP, name, ['b:q', ...inputs]], lastMs + at]);
  return commands;
}

t.test(
  'the log of each version of the rules gives the answers and the state that it gave then',
  async (t) => {
    // Only the log of new rules is written. If an older one no longer fits, the rules are wrong, and not the log.
    if (process.env['UPDATE_RULES'] !== undefined && !existsSync(logFile(NEWEST_RULES)))
      writeFileSync(logFile(NEWEST_RULES), gzipSync(JSON.stringify(replay(NEWEST_RULES, await record()))));
    const used = new Set<unknown>();
    for (let rules = 1; rules <= NEWEST_RULES; rules++) {
      const log = JSON.parse(gunzipSync(readFileSync(logFile(rules))).toString(), withBuffers) as Log;
      const { commands, state } = replay(rules, log.commands);
      const at = commands.findIndex((one, at) => JSON.stringify(one) !== JSON.stringify(log.commands[at]));
      t.strictSame(commands[at], log.commands[at], `the answers of rules ${rules}`);
      t.equal(state, log.state, `the state of rules ${rules}`);
      for (const [command] of commands) used.add((command as unknown[])[1]);
    }
    t.strictSame(
      Object.keys(COMMANDS).filter((name) => !used.has(name)),
      [],
      'the logs have every command',
    );
  },
);

/** The part of the next release, whose rules write the names of jobs in capitals. */
function nextPart(): MachinePart {
  const add: Commands['add'] = (store, queue, jobs) => {
    const capitals = ([id, name, ...rest]: NewJob): NewJob => [id, name.toUpperCase(), ...rest];
    return COMMANDS.add(store, queue, store.rules > NEWEST_RULES ? jobs.map(capitals) : jobs);
  };
  return new RulesPart([
    { ...COMMANDS_BY_RULES[0], add },
    ...COMMANDS_BY_RULES.slice(1),
    { novelty: () => 0 },
  ]);
}

const NOVELTY = [BULL_OP, 'novelty', ['bull:q']];

t.test(
  'if an older leader lets a command of newer rules through, newer replicas refuse it in the same words',
  async (t) => {
    const [older, newer] = [new BullPart(), nextPart()];
    for (const part of [older, newer]) part.activate!(featureOfLevel(NEWEST_RULES));
    t.match(run(older, NOVELTY, 0), [Status.badCommand, /There is no command/]);
    t.strictSame(run(newer, NOVELTY, 0), run(older, NOVELTY, 0));
    t.equal(hashOf(newer), hashOf(older));
  },
);

t.test('replicas of two versions agree, and new rules can begin when the last one is upgraded', async (t) => {
  const parts = new Map<number, MachinePart>();
  const machineOf = (id: number, part: MachinePart): StateMachine => {
    parts.set(id, part);
    return combine({ name: 'jobs', parts: [part] });
  };
  const cluster = await NodeCluster.start(t, 3, {
    disk: 'files',
    clientPorts: 'open',
    machineOf: (id) => machineOf(id, new BullPart()),
  });
  const upgrade = async (id: number): Promise<void> => {
    await cluster.stop(id);
    await cluster.startNode(id, { machine: machineOf(id, nextPart()) });
    await cluster.node(id).ready();
  };
  /** A program that starts on a node, adds a job and ends. Resolves to the name that the job has got. */
  const addOn = async (id: number, name: string): Promise<string> => {
    await using connection = Client.local(cluster.node(id), { timeoutMs: 60_000 });
    const queue = new Queue('q', { connection }, createCordwoodBackend);
    await queue.getVersion();
    const job = await queue.getJob((await queue.add(name, {})).id!);
    await queue.close();
    return job!.name;
  };
  const agree = (): Promise<boolean> =>
    until('equal states', () => new Set([...parts.values()].map(hashOf)).size === 1);

  t.equal(await addOn(1, 'first'), 'first');
  for (const id of [1, 2]) {
    await upgrade(id);
    t.strictSame([await addOn(id, 'mixed'), await addOn(3, 'mixed')], ['mixed', 'mixed']);
    await agree();
  }
  await upgrade(3);
  t.equal(await addOn(3, 'old'), 'old', 'until they are needed, the nodes can go back');
  await using first = Client.local(cluster.node(3), { timeoutMs: 60_000 });
  await until('the new rules', () =>
    first.send(NOVELTY).then(
      () => true,
      () => false,
    ),
  );
  t.equal(await addOn(3, 'new'), 'NEW');
  // This node runs its whole log again, with the new code.
  await upgrade(1);
  await agree();
  await using client = Client.local(cluster.node(1));
  t.match(await client.ask([BULL_OP, 'job', ['bull:q', '1']], { level: 'local' }), { 0: '1', 1: 'first' });
  t.ok((await client.ask<number[]>([BULL_OP, 'counts', ['bull:q', null]]))[List.wait]! >= 6);
});

t.test('a numbered job is found by each of its names, whichever rules have made it', async (t) => {
  const part = new BullPart();
  const send = (name: string, queue: string, ...inputs: unknown[]): unknown =>
    (run(part, [BULL_OP, name, [queue, ...inputs]], 1) as unknown[])[1];
  const add = (queue: string, id: string | null): unknown =>
    send('add', queue, [[id, 'job', '{}', '{}', 1, null]]);
  for (const queue of ['a:b', 'ä:b']) add(queue, null);
  part.activate!(featureOfLevel(2));
  for (const queue of ['a:b', 'ä:b']) add(queue, null);
  add('a', 'b:3');
  t.strictSame(add('a:b', null), ['4'], 'the key of the third is taken');
  for (const [queue, id] of [
    ['a:b', '1'],
    ['a:b', '2'],
    ['a', 'b:1'],
    ['a', 'b:2'],
    ['a:b', '3'],
    ['ä:b', '1'],
    ['ä', 'b:2'],
  ] as const)
    t.equal(send('setData', queue, id, '7'), 0, `${queue} ${id}`);
  t.not(send('setData', 'a:b', '02', '7'), 0);
});
