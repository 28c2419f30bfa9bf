import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { faultErrors } from '../../../../lib/testing/expected-errors.ts';
import { faultNames } from '../../../../lib/testing/cluster/nemesis.ts';
import { simulate, type SimulateResult } from '../../../../lib/testing/simulate.ts';
import { pause } from '../../../../lib/util/runtime.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';

/** All that take no disk from the only node that has a change. */
const HARMFUL = ['rot', 'lost sector', 'misdirected write', 'wiped directory'];
const FAULTS = faultNames.filter((name) => !HARMFUL.includes(name));

/** Nodes compare their data every three seconds. */
const EXCHANGE_MS = 7_000;

export interface MergedChaosResult extends SimulateResult {
  /** Additions that were answered. */
  readonly answers: number;
}

/**
 * One random run of clients that add to a merged counter, under the faults of networks, processes and power. In the
 * end, what was answered must be counted once, and nothing twice.
 */
export async function mergedChaos(seed: number, trace?: (line: string) => void): Promise<MergedChaosResult> {
  let answers = 0;
  let answered = 0;
  let unknown = 0;
  const result = await simulate({
    seed,
    expectedErrors: faultErrors,
    nodes: 3,
    faults: FAULTS,
    trace,
    machine: () => new StackMachine(),
    step: async ({ client, rng }) => {
      const by = 1 + Math.floor(rng.next() * 9);
      try {
        await client.merged.counter('likes').add(by);
        answered += by;
        answers++;
      } catch (error) {
        if (CordwoodError.is(error) && error.outcome === 'unknown') unknown += by;
        throw error;
      }
    },
    last: async ({ client }) => {
      const counter = client.merged.counter('likes');
      // The nodes have just met. A loss must be reported before the simulator gives up waiting for this client.
      const { runtime } = client.partCalls;
      const untilMs = runtime.now() + EXCHANGE_MS;
      let likes = await counter.get();
      while (likes < answered && runtime.now() < untilMs) {
        await pause(runtime, 50);
        likes = await counter.get();
      }
      if (likes < answered || likes > answered + unknown)
        throw new Error(`${likes} likes, where ${answered} were answered and ${unknown} are unknown`);
    },
  });
  return { ...result, answers };
}
