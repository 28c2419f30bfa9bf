import assert from 'node:assert/strict';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { AnswerFiles } from '../../../lib/log/directory/answer-files.ts';
import type { CordwoodError } from '../../../protocol/errors.ts';
import { REASON_LEVEL } from '../../../lib/machine/engine-levels.ts';
import { collection, CommandError, defineMachine, type StateMachine } from '../../../lib/machine/index.ts';
import { settle } from '../../../lib/node/3-apply-writes/answers/settle.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import type { Deployment } from '../../sim/pairs/deployment.ts';
import type { ClusterEvent } from '../../sim/pairs/pair-run.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

/** At first, an order without a coupon is refused. `accepts` says, for the version in force, whether that is corrected. `note` returns what is stored with an order. */
const shop =
  (version: number, accepts: (inForce: number) => boolean, note = (): number => 0) =>
  (): StateMachine => {
    const orders = defineMachine({
      name: 'shop',
      version,
      oldestVersion: 1,
      collections: { orders: collection<[hasCoupon: boolean, note: number]>() },
      commands: {
        order({ orders }, [id, hasCoupon]: [string, boolean], meta) {
          if (!hasCoupon && !accepts(meta.version))
            throw new CommandError('No coupon.', { reason: 'no-coupon' });
          orders.set(id, [hasCoupon, note()]);
        },
        clear({ orders }) {
          for (const id of [...orders.keys()]) orders.delete(id);
        },
      },
      queries: { ids: ({ orders }) => [...orders.keys()] },
    });
    return builtInMachine({ parts: [orders] });
  };

/** Long enough for a node that stops to be restarted and repaired. */
const STEP_MS = 4000;

/** Installs `code` on one node after the other. A node that stops with an error is restarted as it is. */
function rollOut(
  name: string,
  code: () => StateMachine,
  order: 'leader first' | 'leader last',
): ClusterEvent {
  return {
    name: `roll-out ${name}, ${order}`,
    losesNodes: true,
    errors: ['TIMEOUT', 'NO_LEADER'],
    async happen(deployment: Deployment) {
      const leader = await deployment.ready();
      const others = deployment.nodes.filter((node) => node !== leader);
      for (const node of order === 'leader first' ? [leader, ...others] : [...others, leader]) {
        if (node.raft?.failure === null) await deployment.stop(node);
        deployment.codes.set(node.id, code);
        deployment.start(node);
        if (node === leader && order === 'leader first') {
          const successor = await deployment.ready();
          // The new code answers while the others still have the old one.
          if (successor !== node)
            await deployment.inNode(successor, (raft) => raft.transferLeadershipTo(node.id)).catch(String);
        }
        await deployment.sleep(STEP_MS);
      }
    },
  };
}

/** All nodes get code that stores random numbers, so no two agree. An operator keeps the leader's state, with the old code. */
const divergedAndSettled: ClusterEvent = {
  name: 'replicas diverge, and are settled',
  losesNodes: true,
  errors: ['BUSY', 'TIMEOUT', 'NO_LEADER', 'CONNECTION_LOST', 'OUTCOME_UNKNOWN'],
  async happen(deployment, run) {
    const { nodes } = deployment;
    /** Stops the leader last, so that no other node answers in its place. Resolves to it. */
    const stopAll = async (): Promise<SimNode> => {
      const leader = await deployment.ready();
      for (const node of [...nodes.filter((one) => one !== leader), leader]) await deployment.stop(node);
      return leader;
    };
    const startAll = async (code: () => StateMachine): Promise<void> => {
      for (const node of nodes) {
        deployment.codes.set(node.id, code);
        deployment.start(node);
      }
      await deployment.sleep(STEP_MS);
    };
    await stopAll();
    await startAll(
      shop(
        1,
        () => false,
        () => Math.random(),
      ),
    );
    await run.hold(2 * STEP_MS);
    await deployment.administer(async (client) => {
      const refusal = { code: 'BUSY', message: /disagree/, outcome: 'not_applied' };
      await assert.rejects(client.send(['order', ['refused', true]]), refusal);
      await client.counter('other').add();
      await client.counter('other').delete();
    });
    const kept = await stopAll();
    const settleAll = async (acceptOtherReplay: boolean): Promise<void> => {
      const stopped = nodes.map(({ id, storage }) => ({
        id,
        answers: new AnswerFiles(storage.answers, '/answers', id),
      }));
      settle(stopped, { keep: kept.id, acceptOtherReplay });
      await startAll(shop(1, () => false));
    };
    await settleAll(false);
    // A node that has stopped in doubt has taken no last snapshot. It refuses its replay, and names this flag.
    if (kept.raft === null) {
      for (const node of nodes)
        if (node.raft?.failure === null) await deployment.stop(node);
        else deployment.kill(node);
      await settleAll(true);
    }
  },
};

const CODES = {
  'with a version': shop(2, (inForce) => inForce >= 2),
  'without a version': shop(1, () => true),
  'that ignores meta.version': shop(2, () => true),
};

/** An order that was accepted stays, and one that was refused never appears, however the correction is rolled out. */
const orders: Workload = {
  name: 'a machine with versions',
  machine: shop(1, () => false),
  ownEvents: [
    ...Object.entries(CODES).flatMap(([name, code]) => [
      rollOut(name, code, 'leader first'),
      rollOut(name, code, 'leader last'),
    ]),
    divergedAndSettled,
  ],
  excludes: {
    'quota full': "namespaces do not have a program's own machine",
  },
  create() {
    const outcomes = new Map<string, string>();
    return {
      async main(program) {
        const client = await program.connect();
        await program.repeat(async () => {
          const id = program.unique();
          const hasCoupon = program.rng.next() < 0.95;
          const hasReasons = client.partCalls.level('engine') >= REASON_LEVEL;
          const checkReason = (error: unknown): never => {
            const { message, reason } = error as CordwoodError;
            if (hasReasons && message.startsWith('No coupon')) assert.equal(reason, 'no-coupon');
            throw error;
          };
          const { outcome } = await program.attempt(
            () => client.send(['order', [id, hasCoupon]]).catch(checkReason),
            'BAD_COMMAND',
          );
          outcomes.set(id, outcome);
          if (outcome === 'applied') program.progress();
        });
      },
      async verify(program) {
        const client = await program.connect();
        const stored = new Set(await client.ask<string[]>(['ids']));
        for (const [id, outcome] of outcomes)
          if (outcome !== 'unknown')
            assert.equal(stored.has(id), outcome === 'applied', `order ${id} was ${outcome}`);
        await client.send(['clear']);
      },
    };
  },
};

export const workloads: readonly Workload[] = [orders];
