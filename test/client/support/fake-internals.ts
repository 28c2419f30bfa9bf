import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { adminOps } from '../../../lib/node/8-api/admin/admin-ops.ts';
import type { ChannelInternals } from '../../../lib/node/8-api/requests/internals.ts';
import { NodeCloseHooks } from '../../../lib/util/close-hooks.ts';

/** The internals of a node without services, which announces no levels and no machine. */
export function fakeInternals(
  replica: ReplicatedState = new ReplicatedState(new StackMachine()),
): ChannelInternals {
  return {
    levels: {},
    holdings: { name: undefined },
    closeHooks: new NodeCloseHooks(),
    clusterIdentity: undefined,
    restoredFrom: undefined,
    replica,
    adminOps: adminOps as ChannelInternals['adminOps'],
    onLevels: () => () => undefined,
    queryNow: () => false,
    service: () => undefined,
  };
}
