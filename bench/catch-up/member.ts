/** A process with one embedded node, which does what `main.ts` tells it. */
import { subscribe } from 'node:diagnostics_channel';
import { Client, collection, defineMachine, RaftNode } from '../../lib/index.ts';
import { answerCalls } from '../support/answer-calls.ts';

export interface MemberSettings {
  readonly id: number;
  readonly cluster: readonly string[];
  readonly dataDir: string;
  readonly catchUpBy: 'log' | 'snapshot' | undefined;
  /** `commands`: each takes `COMMAND_MS`, and the state is one number. `maps`: each puts 1 KiB under a random key. */
  readonly kind: 'commands' | 'maps';
  readonly memoryMb: number;
  /** Whether the node writes its log to standard error. */
  readonly isVerbose: boolean;
}

export interface MemberCalls {
  start(settings: MemberSettings): Promise<void>;
  /** Resolves when the node has caught up. */
  ready(): Promise<{ readonly leader: number; readonly installed: number }>;
  /** Takes a snapshot, after which the node compacts its log as `catchUpBy` says. */
  compact(): Promise<void>;
  /** Returns the CPU time that the process has used. */
  cpuMs(): Promise<number>;
  write(range: { readonly from: number; readonly to: number }): Promise<void>;
  /** Returns the number of writes that the node's state contains. */
  count(): Promise<number>;
  close(): Promise<void>;
}

const COMMAND_MS = 10;
const PATIENT = { timeoutMs: 3_600_000 };
const VALUE = Buffer.alloc(1024, 'x');

const cell = new Int32Array(new SharedArrayBuffer(4));
const tally = defineMachine({
  name: 'tally',
  collections: { sums: collection<number>() },
  commands: {
    work({ sums }) {
      Atomics.wait(cell, 0, 0, COMMAND_MS);
      sums.set('n', (sums.get('n') ?? 0) + 1);
    },
  },
  queries: { count: ({ sums }) => sums.get('n') ?? 0 },
});

let node: RaftNode;
let client: Client;
let isMaps = false;
let installed = 0;
subscribe('cordwood:snapshot:installed', () => installed++);

/** The multiplication permutes the keys, so that consecutive puts change different pages. */
const writeOne = (n: number): Promise<unknown> =>
  isMaps ? client.map('m').put(`k${Math.imul(n, 0x9e3779b1) >>> 0}`, VALUE) : client.send(['work']);

const calls: MemberCalls = {
  async start({ kind, memoryMb, isVerbose, ...settings }) {
    isMaps = kind === 'maps';
    const startedMs = performance.now();
    const print = (fields: object, message: string): void => {
      const ms = Math.round(performance.now() - startedMs);
      process.stderr.write(`${ms} ms: ${message} ${JSON.stringify(fields)}\n`);
    };
    node = await RaftNode.start({
      ...settings,
      logger: isVerbose ? { debug() {}, info: print, warn: print, error: print } : undefined,
      ...(isMaps ? { maxMemoryBytes: memoryMb * 2 ** 20 } : { machine: tally }),
    });
    client = Client.local(node, PATIENT);
  },
  async ready() {
    await node.ready(PATIENT);
    return { leader: node.leader?.id ?? 0, installed };
  },
  async compact() {
    await node.takeSnapshot(PATIENT);
  },
  cpuMs() {
    const { user, system } = process.cpuUsage();
    return Promise.resolve((user + system) / 1000);
  },
  async write({ from, to }) {
    let next = from;
    const caller = async (): Promise<void> => {
      while (next < to) await writeOne(next++);
    };
    await Promise.all(Array.from({ length: isMaps ? 256 : 4 }, caller));
  },
  count: () => (isMaps ? client.map('m').count() : client.ask<number>(['count'])),
  async close() {
    await client.close();
    await node.close();
  },
};

answerCalls(calls);
