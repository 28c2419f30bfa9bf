/**
 * The cost of applying a push, a lock or a job: `npm run bench -- machine-apply [--json]`.
 *
 * Batches of 500 pushes of 64-byte values in one session, 1,000 outstanding, as a leader (responses are written) and as
 * a follower (they are not). Then the memory for each item and each stack, and the duration of a snapshot of a million
 * items.
 */
import { ByteWriter } from '../protocol/byte-writer.ts';
import { Kind } from '../protocol/constants.ts';
import { LockOp } from '../lib/data/locks/operations.ts';
import { QueueOp } from '../lib/data/queues/operations.ts';
import { StackOp } from '../lib/data/stacks/operations.ts';
import { encodeValue, writeValue } from '../protocol/msgpack/msgpack.ts';
import { builtInMachine } from '../lib/built-in/machine.ts';
import { REVISIONS, TIMERS } from '../lib/machine/features.ts';
import type { ReplyRun } from '../lib/machine/sessions/response-frame.ts';
import { ReplicatedState } from '../lib/machine/sessions/replicated-state.ts';
import { StackMachine } from '../lib/data/stacks/state/stack-machine.ts';
import { Arguments } from './support/arguments.ts';

const USAGE = `
npm run bench -- machine-apply [options]

  --scale=1   millions of commands for each figure
  --json      a line of JSON in place of the table
`;
const args = new Arguments(USAGE, { scale: '1', json: '' });
const COMMANDS = Math.round(args.number('scale', 0.02) * 1_000_000);
const BATCH = 500;
const OUTSTANDING = 1000;
const VALUE_BYTES = 64;
/** Times and the numbers of sessions are as large as real ones: V8 keeps such numbers on the heap, unlike small ones. */
const NOW_MS = Date.UTC(2030, 0, 1);
const SESSION = NOW_MS;

interface Result {
  readonly name: string;
  readonly value: number;
  readonly unit: string;
}

function openFrame(): Buffer {
  const out = new ByteWriter(64);
  out.u32(28).u8(Kind.openSession).u8(0).u16(0).u32(1).u32(0).u64(0).u64(0);
  return out.take();
}

function writeFrame(out: ByteWriter, session: number, seq: number, body: Uint8Array): void {
  const window = Math.min(seq - 1, OUTSTANDING);
  out
    .u32(28 + body.length)
    .u8(Kind.command)
    .u8(0)
    .u16(0)
    .u32(seq);
  out
    .u32(window)
    .u64(session)
    .u64(session === 0 ? 0 : seq)
    .bytes(body);
}

function body(op: number, name: string, valueBytes: number): Buffer {
  const out = new ByteWriter(128);
  out.u8(valueBytes > 0 ? 0x93 : 0x92).u8(op);
  out.u8(0xa0 | name.length).bytes(Buffer.from(name));
  // A bin8: the value as a whole has `valueBytes` bytes.
  if (valueBytes > 0)
    out
      .u8(0xc4)
      .u8(valueBytes - 2)
      .bytes(Buffer.alloc(valueBytes - 2, 7));
  return out.take();
}

/**
 * Applies `count` commands and returns nanoseconds for each. The result is that of the fastest tenth of all batches,
 * because everything else that runs on the machine makes the others slower. Building the batches is not counted.
 */
function run(
  state: ReplicatedState,
  session: number,
  bodies: readonly Buffer[],
  count: number,
  leader: boolean,
): number {
  const out = new ByteWriter(1 << 20);
  const batch = new ByteWriter(1 << 20);
  let seq = 1;
  let index = state.appliedIndex;
  const spentNs: number[] = [];
  for (let done = 0; done < count; done += BATCH) {
    batch.clear();
    for (let i = 0; i < BATCH; i++, seq++) writeFrame(batch, session, seq, bodies[seq % bodies.length]!);
    const runs: ReplyRun[] = leader ? [{ end: batch.position, out }] : [];
    out.clear();
    const before = process.hrtime.bigint();
    state.applyBatch(batch.buffer, 0, batch.position, { index: ++index, timeMs: NOW_MS }, runs);
    spentNs.push(Number(process.hrtime.bigint() - before));
  }
  spentNs.sort((a, b) => a - b);
  return spentNs[Math.floor(spentNs.length / 10)]! / BATCH;
}

/** Returns the state of a new cluster of `cordwood start`, with all parts active and the session `SESSION` open. */
function fresh(): ReplicatedState {
  const machine = builtInMachine();
  const state = new ReplicatedState(machine);
  state.applyConfig({ index: 1, timeMs: NOW_MS }, [REVISIONS, TIMERS, ...machine.features!]);
  const frame = openFrame();
  state.applyBatch(frame, 0, frame.length, { index: 2, timeMs: NOW_MS }, []);
  return state;
}

/** Returns commands with which `clients` clients each acquire a lock, and then each release it. */
function lockBodies(clients: number): Buffer[] {
  return [LockOp.acquire, LockOp.release].flatMap((op) =>
    Array.from({ length: clients }, (_, i) => {
      const out = new ByteWriter(128);
      const claim = [op, `printer/${i}`, `1k2j3h4g5f6d7s8a9q0w1e2r3t4y_${i}`];
      writeValue(out, op === LockOp.acquire ? [...claim, 30_000, true] : claim);
      return out.take();
    }),
  );
}

