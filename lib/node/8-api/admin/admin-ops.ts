import { isDeepStrictEqual } from 'node:util';
import {
  FRAME_HEADER_BYTES,
  MAX_ADDRESS_LENGTH,
  MAX_ADMIN_WAIT_MS,
  MAX_MEMBERS,
} from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { type DecodedMap, decodeFields } from '../../../../protocol/msgpack/msgpack.ts';
import type { Config, Member, NodeId } from '../../../core/types.ts';
import type { JoiningNodes } from '../../0-base/peers/joining-nodes.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { LogInspector } from '../inspection/log-inspector.ts';
import type { Activation } from '../../4-serve-requests/members/activation.ts';
import { mustLead, unknownAfter } from '../../4-serve-requests/members/config-change.ts';
import type { Leadership } from '../../5-leadership/leadership.ts';
import type { ChangeOptions } from '../../4-serve-requests/members/membership-change.ts';
import { checkpointOf, type MembershipCheckpoint, mustNotUndo } from './membership-checkpoint.ts';
import {
  badValue,
  type MembershipTarget,
  remainingLearners,
} from '../../4-serve-requests/members/membership-plan.ts';
import type { Membership } from '../../4-serve-requests/members/membership.ts';
import type { DataRepair } from '../../7-repair/data/data-repair.ts';
import type { ReadRouter } from '../../4-serve-requests/read-router.ts';
import { endOfWait, stopWaiting, type WaitOpsDeps, waitToTake } from './wait-ops.ts';
import type { AdminCall, AdminOp } from '../../4-serve-requests/services/node-service.ts';
import type { Services } from '../../4-serve-requests/services/services.ts';
import type { NodeView } from '../status/node-view.ts';
import type { ClusterVacuum } from '../vacuum/cluster-vacuum.ts';
import type { NodeVacuum } from '../vacuum/node-vacuum.ts';

/** The components that execute admin requests. */
export interface AdminDeps
  extends
    WaitOpsDeps,
    Pick<CommonDeps, 'core' | 'registry' | 'runtime' | 'transport' | 'replies' | 'quiescence'> {
  readonly dataRepair: Pick<DataRepair, 'discardLost'>;
  readonly readRouter: Pick<ReadRouter, 'barrier'>;
  readonly membership: Membership;
  readonly joiningNodes: JoiningNodes;
  readonly leadership: Leadership;
  readonly services: Pick<Services, 'adminOps'>;
  readonly activation: Activation;
  readonly view: NodeView;
  readonly logInspector: Pick<LogInspector, 'report'>;
  readonly vacuum: Pick<ClusterVacuum, 'run'>;
  readonly nodeVacuum: Pick<NodeVacuum, 'ask'>;
}

/** An operation that every node has. Unlike those of services, it is declared before there is a node. */
interface EngineOp extends Omit<AdminOp, 'run' | 'checkpoint'> {
  checkpoint?(node: AdminDeps): unknown;
  run(request: DecodedMap, node: AdminDeps, call: AdminCall): object | Promise<object>;
}

const OF_CHANGES = ['dryRun', 'force', 'expectedConfigIndex', 'timeoutMs'];

