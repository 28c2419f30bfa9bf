// Like `stackChaos`, with the operations of an undo history. A move links two stacks, so one model covers both.
import type { Client } from '../../../lib/built-in/client.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import type { SequentialModel } from '../../../lib/testing/checks/linearizability.ts';
import {
  type Actor,
  ClusterScenario,
  type ClusterScenarioResult,
} from '../../../lib/testing/cluster/cluster-scenario.ts';
import { faultErrors } from '../../../lib/testing/expected-errors.ts';
import { below, pick, type ScenarioOptions } from '../../../lib/testing/scenario.ts';
import { CordwoodError } from '../../../protocol/errors.ts';

const KINDS = [
  'push',
  'push',
  'pushDropping',
  'pushDropping',
  'pushDropping',
  'pop',
  'move',
  'move',
  'range',
  'range',
  'trim',
  'clear',
] as const;
const [MAX_SIZE, KEEP] = [4, 2];
/** A full stack has more than one slab. */
const VALUE_BYTES = 1100;

interface Input {
  readonly kind: (typeof KINDS)[number];
  readonly stack: number;
  readonly value: string;
}
type Output = string | number;
/** Two stacks, each top first. */
type State = string[][];

function apply(state: State, { kind, stack, value }: Input): Output {
  const values = state[stack]!;
  switch (kind) {
    case 'push':
      return values.length < MAX_SIZE ? values.unshift(value) : 'LIMIT';
    case 'pushDropping':
      values.splice(MAX_SIZE - 1);
      return values.unshift(value);
    case 'move':
      state[1 - stack]!.unshift(...values.slice(0, 1));
      return values.shift() ?? '';
    case 'pop':
      return values.shift() ?? '';
    case 'range':
      return values.join(' ');
    case 'trim':
      return values.splice(KEEP).length;
    case 'clear':
      return values.splice(0).length;
  }
}

const model: SequentialModel<State, Input, Output> = {
  initial: [[], []],
  step(before, input, output) {
    const state = before.map((values) => [...values]);
    const expected = apply(state, input);
    const isOpen = output === undefined || (input.kind === 'range' && output === 'CONFLICT');
    return isOpen || output === expected ? state : null;
  },
  keyOf: (state) => state.join('/'),
  describe: ({ input, output }) => `${input.kind} s${input.stack} ${input.value} → ${output ?? 'unknown'}`,
  describeState: (state) => JSON.stringify(state),
};

async function send(client: Client, { kind, stack, value }: Input): Promise<Output> {
  const handle = client.stack<string>(`s${stack}`);
  switch (kind) {
    case 'push':
    case 'pushDropping':
      return handle.push(value.padEnd(VALUE_BYTES), { maxSize: MAX_SIZE, dropOldest: kind !== 'push' });
    case 'move':
      return (await handle.move(`s${1 - stack}`))?.trim() ?? '';
    case 'pop':
      return (await handle.pop())?.trim() ?? '';
    case 'range':
      return (await handle.range(0, -1, { pageSize: 2 })).map((text) => text.trim()).join(' ');
    case 'trim':
      return handle.trim(KEEP);
    case 'clear':
      return handle.clear();
  }
}

function asAnswer(error: unknown): Output {
  if (!CordwoodError.is(error) || !['NOT_FOUND', 'LIMIT', 'CONFLICT'].includes(error.code)) throw error;
  return error.code === 'NOT_FOUND' ? '' : error.code;
}

export function historyChaos(seed: number, options: ScenarioOptions = {}): Promise<ClusterScenarioResult> {
  let values = 0;
  const act = (actor: Actor<Input, Output>, kind: Input['kind'], stack: number): Promise<unknown> => {
    const input = { kind, stack, value: `v${++values}` };
    return actor.record(input, () => send(actor.client, input).catch(asAnswer), kind === 'range');
  };
  return new ClusterScenario<Input, Output>({
    ...options,
    seed,
    // A new cluster cannot activate a level while a member is unreachable.
    expectedErrors: [...faultErrors, 'UNSUPPORTED'],
    machine: () => new StackMachine(),
    step: (actor) => act(actor, pick(actor.rng, KINDS), below(actor.rng, 2)),
    last: async (actor) => {
      await act(actor, 'pushDropping', 0);
      for (const stack of [0, 1]) await act(actor, 'range', stack);
    },
    model: () => model,
  }).run();
}
