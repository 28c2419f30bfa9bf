/**
 * The CPU time of applying a job of BullMQ, against one of the package's own queues:
 * `npm run bench -- bullmq-apply`.
 *
 * A thousand jobs of 100 bytes are added, and then taken and completed, over and over. BullMQ's are not kept.
 */
import { builtInMachine } from '../lib/built-in/machine.ts';
import { BULL_OP } from '../lib/extensions/bullmq/state/calls.ts';
import { QueueOp } from '../lib/data/queues/operations.ts';
import { ByteWriter } from '../protocol/byte-writer.ts';
import { decodeValue, encodeValue } from '../protocol/msgpack/msgpack.ts';
import { median } from './support/report/medians.ts';
import { Arguments } from './support/arguments.ts';

const USAGE = `
npm run bench -- bullmq-apply [options]

  --kinds=own,bullmq,batched   which jobs; the first is the measure for the others
  --rounds=60                  of a thousand jobs; the first half only warms up
`;
const args = new Arguments(USAGE, { kinds: 'own,bullmq,batched', rounds: '60' });
const ROUNDS = args.number('rounds', 2);
const JOBS = 1000;
/** Calls in each batch: what a worker with a concurrency of 100 sends. */
const BATCH = 50;
const NOW_MS = Date.UTC(2030, 0, 1);
const DATA = { text: '-'.repeat(100) };
const TOKEN = 'f81d4fae-7dec-11d0-a765-00a0c91e6bf6:17';

type Send = (command: unknown) => unknown;

function own(send: Send): void {
  for (let n = 0; n < JOBS; n++) send([QueueOp.push, 'bench', DATA]);
  for (let n = 0; n < JOBS; n++) {
    const [id, token] = send([QueueOp.take, 'bench']) as unknown[];
    send([QueueOp.ack, 'bench', id, token]);
  }
}

function bullmq(send: Send, atOnce: number): void {
  const sendAll = (name: string, calls: unknown[][]): unknown[] =>
    atOnce === 1
      ? [send([BULL_OP, name, ['bull:bench', ...calls[0]!]])]
      : (send([BULL_OP, 'batch', ['bull:bench', calls.map((inputs) => [name, inputs])]]) as unknown[]);
  const job = [null, 'job', JSON.stringify(DATA), '{"attempts":0}', NOW_MS, null];
  const taker = [TOKEN, 30_000, null, null, null];
  for (let n = 0; n < JOBS; n += atOnce) sendAll('add', new Array<unknown[]>(atOnce).fill([[job]]));
  let taken = Array.from({ length: atOnce }, () => send([BULL_OP, 'take', ['bull:bench', NOW_MS, taker]]));
  for (let n = 0; n < JOBS; n += atOnce) {
    const ends = taken.map((next) => [
      (next as string[])[0],
      TOKEN,
      NOW_MS,
      '"done"',
      [0, null, 0],
      0,
      taker,
    ]);
    taken = sendAll('complete', ends);
  }
}

/** Returns a function that applies commands to a new machine. Its answer is valid until the next call. */
function freshMachine(): (bytes: Uint8Array) => ByteWriter {
  const machine = builtInMachine();
  for (const feature of machine.features!) machine.activate!(feature);
  const out = new ByteWriter(1 << 20);
  const meta = { index: 1, revision: 0, timeMs: NOW_MS };
  return (bytes) => {
    out.clear();
    meta.revision++;
    if (machine.apply(bytes, 0, bytes.length, out, meta) !== 0)
      throw new Error(String(decodeValue(out.take())));
    return out;
  };
}

/** Returns a function that applies the next round, and returns microseconds for each job. Encoding is not counted. */
function prepare(program: (send: Send) => void): () => number {
  const [rehearse, apply] = [freshMachine(), freshMachine()];
  return () => {
    const commands: Uint8Array[] = [];
    program((command) => {
      const { buffer, position } = rehearse(commands[commands.push(encodeValue(command)) - 1]!);
      return decodeValue(buffer, 0, position);
    });
    const before = process.cpuUsage();
    for (const command of commands) apply(command);
    const { user, system } = process.cpuUsage(before);
    return (user + system) / JOBS;
  };
}

const programs = Object.entries({
  own,
  bullmq: (send: Send) => bullmq(send, 1),
  batched: (send: Send) => bullmq(send, BATCH),
}).filter(([name]) => args.list('kinds').includes(name));
const runs = programs.map(([, program]) => prepare(program));
const rounds = Array.from({ length: ROUNDS }, () => runs.map((run) => run())).slice(ROUNDS / 2);
const costs = runs.map((_, at) => median(rounds.map((round) => round[at]!)));
for (const [at, [name]] of programs.entries())
  process.stdout.write(
    `${name}: ${costs[at]!.toFixed(1)} µs for each job (${(costs[at]! / costs[0]!).toFixed(1)}x)\n`,
  );