const results: Result[] = [];
const report = (name: string, value: number, unit: string): void => {
  results.push({ name, value: Math.round(value * 100) / 100, unit });
};

const pushes = [body(StackOp.push, 'jobs', VALUE_BYTES)];
const pops = [body(StackOp.pop, 'jobs', 0)];
const many = Array.from({ length: 10_000 }, (_, i) => body(StackOp.push, `stack-${i}`, VALUE_BYTES));

/**
 * Returns the memory in bytes that the result of `make` needs. Without `node --expose-gc`, the number is slightly too
 * high.
 */
function memoryOf<T>(make: () => T): { made: T; bytes: number } {
  const { gc } = globalThis;
  gc?.();
  const before = process.memoryUsage();
  const made = make();
  gc?.();
  const after = process.memoryUsage();
  return { made, bytes: after.heapUsed + after.arrayBuffers - before.heapUsed - before.arrayBuffers };
}

const { made: full, bytes: itemBytes } = memoryOf(() => {
  const state = fresh();
  run(state, 0, pushes, COMMANDS, false);
  return state;
});
report('memory for an item of 64 bytes', itemBytes / COMMANDS, 'bytes');
const { made: wide, bytes: stackBytes } = memoryOf(() => {
  const machine = new StackMachine();
  const state = new ReplicatedState(machine);
  for (let from = 0; from < COMMANDS / 2; from += 10_000) {
    const stacks = Array.from({ length: 10_000 }, (_, i) => body(StackOp.push, `stack-${from + i}`, 32));
    run(state, 0, stacks, 10_000, false);
  }
  return machine;
});
report('memory for a stack with one item of 32 bytes', stackBytes / wide.stackCount, 'bytes');

for (let pass = 0; pass < 3; pass++) {
  run(fresh(), SESSION, pushes, COMMANDS / 5, true);
  run(fresh(), SESSION, pushes, COMMANDS / 5, false);
}
report('push, leader', run(fresh(), SESSION, pushes, COMMANDS, true), 'ns');
report('push, follower', run(fresh(), SESSION, pushes, COMMANDS, false), 'ns');
report('push without session, leader', run(fresh(), 0, pushes, COMMANDS, true), 'ns');
report('push over 10,000 stacks, leader', run(fresh(), SESSION, many, COMMANDS, true), 'ns');

const both = fresh();
run(both, SESSION, pushes, COMMANDS, false);
const emptied = new ByteWriter(64);
emptied.bytes(openFrame());
both.applyBatch(emptied.buffer, 0, emptied.position, { index: both.appliedIndex + 1, timeMs: NOW_MS }, []);
report('pop, leader', run(both, SESSION + 1, pops, COMMANDS, true), 'ns');

for (const clients of [250, 10_000]) {
  const bodies = lockBodies(clients);
  run(fresh(), SESSION, bodies, COMMANDS / 5, true);
  const ns = run(fresh(), SESSION, bodies, COMMANDS, true);
  report(`lock acquired and released, ${clients} at a time, leader`, 2 * ns, 'ns');
}

/** Returns the nanoseconds for pushing, taking and acknowledging one job. */
function runJobs(count: number): number {
  const state = fresh();
  const pushNs = run(state, 0, [body(QueueOp.push, 'mail', VALUE_BYTES)], count, true);
  const { revision } = state;
  const takeNs = run(state, 0, [body(QueueOp.take, 'mail', 0)], count, true);
  // `run` begins with the second body.
  const acks = Array.from({ length: count + 1 }, (_, id) =>
    Buffer.from(encodeValue([QueueOp.ack, 'mail', id, revision + id])),
  );
  const ackNs = run(state, 0, acks, count, true);
  if (state.machine.counts?.()['queue_ack_total'] !== count)
    throw new Error('not all jobs were acknowledged');
  return pushNs + takeNs + ackNs;
}
runJobs(COMMANDS / 10);
report('job pushed, taken and acknowledged, leader', runJobs(COMMANDS / 5), 'ns');

run(full, 0, many, 10_000, false);

const taking = performance.now();
const view = full.snapshot();
report('taking a snapshot, 1,000,000 items and 10,000 stacks', performance.now() - taking, 'ms');
const reading = performance.now();
let longest = 0;
let snapshotBytes = 0;
const chunks: Buffer[] = [];
let last = performance.now();
for (const chunk of view.chunks()) {
  longest = Math.max(longest, performance.now() - last);
  snapshotBytes += chunk.length;
  chunks.push(Buffer.from(chunk));
  last = performance.now();
}
view.release();
report('reading it', performance.now() - reading, 'ms');
report('longest step of reading it', longest, 'ms');
report('its size', snapshotBytes / 2 ** 20, 'MiB');
const restoring = performance.now();
const copy = new ReplicatedState(builtInMachine());
await copy.restore(
  (async function* () {
    yield* chunks;
  })(),
);
report('restoring it', performance.now() - restoring, 'ms');

if (args.flag('json')) process.stdout.write(`${JSON.stringify(results)}\n`);
else
  for (const { name, value, unit } of results) process.stdout.write(`${name.padEnd(56)} ${value} ${unit}\n`);
