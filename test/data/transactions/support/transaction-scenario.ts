/*
 * Strict serializability is linearizability of whole transactions. Each transaction is a small program, which runs once
 * against the cluster and, in every order that the checker tries, against a plain object. Both must read the same.
 * So must each attempt, also one that is discarded (opacity): it is recorded as a transaction that changes nothing.
 */
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import type { Transaction } from '../../../../lib/built-in/transaction.ts';
import { faultErrors } from '../../../../lib/testing/expected-errors.ts';
import type { SequentialModel } from '../../../../lib/testing/checks/linearizability.ts';
import type { Actor } from '../../../../lib/testing/cluster/cluster-scenario.ts';
import { simulate, type SimulateResult } from '../../../../lib/testing/simulate.ts';

type Call =
  | readonly ['get' | 'delete' | 'list', key: string]
  | readonly ['put', key: string, value: number]
  | readonly ['add' | 'push' | 'enqueue', value: number]
  | readonly ['count' | 'pop' | 'depth' | 'jobs' | 'throw'];
type Program = (id: number) => Generator<Call, void, never>;

const PROGRAMS: Readonly<Record<string, Program>> = {
  /** One of two doctors must stay on call. With write skew, both leave. */
  *skew(id) {
    const [own, other] = id % 2 === 0 ? ['ann', 'bob'] : ['bob', 'ann'];
    const [isAway, isOtherAway] = [yield ['get', own], yield ['get', other]] as unknown[];
    if (isAway !== undefined) yield ['delete', own];
    else if (isOtherAway === undefined) yield ['put', own, id];
  },
  /** A room has one booking. With a phantom, it gets two. */
  *book(id) {
    const keys: string[] = yield ['list', 'room/'];
    yield keys.length === 0 ? ['put', `room/${id}`, id] : ['delete', keys[0]!];
    yield ['list', 'room/'];
  },
  *stock(id) {
    yield ['push', id];
    yield ['add', 1];
  },
  *sell(id) {
    const item = (yield ['pop']) as number | undefined;
    if (item === undefined) yield ['throw'];
    yield ['add', -1];
    const jobs: number = yield ['jobs'];
    if (jobs < 20) yield ['enqueue', id];
  },
  *audit() {
    yield ['count'];
    yield ['get', 'ann'];
    yield ['depth'];
    yield ['get', 'bob'];
    yield ['jobs'];
  },
};

interface Input {
  readonly program: string;
  readonly id: number;
  readonly isAttempt?: true;
}

interface State {
  map: Record<string, number>;
  counter: number;
  stack: number[];
  jobs: number;
}

function callModel(state: State, call: Call): unknown {
  switch (call[0]) {
    case 'get':
      return state.map[call[1]];
    case 'put':
      return void (state.map[call[1]] = call[2]);
    case 'delete':
      return void Reflect.deleteProperty(state.map, call[1]);
    case 'list':
      return Object.keys(state.map)
        .filter((key) => key.startsWith(call[1]))
        .sort();
    case 'add':
      return void (state.counter += call[1]);
    case 'count':
      return state.counter;
    case 'push':
      return void state.stack.push(call[1]);
    case 'pop':
      return state.stack.pop();
    case 'depth':
      return state.stack.length;
    case 'enqueue':
      state.jobs++;
      return undefined;
    default:
      return state.jobs;
  }
}

async function callCluster(tx: Transaction, call: Call): Promise<unknown> {
  const map = tx.map('m');
  switch (call[0]) {
    case 'get':
      return map.get(call[1]);
    case 'put':
      return map.put(call[1], call[2]);
    case 'delete':
      return map.delete(call[1]);
    case 'list': {
      const keys = [];
      for await (const { key } of map.list(call[1])) keys.push(key);
      return keys;
    }
    case 'add':
      return tx.counter('c').add(call[1]);
    case 'count':
      return tx.counter('c').get();
    case 'push':
      return tx.stack('s').push(call[1]);
    case 'pop':
      return tx.stack('s').pop();
    case 'depth':
      return tx.stack('s').size();
    case 'enqueue':
      return tx.queue('q').push(call[1]);
    default:
      return tx.queue('q').size();
  }
}

