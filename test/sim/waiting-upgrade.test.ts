// @shares-process
import t from '../support/tap.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { Simulation } from '../../lib/testing/cluster/simulation.ts';
import { BEFORE_LEVELS } from './pairs/releases.ts';

t.test('a worker may wait with a command that the upgraded cluster has not activated yet', async (t) => {
  let features: readonly string[] | undefined = BEFORE_LEVELS.features;
  const simulation = new Simulation({ seed: 1, nodes: 1, machine: builtInMachine, features: () => features });
  const queue = simulation.client({ timeoutMs: 20_000 }).queue('q');
  const outcomeOf = async (call: Promise<unknown>): Promise<unknown> => {
    let outcome: unknown;
    void call.catch(String).then((value) => (outcome = value));
    await simulation.until('an answer', () => outcome !== undefined, 30_000);
    return outcome;
  };
  await outcomeOf(queue.push('mail'));
  simulation.nodes[0]!.crash(false);
  features = undefined;
  simulation.nodes[0]!.start();
  t.match(await outcomeOf(queue.takeMany(5, { waitMs: 10_000 })), [{ value: 'mail' }]);
});
