/* A program that uses only the engine, with the machine that Raft in C is measured with: it counts, and keeps nothing. */
import { setTimeout as delay } from 'node:timers/promises';
import type { ByteWriter, Client, SnapshotView, StateMachine } from '../../lib/engine.ts';
import { Status } from '../../protocol/constants.ts';
import { driftDuring } from '../support/method/drift.ts';
import { Histogram } from '../../bin/bench/histogram.ts';
import { type LoadJob, type LoadResult, MANY } from '../support/load/load-job.ts';
import type { LoadEvents } from '../support/load/load.ts';

const NIL = 0xc0;

export class CountingMachine implements StateMachine {
  readonly name = 'count';
  readonly version = 1;
  readonly heapBytes: number = 0;
  count = 0;

  apply(_bytes: Uint8Array, _start: number, _end: number, out: ByteWriter): number {
    this.count++;
    out.u8(NIL);
    return Status.ok;
  }

  query(_bytes: Uint8Array, _start: number, _end: number, out: ByteWriter): number {
    out.u8(NIL);
    return Status.ok;
  }

  snapshot(): SnapshotView {
    const bytes = Buffer.from(String(this.count));
    return { chunks: () => [bytes], release: () => undefined };
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    let text = '';
    for await (const chunk of chunks) text += Buffer.from(chunk).toString();
    this.count = Number(text);
  }
}

/** Keeps `job.outstanding` commands under way: with `sendMany` for the operation `many`, and otherwise with `send`. */
export async function runCounting(client: Client, job: LoadJob, events: LoadEvents): Promise<LoadResult> {
  const count = job.operation === 'many' ? Math.min(MANY, job.outstanding) : 1;
  const commands = Array.from({ length: count }, (_, i) => new Uint8Array(job.valueBytes).fill(i));
  const latencies = new Histogram();
  const load = { sent: 0, operations: 0, isMeasured: false, isOver: false };
  const repeat = async (): Promise<void> => {
    for (let sinceMs = performance.now(); !load.isOver; load.sent += count) {
      await (job.operation === 'many' ? client.sendMany(commands) : client.send(commands[0]));
      const nowMs = performance.now();
      if (load.isMeasured) {
        latencies.record(nowMs - sinceMs);
        load.operations += count;
      }
      sinceMs = nowMs;
    }
  };
  const callers = Promise.all(Array.from({ length: Math.ceil(job.outstanding / count) }, repeat));
  await delay(job.warmMs);
  events.begin();
  const beganMs = performance.now();
  load.isMeasured = true;
  const drift = await driftDuring(job.measureMs, () => load.operations);
  load.isMeasured = false;
  const elapsedMs = performance.now() - beganMs;
  events.end();
  load.isOver = true;
  await callers;
  const pushed = { bits: new Uint32Array(0), size: load.sent };
  return {
    ...{ operations: load.operations, elapsedMs, latencies: latencies.counts, maxMs: latencies.maxMs },
    ...{ drift, cpuMs: 0, peakRssBytes: 0, missed: 0, error: '' },
    ledger: {
      worker: 0,
      made: load.sent,
      pushed,
      unknownPushes: 0,
      unknownPops: 0,
      refused: 0,
      popped: [],
      faults: [],
    },
  };
}
