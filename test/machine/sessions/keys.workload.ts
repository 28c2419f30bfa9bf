import assert from 'node:assert/strict';
import { KEY_RETENTION_LEVEL } from '../../../lib/machine/engine-levels.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

/** Leaves a minute for the retry itself. */
const MAX_AGE_MS = 240_000;
const DROPPED = 'dropped';

interface Sent {
  readonly send: () => Promise<unknown>;
  readonly answer: unknown;
  readonly sentMs: number;
}

function orDropped(error: unknown): string {
  if (!CordwoodError.is(error) || error.code !== 'RESPONSE_DROPPED') throw error;
  assert.equal(error.outcome, 'unknown');
  return DROPPED;
}

/** Retries come after so many other keys and large responses that only their age protects them. */
const lateRetries: Workload = {
  name: 'idempotency keys: late retries',
  canEmbed: true,
  sessionLimits: { maxKeys: 8, maxKeyBytes: 50_000 },
  create: () => ({
    async main(program) {
      const client = await program.connect();
      const stack = client.stack<string>(program.unique());
      const history: Sent[] = [];
      const once = async (
        call: (options: { idempotencyKey: string }) => Promise<unknown>,
      ): Promise<unknown> => {
        const [idempotencyKey, sentMs] = [program.unique(), program.nowMs];
        const send = () => call({ idempotencyKey }).catch(orDropped);
        const answer = await program.retry(send);
        history.push({ send, answer, sentMs });
        return answer;
      };
      const retry = async ({ send, answer, sentMs }: Sent): Promise<void> => {
        if (program.nowMs - sentMs > MAX_AGE_MS) return;
        const again = await program.attempt(send);
        if (again.outcome !== 'applied' || (again.value === DROPPED && String(answer).length > 64)) return;
        assert.equal(again.value, answer);
      };
      await program.repeat(async () => {
        if (client.partCalls.level('engine') < KEY_RETENTION_LEVEL) {
          // These keys cross the activation in their earlier format, and must not cause it.
          await program.attempt(() => stack.create({ idempotencyKey: program.unique() }));
        } else {
          const value = program.unique().padEnd(pick(program.rng, [0, 300, 20_000]));
          assert.equal(await once((key) => stack.push(value, key)), 1);
          await retry(pick(program.rng, history));
          const popped = await once((key) => stack.pop(key));
          assert.ok(popped === value || (popped === DROPPED && value.length > 64));
        }
        program.progress();
      });
    },
    async verify(program) {
      const client = await program.connect();
      for await (const { name } of client.stacks()) await client.stack(name).drop();
    },
  }),
};

export const workloads: readonly Workload[] = [lateRetries];
