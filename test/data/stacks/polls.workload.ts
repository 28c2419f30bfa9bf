import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { pick } from '../../../lib/testing/scenario.ts';
import { type ApiName, apiNames, openApi, type Request } from '../../sim/pairs/apis.ts';
import { type Program, unless } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';
import { checkLinearizable } from '../../support/cluster/check-linearizable.ts';
import { EMPTY, type Op } from '../../support/cluster/history.ts';

const stack = 'polled';

const push = (value: string): Request<number> => ({
  client: (client) => client.stack(stack).push(value),
  http: ['POST', `/v1/stacks/${stack}/push`, { value }],
  resp: ['push', stack, value],
  read: (fields) => Number(fields['size'] ?? fields['value']),
});

const pop: Request<string> = {
  client: (client) => client.stack<string>(stack).pop(),
  http: ['POST', `/v1/stacks/${stack}/pop`],
  resp: ['pop', stack],
  read: ({ value }) => value as string,
};

/** Overlapping pops, most of which find nothing and so need no log entry. The whole history must be linearizable. */
const polling = (name: ApiName): Workload => ({
  name: `stacks: polls, ${name}`,
  canEmbed: name === 'client',
  create() {
    const history = new Set<Op>();
    /** Records a push of `value`, or a pop if that is null. Resolves to whether it has found the stack empty. */
    const record = async (
      program: Program,
      value: string | null,
      call: () => Promise<Op['result'] | undefined>,
    ): Promise<boolean> => {
      const made = { client: program.name, stack, value, callMs: program.nowMs, error: '' };
      const kind = value === null ? 'pop' : 'push';
      // The program may die during the call.
      const open: Op = { ...made, kind, endMs: Infinity, outcome: 'unknown', result: null };
      history.add(open);
      const answer = await program.attempt(call);
      if (answer.outcome !== 'unknown') history.delete(open);
      if (answer.outcome !== 'applied') return false;
      const result = answer.value ?? EMPTY;
      history.add({ ...open, endMs: program.nowMs, outcome: 'ok', result });
      if (kind === 'pop' && result !== EMPTY) program.progress();
      return result === EMPTY;
    };
    return {
      async main(program) {
        const api = await openApi(name, program);
        const poll = async (): Promise<void> => {
          for (let i = 0; i < 4 && !program.stopping.aborted; i++)
            await record(program, null, () => unless('NOT_FOUND', api.send(pop)));
        };
        const fill = async (): Promise<void> => {
          await sleep(pick(program.rng, [0, 50, 150]));
          const value = program.unique();
          await record(program, value, () => api.send(push(value)));
        };
        await program.repeat(fill, poll, poll);
      },
      async verify(program) {
        const handle = (await program.connect()).stack<string>(stack);
        while (!(await record(program, null, () => handle.pop())));
        const { linearizable, undecided, stuckAt } = checkLinearizable([...history]);
        assert(linearizable, `${undecided ? 'undecided' : 'not linearizable'} at ${JSON.stringify(stuckAt)}`);
        await handle.drop();
      },
    };
  },
});

export const workloads: readonly Workload[] = apiNames.map(polling);
