import { replacing } from '../../support/replacing.ts';
import { NamespaceOp } from '../../../lib/data/namespaces/operations.ts';
import type { Program } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';
import { workloads as locks } from '../locks/locks.workload.ts';
import { workloads as maps } from '../maps/maps.workload.ts';
import { workloads as queues } from '../queues/queues.workload.ts';
import { workloads as stacks } from '../stacks/stacks.workload.ts';
import { workloads as transactions } from '../transactions/transactions.workload.ts';

const NAMESPACES = ['shop', 'blog'];

function within(program: Program, namespace: string): Program {
  return replacing(program, { connect: (options) => program.connect({ ...options, namespace }) });
}

/** Runs a workload twice, with equal names. Each copy checks its data, and would find what the other has written. */
function twice(workload: Workload): Workload {
  return {
    ...workload,
    name: `namespaces: two apps, ${workload.name}`,
    create() {
      const apps = NAMESPACES.map((namespace) => ({ namespace, run: workload.create() }));
      return {
        async main(program) {
          await Promise.all(apps.map(({ namespace, run }) => run.main(within(program, namespace))));
        },
        async verify(program) {
          for (const { namespace, run } of apps) await run.verify(within(program, namespace));
          const operator = await program.connect();
          for (const namespace of NAMESPACES) await operator.send([NamespaceOp.drop, namespace]);
        },
      };
    },
  };
}

/** Those that reach the cluster only through `program.connect`. */
const CHOSEN = /keys, client|compare-and-set|holding, client|results, client|cron|a shop/;

export const workloads: readonly Workload[] = [...stacks, ...maps, ...locks, ...queues, ...transactions]
  .filter(({ name }) => CHOSEN.test(name))
  .map(twice);
