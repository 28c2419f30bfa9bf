import { badArgument, type ErrorCode } from '../../protocol/errors.ts';
import type { NodeId } from '../core/types.ts';
import type { StateMachine } from '../machine/state-machine.ts';
import {
  callback,
  checkOptions,
  flag,
  object,
  required,
  type Rules,
  wholeNumber,
} from '../util/check-options.ts';
import type { NodeOptions } from '../node/0-base/options/node-options.ts';
import { ClusterScenario, type Actor, type ClusterScenarioResult } from './cluster/cluster-scenario.ts';
import type { SequentialModel } from './checks/linearizability.ts';
import { type FaultName, faultNames } from './cluster/nemesis.ts';
import { errorCodes } from './expected-errors.ts';
import { checkInvariant, type Replica } from './replica.ts';
import { failureForException } from './unexpected-exceptions.ts';
import { closingMachines } from './closing-machines.ts';

/** Options of `simulate`. */
export interface SimulateOptions<I = unknown, O = unknown, Machine extends StateMachine = StateMachine> {
  /** Creates the state machine for a process that is starting. */
  readonly machine: (node: NodeId) => Machine;
  /**
   * One step of the workload, consisting of one or a few calls. Every client runs it repeatedly. Take all
   * randomness from `actor.rng`, or the run cannot be reproduced from its seed.
   */
  readonly step: (actor: Actor<I, O>) => Promise<unknown>;
  /**
   * The error codes with which a step or a recorded call may fail; any other error fails the run. `faultErrors`
   * lists the codes that injected faults cause. Default: every code.
   */
  readonly expectedErrors?: readonly ErrorCode[] | undefined;
  /**
   * Returns true for an exception that the machine may throw. `callback` is its origin, such as `commands.cancel` or `tick`. By default,
   * every exception fails the run, except a `CommandError` that refuses a request. An exception that stops a node cannot be allowed.
   *
   * The failure shows the command, its input and the stack trace.
   */
  readonly expectedExceptions?: ((error: unknown, callback: string) => boolean) | undefined;
  /**
   * Called with each replica after each command it has applied. Throw if something is wrong.
   *
   * The replica's `ask` has the types of your queries.
   */
  readonly invariant?: ((replica: Replica<Machine>) => void) | undefined;
  /** Checks the final state. Runs on an additional client after all faults have ended. Any error fails the run. */
  readonly last?: ((actor: Actor<I, O>) => Promise<unknown>) | undefined;
  /** Creates the model for a run: the calls recorded with `actor.record` are checked for linearizability against it. */
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- the state is the model's own business
  readonly model?: (() => SequentialModel<any, I, O>) | undefined;
  /** Number of runs. Default 100. */
  readonly seeds?: number | undefined;
  /** The first seed. Default 1. */
  readonly from?: number | undefined;
  /** Runs this seed only. */
  readonly seed?: number | undefined;
  /** Kinds of faults to choose from, see `faultNames`. Default: all; `[]`: none. */
  readonly faults?: readonly FaultName[] | undefined;
  /** Number of nodes. Default: 1, 3 or 5, chosen by the seed. */
  readonly nodes?: number | undefined;
  /** Number of clients. Default: 1, 3 or 6, chosen by the seed. */
  readonly clients?: number | undefined;
  /** Node options that override the simulator's own defaults. */
  readonly options?: Partial<NodeOptions> | undefined;
  /** @internal False for scenarios of the built-in types, whose recorded seeds depend on exact timing. Default true. */
  readonly hasStrictBuffers?: boolean | undefined;
  /** Called with a line for every event, with times in virtual milliseconds. */
  readonly trace?: ((line: string) => void) | undefined;
}

/** Totals over all runs. `JSON.stringify` writes its maps as objects. */
export interface SimulateResult {
  readonly seeds: number;
  readonly simulatedMs: number;
  /** How often `step` was called. */
  readonly steps: number;
  /** Calls recorded with `actor.record`, and how many of them got no answer. Other calls are not counted. */
  readonly operations: number;
  readonly unknown: number;
  /** How often each kind of fault and each other event occurred. */
  readonly faults: ReadonlyMap<string, number>;
  readonly events: ReadonlyMap<string, number>;
  /** How many steps and recorded calls ended with each error code. */
  readonly errors: ReadonlyMap<ErrorCode, number>;
}

