// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/built-in/client.ts';
import { defineMachine } from '../../../../lib/machine/defined/define-machine.ts';
import type { StateMachine } from '../../../../lib/machine/state-machine.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';

const MIB = 1 << 20;

/** Answers with as many bytes as it is told. */
const echo = (): StateMachine =>
  defineMachine<{ ran: number }, number, unknown, Uint8Array>({
    name: 'echo',
    version: 1,
    initial: () => ({ ran: 0 }),
    apply(state, bytes) {
      state.ran++;
      return new Uint8Array(bytes);
    },
    query: (state) => state.ran,
  });

t.test('a command whose answer is too large runs once, and its client gets an error at once', async (t) => {
  // A busy machine must not decide whether there is an election.
  const cluster = await NodeCluster.start(t, 3, {
    ...FAST_ELECTIONS,
    electionTimeoutMs: 5000,
    machineOf: echo,
  });
  const leader = await cluster.settled();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  // An election after the largest answer may take longer than a call has by default.
  await using near = Client.local(leader, { timeoutMs: 60_000 });
  await using far = Client.local(follower, { timeoutMs: 60_000 });
  const told = { code: 'TOO_LARGE', outcome: 'unknown', message: /it ran/ };
  await t.rejects(far.send(17 * MIB), { ...told, message: /the request ran/ });
  // After this one the leader may think itself unwell and hand over.
  await t.rejects(near.send(65 * MIB), told);
  t.equal(await near.ask(0), 2);
});