const OPS: Readonly<Record<string, EngineOp>> = {
  members: { right: 'read', fields: [], isLocal: true, run: (_, { view }) => view.members() },
  explain: { right: 'read', fields: [], isLocal: true, run: (_, { view }) => view.explain() },
  log: {
    right: 'admin',
    showsData: true,
    fields: ['node', 'from', 'limit'],
    isLocal: true,
    run: (request, { logInspector }) =>
      logInspector.report({
        node: optional(request, 'node'),
        from: optional(request, 'from'),
        limit: optional(request, 'limit'),
      }),
  },
  waitToTake: {
    right: 'write',
    fields: ['command', 'waitMs', 'waitedMs', 'ticket', 'key', 'count'],
    isRoutine: true,
    cancellation: endOfWait,
    run: waitToTake,
  },
  stopWaiting: { right: 'write', fields: ['ticket'], isRoutine: true, run: stopWaiting },
  transfer: {
    right: 'admin',
    fields: ['target', 'timeoutMs'],
    checkpoint: ({ core }) => core.term,
    async run(request, { core, leadership }, { checkpoint = core.term }) {
      const target = optional(request, 'target') ?? 0;
      const timeoutMs = timeoutOf(request);
      if (checkpoint === core.term) return { leader: await leadership.transfer(target, timeoutMs) };
      // Leadership has moved since the first attempt, and must not move again.
      mustLead(core);
      if (target === 0 || target === core.leader) return { leader: core.leader };
      const message = `node ${core.leader} has been elected since this request was first made: to transfer leadership again, use a new idempotency key`;
      throw new CordwoodError('CONFIG_MISMATCH', message, { outcome: 'unknown' });
    },
  },
  activate: {
    right: 'admin',
    fields: ['dryRun', 'timeoutMs'],
    run: (request, { activation }) =>
      activation.activateAll({ dryRun: request.flag('dryRun'), timeoutMs: timeoutOf(request) }),
  },
  discard: {
    right: 'admin',
    fields: ['dryRun', 'timeoutMs'],
    run: (request, { dataRepair }) => dataRepair.discardLost(request.flag('dryRun'), timeoutOf(request)),
  },
  vacuum: {
    right: 'admin',
    fields: ['index', 'timeoutMs'],
    run: (request, { vacuum }) =>
      vacuum.run({ index: optional(request, 'index'), timeoutMs: timeoutOf(request) }),
  },
  vacuumNode: {
    right: 'admin',
    fields: ['index', 'isNew'],
    run: (request, { nodeVacuum }) => nodeVacuum.ask(request.integer('index'), request.flag('isNew')),
  },
  set: change(['voters', 'learners', 'members', 'copies', 'zones'], (request, config) => ({
    ...rolesOf(request, config),
    members: membersOf(request.get('members') ?? [], config),
    ...(request.has('copies') ? { copies: request.get('copies') as number } : {}),
    ...(request.has('zones') ? { zones: request.get('zones') as number } : {}),
  })),
  add: change(['id', 'address', 'learner', 'zone'], (request, { voters, learners }) => {
    const id = request.integer('id');
    const zone = request.has('zone') ? { zone: request.string('zone') } : {};
    const members = [{ id, peerAddress: request.string('address', MAX_ADDRESS_LENGTH), ...zone }];
    if (request.flag('learner'))
      return { voters, learners: voters.includes(id) ? learners : withId(learners, id), members };
    return { voters: withId(voters, id), learners: without(learners, id), members };
  }),
  promote: change(['id'], (request, { voters, learners }) => {
    const id = request.integer('id');
    if (!learners.includes(id) && !voters.includes(id)) throw badValue(`node ${id} is not a learner`);
    return { voters: withId(voters, id), learners: without(learners, id) };
  }),
  replace: {
    right: 'admin',
    fields: [...OF_CHANGES, 'id', 'by', 'address'],
    run(request, { membership, joiningNodes }) {
      const address = request.has('address') ? request.string('address', MAX_ADDRESS_LENGTH) : undefined;
      const replacement = { id: request.integer('id'), by: optional(request, 'by'), address };
      return membership.replace(replacement, joiningNodes, changeOptionsOf(request));
    },
  },
  remove: change(['id'], (request, { voters, learners }) => {
    const id = request.integer('id');
    return { voters: without(voters, id), learners: without(learners, id) };
  }),
};

/** The operations of `admin` frames that every node has, by the `op` in their body. */
export const adminOps: ReadonlyMap<string, Omit<AdminOp, 'run' | 'checkpoint'>> = new Map(
  Object.entries(OPS),
);

/** Returns all operations of one node, including those of its services. */
export function adminOpsOf(node: AdminDeps): Map<string, AdminOp> {
  const ops = new Map(node.services.adminOps);
  for (const [name, op] of Object.entries(OPS))
    ops.set(name, {
      ...op,
      checkpoint: () => op.checkpoint?.(node),
      run: (request, call) => op.run(request, node, call),
    });
  return ops;
}