/**
 * Runs your state machine on simulated clusters under every kind of fault the simulator knows. One seed always gives
 * the same run. Besides your own checks, four things are verified: the machine throws no unexpected exception,
 * all replicas agree on every command and its answer, Raft's own properties hold after every step, and once the faults are
 * over the cluster settles with equal states on all nodes.
 *
 * For a machine that implements `StateMachine` directly, the buffers of `apply` and `query` are overwritten after each call,
 * and `restore` receives chunks of a few bytes.
 *
 * @throws ScenarioFailure with the seed in its message; `simulate({ ...options, seed, trace: console.log })` shows the run
 *   TypeError for options that would test less than intended
 *
 * @example
 * const { seeds } = await simulate({
 *   machine: () => counters(),
 *   step: ({ client, rng }) => client.send({ name: 'visits', by: Math.floor(rng.next() * 9) }),
 *   invariant: ({ ask }) => assert(ask('visits') >= 0),
 * });
 */
export async function simulate<I = unknown, O = unknown, Machine extends StateMachine = StateMachine>(
  options: SimulateOptions<I, O, Machine>,
): Promise<SimulateResult> {
  assertOptions(options);
  const first = options.seed ?? options.from ?? 1;
  const count = options.seed === undefined ? (options.seeds ?? 100) : 1;
  const faults = newCounts<string>();
  const events = newCounts<string>();
  const errors = newCounts<ErrorCode>();
  let simulatedMs = 0;
  let steps = 0;
  let operations = 0;
  let unknown = 0;
  for (let seed = first; seed < first + count; seed++) {
    const result = await closingMachines((keep) =>
      runOne({ ...options, machine: (id) => keep(options.machine(id)) }, seed),
    );
    simulatedMs += result.virtualMs;
    steps += result.steps;
    operations += result.operations;
    unknown += result.unknown;
    add(faults, result.faults);
    add(events, result.events);
    add(errors, result.errors);
  }
  return { seeds: count, simulatedMs, steps, operations, unknown, faults, events, errors };
}

const known: ReadonlySet<unknown> = new Set(faultNames);
const rules: Rules<SimulateOptions> = {
  machine: required(callback),
  step: required(callback),
  expectedErrors: errorCodes,
  expectedExceptions: callback,
  invariant: callback,
  last: callback,
  model: callback,
  seeds: wholeNumber(1),
  from: wholeNumber(0),
  seed: wholeNumber(0),
  faults: {
    form: `a list of names out of: ${faultNames.join(', ')}`,
    fits: (faults) => Array.isArray(faults) && faults.every((name) => known.has(name)),
  },
  nodes: wholeNumber(1),
  clients: wholeNumber(1),
  options: object,
  hasStrictBuffers: flag,
  trace: callback,
};

/** Without this check, a run that started nothing, caused no fault or called no invariant would also report success. */
function assertOptions(options: object): void {
  try {
    checkOptions<object>(options, rules);
  } catch (error) {
    throw badArgument(new TypeError((error as Error).message));
  }
}

function runOne<I, O, Machine extends StateMachine>(
  options: SimulateOptions<I, O, Machine>,
  seed: number,
): Promise<ClusterScenarioResult> {
  const {
    machine,
    step,
    invariant,
    last,
    model,
    nodes,
    clients,
    trace,
    expectedErrors,
    faults: kinds,
  } = options;
  const onApplied =
    invariant &&
    ((own: StateMachine, node: NodeId, index: number) =>
      checkInvariant(invariant, { machine: own, node, index }));
  const scenario = {
    seed,
    machine,
    step,
    last,
    model,
    onApplied,
    kinds,
    nodes,
    clients,
    trace,
    expectedErrors,
  };
  return new ClusterScenario<I, O>({
    ...scenario,
    hasStrictBuffers: options.hasStrictBuffers ?? true,
    // Its findings are about the library's speed, and not about a program's machine.
    checksSleep: false,
    judgeException: (exception) => failureForException(exception, options.expectedExceptions),
    options: options.options,
  }).run();
}

/** `JSON.stringify` writes a plain `Map` as `{}`, which in a log reads as a run without faults or errors. */
function newCounts<Name extends string>(): Map<Name, number> {
  const counts = new Map<Name, number>();
  return Object.defineProperty(counts, 'toJSON', { value: () => Object.fromEntries(counts) });
}

function add<Name>(total: Map<Name, number>, counts: ReadonlyMap<Name, number>): void {
  for (const [name, count] of counts) total.set(name, (total.get(name) ?? 0) + count);
}
