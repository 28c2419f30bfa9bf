/** What callers notice of nodes that have just started. */
import { rmSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import type { Checkout } from '../../support/checkout.ts';
import { Cluster } from '../../support/cluster.ts';
import { median } from '../../support/report/medians.ts';
import { until } from '../../support/until.ts';
import { paced } from '../paced.ts';

/** Shrinks the loads and the times of a measurement; 1: not at all. */
export type Scale = number;

const PUTS_PER_S = 10_000;
const KEYS = 20_000;
const COLD_S = 3;
/** The seconds from this one on count as warm. */
const WARM_FROM_S = 7;
const ALL_S = 10;
const JOBS_PER_S = 2000;
const JOB_SLOTS = 100;
/** The load runs for this long before the first node stops, and after each has returned. */
const BETWEEN_MS = 1500;
const DRAIN_TIMEOUT_MS = 60_000;

/** Returns the longest wait of a put in the first seconds of new nodes, and that of a usual second later on. */
export async function coldStart(
  checkout: Checkout,
  directory: string,
  scale: Scale,
  flags: readonly string[],
): Promise<{ coldMs: number; warmMs: number }> {
  return withCluster(checkout, directory, flags, async (cluster) => {
    await using client = await checkout.connect(cluster.addresses);
    const map = client.map('bench');
    const value = Buffer.alloc(1000, 'x');
    const rate = PUTS_PER_S * scale;
    const longestMs = Array.from({ length: ALL_S }, () => 0);
    let underWay = 0;
    await paced(rate, ALL_S * scale, (dueMs, number) => {
      underWay++;
      // A put that fails ends the benchmark.
      void map.put(`key-${number % KEYS}`, value).then(() => {
        const second = Math.min(Math.floor(number / rate / scale), ALL_S - 1);
        longestMs[second] = Math.max(longestMs[second]!, performance.now() - dueMs);
        underWay--;
      });
    });
    await until(() => underWay === 0 || undefined, DRAIN_TIMEOUT_MS, 'the nodes do not answer');
    return { coldMs: Math.max(...longestMs.slice(0, COLD_S)), warmMs: median(longestMs.slice(WARM_FROM_S)) };
  });
}

/** Stops and starts each node, beginning with the leader. Returns the longest time from a push to its handler. */
export async function rollingRestart(checkout: Checkout, directory: string, scale: Scale): Promise<number> {
  return withCluster(checkout, directory, [], async (cluster) => {
    await using client = await checkout.connect(cluster.addresses);
    const queue = client.queue<Buffer>('bench');
    const stop = new AbortController();
    const jobs = { pushed: 0, handled: 0, longestMs: 0, countsFromMs: Infinity, isRunning: true };
    const working = queue.work(
      ({ value }) => {
        const dueMs = value.readDoubleLE(0);
        if (dueMs >= jobs.countsFromMs) jobs.longestMs = Math.max(jobs.longestMs, performance.now() - dueMs);
        jobs.handled++;
      },
      { concurrency: JOB_SLOTS, signal: stop.signal },
    );
    const push = (dueMs: number): void => {
      const value = Buffer.alloc(200, 'x');
      value.writeDoubleLE(dueMs, 0);
      jobs.pushed++;
      void queue.push(value);
    };
    const pushing = (async () => {
      while (jobs.isRunning) await paced(JOBS_PER_S * scale, 0.25, push);
    })();
    await delay(2 * BETWEEN_MS * scale);
    const leader = await cluster.leader();
    jobs.countsFromMs = performance.now();
    for (const node of [leader, ...cluster.nodes.filter((other) => other !== leader)]) {
      await node.stop();
      await node.start();
      await delay(BETWEEN_MS * scale);
    }
    jobs.isRunning = false;
    await pushing;
    await until(() => jobs.handled >= jobs.pushed || undefined, DRAIN_TIMEOUT_MS, 'jobs were lost');
    stop.abort();
    await working;
    return jobs.longestMs;
  });
}

async function withCluster<T>(
  { command }: Checkout,
  directory: string,
  args: readonly string[],
  measure: (cluster: Cluster) => Promise<T>,
): Promise<T> {
  const cluster = await Cluster.start({ nodes: 3, directory, command, args });
  try {
    return await measure(cluster);
  } finally {
    await cluster.kill();
    rmSync(directory, { recursive: true });
  }
}
