// The check of linearizability treats pipelined calls as concurrent, so the order of each client has a run of its own.
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import {
  type Actor,
  ClusterScenario,
  type ClusterScenarioResult,
} from '../../../lib/testing/cluster/cluster-scenario.ts';
import { faultErrors } from '../../../lib/testing/expected-errors.ts';
import { below, pick, type ScenarioOptions } from '../../../lib/testing/scenario.ts';
import type { CordwoodError } from '../../../protocol/errors.ts';
import { numbersIn, WriteLedger } from './write-ledger.ts';

/** Clients pipeline pushes under all kinds of faults. Most stay on followers, and some calls give up early. */
export function orderChaos(seed: number, options: ScenarioOptions = {}): Promise<ClusterScenarioResult> {
  const ledgers = new Map<string, WriteLedger>();
  const push = ({ client, name, rng }: Actor<never, never>): Promise<unknown> => {
    if (!ledgers.has(name)) ledgers.set(name, new WriteLedger());
    return ledgers.get(name)!.write(async (n) => {
      const how = pick(rng, [undefined, undefined, { timeoutMs: 60 }, { idempotencyKey: `${name} ${n}` }]);
      try {
        await client.stack(name).push(n, how);
        scenario.simulation.count('ordered writes');
        return 'applied';
      } catch (error) {
        scenario.judgeError(error);
        return (error as CordwoodError).outcome;
      }
    });
  };
  const scenario: ClusterScenario<never, never> = new ClusterScenario({
    ...options,
    seed,
    nodes: seed % 5 === 0 ? 5 : 3,
    clients: 3,
    preferLeader: seed % 4 === 0,
    expectedErrors: faultErrors,
    machine: () => new StackMachine(),
    async step(actor) {
      const calls = [];
      for (let left = 1 + below(actor.rng, 30); left > 0; left--) {
        calls.push(push(actor));
        if (actor.rng.next() < 0.5)
          await new Promise<void>((resolve) =>
            scenario.simulation.events.after(actor.rng.between(0, 40), resolve),
          );
      }
      await Promise.all(calls);
    },
    async last({ client }) {
      await Promise.all(
        Array.from(ledgers, async ([name, ledger]) => {
          const [, popped] = await Promise.all([
            client.stack(name).create(),
            client.stack(name).popMany(10_000),
          ]);
          ledger.checkOrder(`client ${name}`, numbersIn(popped));
          ledger.checkEffects(`client ${name}`, numbersIn(popped));
        }),
      );
    },
  });
  return scenario.run();
}
