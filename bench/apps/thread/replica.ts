/** One replica of a program with an embedded node. It executes the calls of its parent process. */
import { setTimeout as delay } from 'node:timers/promises';
import { BroadcastChannel } from 'node:worker_threads';
import { Client, RaftNode } from '../../../lib/index.ts';
import { until } from '../../support/until.ts';
import { paced } from '../paced.ts';
import { CHANNEL, type Delay, watchDelay } from './loop-delay.ts';
import { answerCalls } from '../../support/answer-calls.ts';

export interface Load {
  /** Jobs between push and handler: each handler pushes the next. */
  readonly inFlight?: number;
  readonly ratePerS?: number;
  /** How long each handler keeps its thread busy. */
  readonly computeMs?: number;
}

const PACED_SLOTS = 100;
const VALUE = Buffer.alloc(200, 0x78);
let node: RaftNode;
let client: Client;
let probe: BroadcastChannel | null = null;

const calls = {
  async start(options: { id: number; cluster: string[]; dataDir: string; thread: boolean }): Promise<void> {
    node = await RaftNode.start(options);
    await node.ready();
    client = Client.local(node);
    if (options.thread) probe = new BroadcastChannel(CHANNEL);
  },

  leads: (): boolean => node.leader?.id === node.id,

  /** Resolves to the jobs a second. */
  async work({ inFlight = 0, ratePerS = 0, computeMs = 0 }: Load, seconds: number): Promise<number> {
    const queue = client.queue('bench');
    const stop = new AbortController();
    const beganMs = performance.now();
    const jobs = { pushed: 0, handled: 0, isRunning: inFlight > 0 };
    const push = (): void => {
      jobs.pushed++;
      void queue.push(VALUE);
    };
    const handle = (): void => {
      jobs.handled++;
      if (computeMs > 0) for (const endMs = performance.now() + computeMs; performance.now() < endMs;);
      if (jobs.isRunning) push();
    };
    const working = queue.work(handle, { concurrency: inFlight || PACED_SLOTS, signal: stop.signal });
    for (let i = 0; i < inFlight; i++) push();
    await Promise.all([paced(ratePerS, seconds, push), delay(seconds * 1000)]);
    const perS = (jobs.handled * 1000) / (performance.now() - beganMs);
    jobs.isRunning = false;
    await until(() => jobs.handled === jobs.pushed || undefined, 60_000, 'jobs were lost or repeated');
    stop.abort();
    await working;
    return perS;
  },

  async delays(seconds: number): Promise<{ program: Delay; node: Delay }> {
    const stop = watchDelay();
    probe?.postMessage('begin');
    await delay(seconds * 1000);
    const program = stop();
    if (probe === null) return { program, node: program };
    const answered = new Promise<Delay>((resolve) => {
      probe!.onmessage = (event) => resolve((event as { data: Delay }).data);
    });
    probe.postMessage('end');
    return { program, node: await answered };
  },

  close: (): Promise<void> => node.close({ transfer: false }),
};
export type Calls = typeof calls;

answerCalls(calls);
