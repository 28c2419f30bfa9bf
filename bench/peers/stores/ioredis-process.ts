/** The load process of ioredis: it answers each job with a point. */
import { Redis } from 'ioredis';
import { LoadGenerator } from '../../../bin/bench/load-generator.ts';
import { timeLoad } from '../../support/load/load.ts';
import type { Point, PointSpec } from '../../support/load/measure.ts';
import { DiskCounters } from '../../support/probes/disk-counters.ts';
import { Meter } from '../contestant.ts';
import { ListLoad } from './list-load.ts';
import type { RedisLogin } from './redis-server.ts';
import { ReplicatedList } from './replicated-list.ts';
import { answerCalls } from '../../support/answer-calls.ts';

/** One point to measure, and the server to measure it on. */
interface IoredisJob {
  readonly name: string;
  readonly port: number;
  readonly pids: readonly number[];
  readonly login: RedisLogin;
  readonly isReplicated: boolean;
  readonly directory: string;
  readonly spec: PointSpec;
}

async function measure(job: IoredisJob): Promise<Point> {
  const { name, port, pids, login, isReplicated, directory, spec } = job;
  const clients = Array.from(
    { length: spec.connections },
    () => new Redis(port, '127.0.0.1', { ...login, enableAutoPipelining: true, retryStrategy: () => null }),
  );
  await Promise.all(clients.map((client) => client.ping()));
  const load = new ListLoad(
    isReplicated ? clients.map((client) => new ReplicatedList(client)) : clients,
    spec,
  );
  await load.prefill();
  const generator = new LoadGenerator(load, spec.outstanding, spec.ratePerS);
  const meter = new Meter(new DiskCounters(directory), pids);
  const times = { warmMs: spec.warmS * 1000, measureMs: spec.measureS * 1000 };
  const timing = await timeLoad(generator, times, meter);
  const verdict = await load.verify();
  for (const client of clients) client.disconnect();
  const { operations, latencies } = generator;
  const point = meter.point(name, spec, {
    ...timing,
    operations,
    p50Ms: latencies.percentile(0.5),
    p99Ms: latencies.percentile(0.99),
    p999Ms: latencies.percentile(0.999),
    maxMs: latencies.maxMs,
  });
  return { ...point, ...verdict };
}

export interface Calls {
  readonly measure: typeof measure;
}

answerCalls<Calls>({ measure });
