import type { Client } from '../../../lib/built-in/client.ts';
import { Random } from '../../../lib/core/random.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import {
  ClusterScenario,
  type Actor,
  type ClusterScenarioOptions,
  type ClusterScenarioResult,
} from '../../../lib/testing/cluster/cluster-scenario.ts';
import type { FaultName } from '../../../lib/testing/cluster/nemesis.ts';
import { faultErrors } from '../../../lib/testing/expected-errors.ts';
import { below, pick, type ScenarioOptions } from '../../../lib/testing/scenario.ts';
import { stackModel, type StackInput, type StackOutput } from '../../../lib/testing/checks/stack-model.ts';

/** With more overlapping calls, the check of linearizability would often remain undecided. */
const MAX_CALLS_AT_ONCE = 3;

export type StackChaosResult = ClusterScenarioResult;

export interface StackChaosOptions extends ScenarioOptions {
  /** Faults to choose from. Default: all. */
  readonly kinds?: readonly FaultName[] | undefined;
  readonly nodes?: number | undefined;
  /** How many copies a write needs. Default: a majority, or what the seed draws. */
  readonly copies?: number | undefined;
  /** @internal Whether commands take milliseconds, so that leaders split batches and nodes take snapshots by replay time. */
  readonly hasSlowCommands?: boolean | undefined;
}

/**
 * Runs one random simulation of a whole cluster that serves stacks: real nodes, logs, machines and clients under faults
 * of every kind, then a phase without faults, in which the cluster must recover and every client must get its answers.
 * The answers must be linearizable, and no push may take effect twice. Throws `ScenarioFailure` with the seed in the
 * message.
 */
export async function stackChaos(seed: number, options: StackChaosOptions = {}): Promise<StackChaosResult> {
  const stacks = seed % 3 === 0 ? 1 : 3;
  let values = 0;
  const call = (actor: Actor<StackInput, StackOutput>): Promise<unknown> =>
    act(
      actor,
      choose(actor, stacks, () => `v${++values}`),
    );
  const scenario = new ClusterScenario<StackInput, StackOutput>({
    ...options,
    seed,
    expectedErrors: faultErrors,
    machine: () => new StackMachine(),
    step: call,
    ...(options.hasSlowCommands === true && {
      ...slowCommands(seed),
      // Calls that are made together arrive as one run, which a split may cut.
      step: (actor) =>
        Promise.all(Array.from({ length: 1 + below(actor.rng, MAX_CALLS_AT_ONCE) }, () => call(actor))),
    }),
    last: async (actor) => {
      await act(actor, { kind: 'push', stack: 's0', value: 'last' });
      for (let i = 0; i < stacks; i++) await act(actor, { kind: 'drain', stack: `s${i}` });
    },
    model: stackModel,
  });
  return scenario.run();
}

function slowCommands(seed: number): Pick<ClusterScenarioOptions<unknown, unknown>, 'commandMs' | 'options'> {
  const rng = new Random(seed ^ 0x51ed270b);
  const meanMs = pick(rng, [2, 3, 6]);
  return {
    // Hosts differ in speed, so that followers fall behind a faster leader.
    commandMs: (node) => meanMs * (0.5 + ((seed + node) % 3) / 2) * rng.between(0.5, 1.5),
    options: { snapshotReplayMs: pick(rng, [20, 100]) },
  };
}

function choose({ rng }: Actor<StackInput, StackOutput>, stacks: number, value: () => string): StackInput {
  const kind = rng.next();
  const stack = `s${below(rng, stacks)}`;
  if (kind < 0.5) return { kind: 'push', stack, value: value() };
  return { kind: kind < 0.75 ? 'pop' : kind < 0.9 ? 'top' : 'size', stack };
}

function act(actor: Actor<StackInput, StackOutput>, input: StackInput): Promise<StackOutput | undefined> {
  const level = actor.leases && actor.rng.next() < 0.7 ? 'lease' : 'linearizable';
  const reads = input.kind === 'top' || input.kind === 'size';
  return actor.record(input, () => execute(actor.client, input, level), reads);
}

async function execute(
  client: Client,
  input: StackInput,
  level: 'lease' | 'linearizable',
): Promise<StackOutput> {
  const { stack } = input;
  try {
    switch (input.kind) {
      case 'push':
        return await client.stack(stack).push(input.value);
      case 'pop':
        return ((await client.stack(stack).pop()) as string | undefined) ?? null;
      case 'drain':
        return (await client.stack(stack).popMany(10_000)).join(' ');
      case 'top':
        return ((await client.stack(stack).top({ level })) as string | undefined) ?? null;
      case 'size':
        return await client.stack(stack).size({ level });
    }
  } catch (error) {
    // For the model, a stack without any push is an empty one.
    if (!CordwoodError.is(error) || error.code !== 'NOT_FOUND') throw error;
    return input.kind === 'size' ? 0 : input.kind === 'drain' ? '' : null;
  }
}
