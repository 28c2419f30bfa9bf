import type { JobOptions } from '../../../lib/client.ts';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { RELEASE_2 } from '../../../lib/machine/features.ts';
import { QueuePart } from '../../../lib/data/queues/state/queue-part.ts';
import { faultErrors } from '../../../lib/testing/expected-errors.ts';
import type { SequentialModel } from '../../../lib/testing/checks/linearizability.ts';
import type { Actor } from '../../../lib/testing/cluster/cluster-scenario.ts';
import { simulate, type SimulateResult } from '../../../lib/testing/simulate.ts';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { QueueRules } from './queue-rules.ts';

/** Every command on the queue `rules` is checked by `QueueRules`; those on `history` must be linearizable. */
const RULES = 'rules';
const HISCENARIO = 'history';
const GROUPS = [undefined, 'a', 'a', 'b', 'c'];
const DAY_MS = 86_400_000;

type Input = { readonly kind: 'push'; readonly value: number } | { readonly kind: 'take' };
/** The value that was taken; 0: none. */
type Output = number;

/** First in, first out. */
const model = (): SequentialModel<string, Input, Output> => ({
  initial: '',
  keyOf: (waiting) => waiting,
  step: (waiting, input, output) => {
    if (input.kind === 'push') return `${waiting}${input.value} `;
    const first = Number(waiting.slice(0, waiting.indexOf(' ')));
    if (output !== undefined && output !== first) return null;
    return waiting.slice(waiting.indexOf(' ') + 1);
  },
  seenMs: ({ input }, operations) =>
    input.kind === 'take'
      ? Infinity
      : Math.min(
          Infinity,
          ...operations.filter(({ output }) => output === input.value).map(({ returnMs }) => returnMs),
        ),
  describe: ({ input, output }) => `${JSON.stringify(input)} → ${output ?? 'unknown'}`,
});

/**
 * Runs workers and those who push on a simulated cluster, under every fault that the simulator knows. With even
 * seeds, jobs have groups and priorities.
 */
export async function queueScenario(
  seed: number,
  trace?: (line: string) => void,
): Promise<SimulateResult & Pick<QueueRules, 'checked' | 'seen'>> {
  const rules = new QueueRules(RULES);
  /** What this client has taken, by client. */
  const held = new WeakMap<object, { value: unknown; settle(roll: number): Promise<unknown> }[]>();
  let values = 0;

  class CheckedQueues extends QueuePart {
    override activate(feature: string): void {
      super.activate(feature);
      rules.isRelease2 ||= feature === RELEASE_2;
    }

    override tick(meta: Parameters<QueuePart['tick']>[0]): void {
      if (meta.newLeader) rules.noteLeader(meta);
      super.tick(meta);
    }

    override apply(
      bytes: Uint8Array,
      start: number,
      end: number,
      out: ByteWriter,
      meta: Parameters<QueuePart['apply']>[4],
    ): number {
      const from = out.position;
      const status = super.apply(bytes, start, end, out, meta);
      rules.check(bytes.subarray(start, end), status, out.buffer.subarray(from, out.position), meta);
      return status;
    }
  }

  async function step(actor: Actor<Input, Output>): Promise<unknown> {
    const { client, rng, record } = actor;
    const roll = rng.next();
    if (roll < 0.2) {
      const value = ++values;
      return record({ kind: 'push', value }, async () => {
        await client.queue(HISCENARIO).push(value);
        return 0;
      });
    }
    if (roll < 0.35)
      return record({ kind: 'take' }, async () => {
        const job = await client.queue<number>(HISCENARIO).take({ leaseMs: DAY_MS });
        return job?.value ?? 0;
      });
    if (seed % 2 === 1) return act(actor, roll, {});
    // Turns show only among many jobs, so each step makes several calls at once.
    const calls = Array.from({ length: 8 }, () => {
      const group = GROUPS[Math.floor(rng.next() * GROUPS.length)];
      return act(actor, 0.35 + 0.65 * rng.next(), { group, priority: Math.floor(rng.next() * 3) - 1 });
    });
    if (roll > 0.8) calls.push(client.queue(RULES).set({ groupMaxTaken: 2, groupPerMinute: 8 }));
    await Promise.allSettled(calls);
    return Promise.all(calls);
  }

  /** Pushes, takes or settles a job. */
  async function act(
    { client, rng }: Actor<Input, Output>,
    roll: number,
    options: JobOptions,
  ): Promise<unknown> {
    const jobs = held.get(client) ?? [];
    held.set(client, jobs);
    const queue = client.queue(RULES);
    if (roll < 0.6) {
      const key = rng.next() < 0.4 ? `k${Math.floor(rng.next() * 3)}` : undefined;
      const delayMs = rng.next() < 0.3 ? Math.floor(rng.next() * 800) : undefined;
      return queue.push(++values, { ...options, key, delayMs });
    }
    if (roll < 0.8 || jobs.length === 0) {
      const job = await queue.take({ leaseMs: 1 + Math.floor(rng.next() * 3000) });
      if (job === undefined) return;
      jobs.push({
        value: job.value,
        settle: (how) =>
          how < 0.5 ? job.ack() : how < 0.65 ? job.giveBack() : how < 0.8 ? job.fail('x') : job.extend(500),
      });
      return;
    }
    // Also long after the lease has ended: then only an ack or a giveBack counts, until the job is taken again.
    const [job] = jobs.splice(Math.floor(rng.next() * jobs.length), 1);
    return job!.settle(rng.next()).catch((error: unknown) => {
      // Another worker has finished the job since. `QueueRules` checks that for each such answer.
      if (!CordwoodError.is(error) || error.code !== 'NOT_FOUND') throw error;
    });
  }

  const result = await simulate<Input, Output>({
    hasStrictBuffers: false,
    machine: () => combine({ name: 'queues', parts: [new CheckedQueues()] }),
    seed,
    // A lease may end while its worker is cut off.
    expectedErrors: [...faultErrors, 'CONFLICT'],
    trace,
    step,
    model,
    last: async ({ client }) => {
      // A command of a client that died may still run. Then the answer may be older than what the rules know.
      for (let seen = -1; seen !== rules.checked;) {
        seen = rules.checked;
        // Queues that were never used cannot be activated any more if a node is gone permanently.
        const status = await client
          .queue(RULES)
          .status()
          .catch((error: unknown) => {
            if (!CordwoodError.is(error) || error.code !== 'UNSUPPORTED') throw error;
          });
        if (status && seen === rules.checked)
          rules.checkEnd(status.waiting + status.delayed + status.taken + status.failed);
      }
    },
  });
  return { ...result, checked: rules.checked, seen: rules.seen };
}