/** What a program throws is an answer, too, and must come from a state that really was. */
class SoldOut extends Error {}

const model = (): SequentialModel<State, Input, string> => ({
  initial: { map: {}, counter: 0, stack: [], jobs: 0 },
  keyOf: ({ map, ...others }) => JSON.stringify([Object.entries(map).sort(), others]),
  step(before, { program, id, isAttempt }, output) {
    let state = { ...before, map: { ...before.map }, stack: [...before.stack] };
    const reads: unknown[] = [];
    const run = PROGRAMS[program]!(id);
    for (let next = run.next(); next.done !== true; next = run.next(reads.at(-1) as never)) {
      if (next.value[0] === 'throw') {
        state = before;
        break;
      }
      reads.push(callModel(state, next.value));
    }
    // An attempt may have been cut short, so it has no closing bracket.
    if (isAttempt === true) return JSON.stringify(reads).startsWith(output!) ? before : null;
    return output === undefined || output === JSON.stringify(reads) ? state : null;
  },
  describe: ({ input, output }) =>
    `${input.isAttempt === true ? 'attempt at ' : ''}${input.program} ${input.id} → ${output ?? 'unknown'}`,
});

/** Runs transactions on a simulated cluster, under every fault that the simulator knows. */
export async function transactionScenario(
  seed: number,
  trace?: (line: string) => void,
): Promise<SimulateResult & { readonly retries: number }> {
  let ids = 0;
  let retries = 0;
  const torn: string[] = [];
  const run = ({ client, rng, record }: Actor<Input, string>, program: string): Promise<unknown> => {
    const id = ++ids;
    let attempts = 0;
    const work = async (tx: Transaction): Promise<string> => {
      if (attempts++ > 0) retries++;
      const reads: unknown[] = [];
      const runProgram = async (): Promise<string> => {
        const steps = PROGRAMS[program]!(id);
        for (let next = steps.next(); next.done !== true; next = steps.next(reads.at(-1) as never)) {
          if (next.value[0] === 'throw') throw new SoldOut(JSON.stringify(reads));
          reads.push(await callCluster(tx, next.value));
        }
        return JSON.stringify(reads);
      };
      let running!: Promise<string>;
      const seen = async (): Promise<string> => {
        await (running = runProgram()).catch(String);
        const [count, ann, depth, bob] = reads;
        if (
          program === 'audit' &&
          reads.length > 3 &&
          (count !== depth || (ann !== undefined && bob !== undefined))
        )
          torn.push(JSON.stringify(reads));
        // A leader that was deposed may show an attempt the past, which is one moment, too, but is not linearizable.
        const { reader } = tx.attempt;
        if (id % 2 === 0) await reader.confirm();
        return reader.isProvisional || reader.isMixed || reader.lost !== null
          ? ''
          : JSON.stringify(reads).slice(0, -1);
      };
      await record({ program, id, isAttempt: true }, seen, true);
      return running;
    };
    const idempotencyKey = rng.next() < 0.3 ? `order-${id}` : undefined;
    const call = (): Promise<string> =>
      client.transaction(work, { idempotencyKey, timeoutMs: 3000 }).catch((error: unknown) => {
        if (error instanceof SoldOut) return error.message;
        throw error;
      });
    return record({ program, id }, call, program === 'audit');
  };
  const names = Object.keys(PROGRAMS);
  const result = await simulate<Input, string>({
    machine: builtInMachine,
    seed,
    expectedErrors: faultErrors,
    step: (actor) => run(actor, names[Math.floor(actor.rng.next() * names.length)]!),
    last: (actor) => run(actor, 'audit'),
    model,
    trace,
  });
  if (torn.length > 0) throw new Error(`an attempt has seen a state that never was: ${torn[0]}`);
  return { ...result, retries };
}
