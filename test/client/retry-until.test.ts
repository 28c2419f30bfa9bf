// @shares-process
// After which errors workers, waiting clients and watchers continue: all after the same ones.
import t from '../support/tap.ts';
import { takeWhenReady } from '../../lib/client/calls/keyed-steps.ts';
import { retry } from '../../lib/client/retry.ts';
import type { Job } from '../../lib/data/queues/client/job.ts';
import { work } from '../../lib/data/queues/client/work.ts';
import { QueueOp } from '../../lib/data/queues/operations.ts';
import { ByteWriter } from '../../protocol/byte-writer.ts';
import { fakeJob, fakeSource } from '../data/queues/support/fake-source.ts';
import { systemRuntime as runtime } from '../../lib/util/runtime.ts';
import { Status } from '../../protocol/constants.ts';
import { CordwoodError, type ErrorCode, ErrorCodes } from '../../protocol/errors.ts';
import { expectWarnings } from '../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_QUEUE_BLOCKED');

/** Those after which the same request may succeed without anybody having done something. */
const PASSING: readonly ErrorCode[] = [
  'BUSY',
  'CONNECTION_LOST',
  'DISK_FULL',
  'MEMORY_FULL',
  'NO_LEADER',
  'NOT_LEADER',
  'OUTCOME_UNKNOWN',
  'SESSION_EXPIRED',
  'SESSION_FULL',
  'SHUTTING_DOWN',
  'TIMEOUT',
];

interface Settled {
  readonly job: Job;
  readonly sent: string[];
}

/** A job whose calls answer what `answers` says, in this order, and then succeed. */
function jobWith(answers: readonly (CordwoodError | null)[]): Settled {
  const sent: string[] = [];
  const left = [...answers];
  const write = (
    _options: unknown,
    _decode: unknown,
    writeBody: (out: ByteWriter) => void,
  ): Promise<null> => {
    const out = new ByteWriter();
    writeBody(out);
    sent.push(out.buffer[1] === QueueOp.ack ? 'ack' : out.buffer[1] === QueueOp.fail ? 'fail' : 'another');
    const error = left.shift() ?? null;
    return error === null ? Promise.resolve(null) : Promise.reject(error);
  };
  return { job: fakeJob(write as never, [1, 2, 1, 30_000, 'a'], performance.now()), sent };
}

/** Has a worker take `job`, after an error if there is one. Resolves to the errors that it reported. */
async function workOn(
  job: Job,
  first: CordwoodError | null,
  handler: () => void = () => {},
): Promise<unknown[]> {
  const stopping = new AbortController();
  const errors: unknown[] = [];
  let error = first;
  let isTaken = false;
  const take = (): Promise<Job[]> => {
    const thrown = error;
    error = null;
    if (thrown !== null) return Promise.reject(thrown);
    if (isTaken) stopping.abort();
    const taken = isTaken ? [] : [job];
    isTaken = true;
    return Promise.resolve(taken);
  };
  const onError = (cause: unknown): void => void errors.push(cause);
  await work(fakeSource(take), handler, { signal: stopping.signal, onError });
  return errors;
}

for (const code of ErrorCodes.filter((each) => each !== 'BAD_OPTION')) {
  const continues = PASSING.includes(code);
  t.test(`${code}: ${continues ? 'the call is repeated' : 'the call gives up'}`, async (t) => {
    const error = new CordwoodError(code, 'once');
    const outcomes = await Promise.allSettled([
      workOn(jobWith([]).job, error),
      retry(runtime, undefined, failingOnce(error)),
      takeWhenReady(
        {
          runtime,
          timeoutMs: 60_000,
          ask: failingOnce(error, { ready: true }),
          endOf: () => new Uint8Array(2),
          send: (_command, _options, decode) => Promise.resolve(decode(0, Uint8Array.of(0xc0), 0, 1)),
        },
        Uint8Array.of(0xc0),
        () => 'taken',
        { waitMs: 60_000 },
      ),
    ]);
    // Only a worker outlasts lost data: the leader is about to set that job aside.
    t.strictSame(
      outcomes.map(({ status }) => status === 'fulfilled'),
      [continues || code === 'DATA_LOST', continues, continues],
    );
  });
}

function failingOnce(error: Error, answer: unknown = null): () => Promise<unknown> {
  let hasFailed = false;
  return () => {
    if (hasFailed) return Promise.resolve(answer);
    hasFailed = true;
    return Promise.reject(error);
  };
}

const unknown = (code: ErrorCode): CordwoodError =>
  new CordwoodError(code, 'woke up', { outcome: 'unknown' });

t.test('a job that was acknowledged just before the machine was suspended is done', async (t) => {
  const { job, sent } = jobWith([unknown('SESSION_EXPIRED'), new CordwoodError('NOT_FOUND', 'no such job')]);
  t.strictSame(await workOn(job, null), [], 'nothing is reported');
  t.strictSame(sent, ['ack', 'ack']);
});

t.test('a job that was reported as failed just before the machine was suspended has failed', async (t) => {
  const { job, sent } = jobWith([
    unknown('OUTCOME_UNKNOWN'),
    new CordwoodError('CONFLICT', 'another has it'),
  ]);
  const thrown = new Error('no such host');
  const errors = await workOn(job, null, () => {
    throw thrown;
  });
  t.strictSame(errors, [thrown]);
  t.strictSame(sent, ['fail', 'fail']);
});

t.test('a job that another worker has got in the meantime is reported', async (t) => {
  const lost = new CordwoodError('CONFLICT', 'another has it');
  const { job } = jobWith([unknown('CONNECTION_LOST'), lost, lost]);
  t.ok((await workOn(job, null)).includes(lost));
});

t.test(
  'a wait with a key takes one step only if its machine cannot be told that the wait has ended',
  async (t) => {
    const command = Uint8Array.of(0xc0);
    const keys: unknown[] = [];
    const status = await takeWhenReady(
      {
        runtime,
        timeoutMs: 60_000,
        ask: () => Promise.resolve({ ready: true }),
        endOf: () => command,
        send: (_command, options, decode) => {
          keys.push(options?.idempotencyKey);
          return Promise.resolve(decode(keys.length === 1 ? Status.empty : Status.ok, command, 0, 1));
        },
      },
      command,
      (answered) => answered,
      { waitMs: 60_000, idempotencyKey: 'key' },
    );
    t.strictSame([status, keys], [Status.empty, ['key']]);
  },
);
