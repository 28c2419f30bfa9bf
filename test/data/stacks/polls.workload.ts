import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { checkLinearizable, type Operation } from '../../../lib/testing/checks/linearizability.ts';
import { type StackInput, stackModel, type StackOutput } from '../../../lib/testing/checks/stack-model.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import { type ApiName, apiNames, openApi, type Request } from '../../sim/pairs/apis.ts';
import { type Program, unless } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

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
    const history = new Set<Operation<StackInput, StackOutput>>();
    const record = async (
      program: Program,
      input: StackInput,
      call: () => Promise<unknown>,
    ): Promise<void> => {
      // The program may die during the call.
      const open = {
        client: program.name,
        input,
        output: undefined,
        callMs: program.nowMs,
        returnMs: Infinity,
      };
      history.add(open);
      const result = await program.attempt(call);
      if (result.outcome !== 'unknown') history.delete(open);
      if (result.outcome !== 'applied') return;
      history.add({ ...open, output: (result.value ?? null) as StackOutput, returnMs: program.nowMs });
      if (input.kind === 'pop' && result.value !== undefined) program.progress();
    };
    return {
      async main(program) {
        const api = await openApi(name, program);
        const poll = async (): Promise<void> => {
          for (let i = 0; i < 4 && !program.stopping.aborted; i++)
            await record(program, { kind: 'pop', stack }, () => unless('NOT_FOUND', api.send(pop)));
        };
        const fill = async (): Promise<void> => {
          await sleep(pick(program.rng, [0, 50, 150]));
          const value = program.unique();
          await record(program, { kind: 'push', stack, value }, () => api.send(push(value)));
        };
        await program.repeat(fill, poll, poll);
      },
      async verify(program) {
        const handle = (await program.connect()).stack<string>(stack);
        await record(program, { kind: 'drain', stack }, async () => (await handle.popMany(10_000)).join(' '));
        const verdict = checkLinearizable(stackModel(), [...history]);
        if (!verdict.ok) assert.fail(verdict.explanation);
        await handle.drop();
      },
    };
  },
});

export const workloads: readonly Workload[] = apiNames.map(polling);