/** Returns the `op` of the admin frame `bytes[start, end)`; empty if it has none. */
export function adminOpOf(bytes: Uint8Array, start: number, end: number): string {
  try {
    return decodeFields(bytes, start + FRAME_HEADER_BYTES, end, 'admin').string('op', 32);
  } catch {
    return '';
  }
}

/** Declares a change of the members. `targetOf` returns the new ones, given the configuration in force. */
function change(
  fields: readonly string[],
  targetOf: (request: DecodedMap, config: Config) => MembershipTarget,
): EngineOp {
  return {
    right: 'admin',
    fields: [...OF_CHANGES, ...fields],
    checkpoint: ({ core }) => checkpointOf(core.config),
    run(request, { core, membership }, call) {
      const checkpoint = call.checkpoint as MembershipCheckpoint | undefined;
      const checked = (config: Config): MembershipTarget => {
        const target = targetOf(request, config);
        if (checkpoint !== undefined) mustNotUndo(checkpoint, config, target);
        return target;
      };
      return membership.change(checked, changeOptionsOf(request)).catch((error: unknown) => {
        if (checkpoint === undefined || !CordwoodError.is(error) || error.code === 'NOT_LEADER') throw error;
        if (error.outcome === 'unknown' || isDeepStrictEqual(checkpoint, checkpointOf(core.config)))
          throw error;
        throw unknownAfter(
          error,
          'an earlier attempt with this idempotency key may have changed the membership',
        );
      });
    },
  };
}

function changeOptionsOf(request: DecodedMap): ChangeOptions {
  return {
    dryRun: request.flag('dryRun'),
    force: request.flag('force'),
    expectedConfigIndex: optional(request, 'expectedConfigIndex'),
    timeoutMs: timeoutOf(request),
  };
}

function timeoutOf(request: DecodedMap): number | undefined {
  return optional(request, 'timeoutMs', MAX_ADMIN_WAIT_MS);
}

function optional(request: DecodedMap, name: string, max?: number): number | undefined {
  return request.has(name) ? request.integer(name, max) : undefined;
}

/** Without `voters`, the members stay the same, and only their settings change. */
function rolesOf(request: DecodedMap, config: Config): Pick<Config, 'voters' | 'learners'> {
  const learners = idsOf(request.get('learners') ?? [], 'learners');
  if (request.has('voters')) {
    const voters = idsOf(request.get('voters'), 'voters');
    return { voters, learners: request.has('learners') ? learners : remainingLearners(config, voters) };
  }
  // Some languages send an empty list for a field that was not set, so only a learner that would be missing counts.
  if (learners.some((id) => !config.learners.includes(id)))
    throw badValue('to add learners, the request must also list the voters');
  return { voters: config.voters, learners: config.learners };
}

function idsOf(value: unknown, what: string): NodeId[] {
  if (!Array.isArray(value) || value.length > MAX_MEMBERS || !value.every((id) => Number.isSafeInteger(id)))
    throw badValue(`${what} must be a list of node IDs`);
  return value as NodeId[];
}

function membersOf(value: unknown, config: Config): Member[] {
  if (!Array.isArray(value) || value.length > MAX_MEMBERS) throw badValue('members must be a list');
  return value.map((member: unknown) => {
    const { id, peerAddress, zone } = (member ?? {}) as Record<string, unknown>;
    // For a member that stays at its address, the request may name only a zone.
    const address = peerAddress ?? config.members.find((known) => known.id === id)?.peerAddress;
    if (!Number.isSafeInteger(id) || typeof address !== 'string')
      throw badValue('members must be a list of {id, peerAddress}');
    return {
      id: id as NodeId,
      peerAddress: address,
      ...(zone === undefined ? {} : { zone: zone as string }),
    };
  });
}

function withId(ids: readonly NodeId[], id: NodeId): NodeId[] {
  return ids.includes(id) ? [...ids] : [...ids, id];
}

function without(ids: readonly NodeId[], id: NodeId): NodeId[] {
  return ids.filter((other) => other !== id);
}
