import { asksForTls, normalAddress } from '../../../../protocol/address.ts';
import { MAX_ADDRESS_LENGTH, MAX_MEMBERS } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { isWellFormed } from '../../../../protocol/msgpack/msgpack.ts';
import { MAX_RETIRED } from '../../../../protocol/peer/config-codec.ts';
import { majority } from '../../../core/quorum.ts';
import type { Config, Member, NodeId } from '../../../core/types.ts';
import { checkOptions, required, type Rule, type Rules } from '../../../util/check-options.ts';
import { namedNodes } from '../../../util/text.ts';
import {
  copiesRule,
  isZone,
  type QuorumSettings,
  quorumStep,
  quorumWarnings,
  settingsAfter,
  zonesRule,
} from './quorum-settings.ts';

/** The members that a cluster should have. */
export interface MembershipTarget extends QuorumSettings {
  readonly voters: readonly NodeId[];
  /** Nodes that get the log and have no vote. Default: the present learners that are not among `voters`. */
  readonly learners?: readonly NodeId[] | undefined;
  /** Addresses of nodes that are not members yet or have moved, and zones. */
  readonly members?: readonly Member[] | undefined;
}

/** The effects of a change, worked out before anything is done. */
export interface MembershipPlan {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** Members of the target, with their addresses. */
  readonly members: readonly Member[];
  /** The number of copies that a write needs after the change. */
  readonly copies: number | 'majority';
  readonly zones: number;
  /** Whether the members need the feature `quorums` for the change. */
  readonly needsQuorums: boolean;
  /** Nodes that are asked who they are: new ones, and members that have moved. */
  readonly probe: readonly Member[];
  /** New nodes, which are first added as learners. */
  readonly joining: readonly NodeId[];
  /** Nodes that get a vote, and must have caught up before. */
  readonly promoted: readonly NodeId[];
  /** False if the members are already as requested. */
  readonly changes: boolean;
  /** The steps, as text for people. */
  readonly steps: readonly string[];
  /** Warnings that the caller should read before making the change. */
  readonly warnings: readonly string[];
}

/** A plan without its texts. */
type Effects = Omit<MembershipPlan, 'steps' | 'warnings'>;

const ids: Rule = { form: 'an array of node IDs', fits: Array.isArray };
const members: Rule = {
  form: 'an array of { id, peerAddress, zone }',
  fits: (value) =>
    Array.isArray(value) &&
    value.every(
      (m: Partial<Member> | null) =>
        typeof m?.peerAddress === 'string' && (m.zone === undefined || isZone(m.zone)),
    ),
};
const RULES: Rules<MembershipTarget> = {
  voters: required(ids),
  learners: ids,
  members,
  copies: copiesRule,
  zones: zonesRule,
};

/**
 * Refuses an object that is not a valid target.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function checkTarget(target: MembershipTarget): void {
  checkOptions(target, RULES);
}

/** Returns the learners of a target that lists none. A removal is permanent, so it must be asked for. */
export function remainingLearners({ learners }: Config, voters: readonly NodeId[]): NodeId[] {
  return learners.filter((id) => !voters.includes(id));
}

/**
 * Works out how to get from `config` to `target`.
 *
 * @throws CordwoodError `BAD_OPTION`, `ID_RETIRED`
 */
export function planMembership(config: Config, target: MembershipTarget): MembershipPlan {
  const voters = idsOf(target.voters, 'voters');
  const learners = idsOf(target.learners ?? remainingLearners(config, voters), 'learners');
  if (voters.length === 0) throw badValue('voters: a cluster needs at least one voter');
  if (voters.length + learners.length > MAX_MEMBERS)
    throw badValue(`a cluster can have at most ${MAX_MEMBERS} members`);
  const both = voters.find((id) => learners.includes(id));
  if (both !== undefined) throw badValue(`node ${both} cannot be both a voter and a learner`);
  const wanted = [...voters, ...learners];
  for (const id of wanted) {
    if (config.retired?.includes(id) !== true) continue;
    throw new CordwoodError('ID_RETIRED', `node ${id} was removed from the cluster: use a new ID`);
  }

  const old = new Map(config.members.map((member) => [member.id, member]));
  const members = addressesOf(wanted, old, target.members ?? []);
  const joining = wanted.filter((id) => !old.has(id));
  // Additions are refused, and not removals: a replica that loses its directory at each start keeps using up numbers,
  // and the last one must still be removable.
  if (joining.length > 0 && (config.retired?.length ?? 0) + old.size + joining.length > MAX_RETIRED)
    throw badValue(
      `a cluster can have at most ${MAX_RETIRED} members over its lifetime, ` +
        'including removed ones: restore a backup as a new cluster',
    );
  const moved = members.filter((m) => old.has(m.id) && old.get(m.id)!.peerAddress !== m.peerAddress);
  const promoted = voters.filter((id) => !config.voters.includes(id));
  const settings = settingsAfter(config, target, voters, members);
  const isSameQuorum =
    settings.copies === (config.copies ?? 'majority') &&
    settings.zones === (config.zones ?? 1) &&
    members.every(({ id, zone }) => zone === old.get(id)?.zone || joining.includes(id));
  const changes =
    !isSameQuorum ||
    joining.length > 0 ||
    moved.length > 0 ||
    !sameIds(voters, config.voters) ||
    !sameIds(learners, config.learners);
  const plan = {
    voters,
    learners,
    members,
    probe: members.filter((m) => joining.includes(m.id) || moved.includes(m)),
    joining,
    promoted,
    changes,
    ...settings,
    needsQuorums:
      settings.copies !== 'majority' || settings.zones > 1 || members.some(({ zone }) => zone !== undefined),
  };
  const next = configOf(plan);
  return {
    ...plan,
    steps: changes ? stepsOf(plan, config, next) : [],
    warnings: changes
      ? [...(settings.copies === 'majority' ? warningsOf(voters, config) : []), ...quorumWarnings(next)]
      : [],
  };
}

/** Returns the configuration that the plan leads to, with the fields that determine quorums. */
export function configOf(plan: Effects): Config {
  const { voters, learners, members, copies, zones } = plan;
  const settings = copies === 'majority' ? { zones } : { copies, zones };
  return { voters, outgoing: [], learners, learnersNext: [], members, ...settings };
}

function addressesOf(
  wanted: readonly NodeId[],
  old: ReadonlyMap<NodeId, Member>,
  given: readonly Member[],
): Member[] {
  const addresses = new Map(given.map((member) => [member.id, normal(member.peerAddress)]));
  const zones = new Map(given.flatMap(({ id, zone }) => (zone === undefined ? [] : [[id, zone]])));
  const members = wanted.map((id): Member => {
    const before = old.get(id);
    const address = addresses.get(id) ?? before?.peerAddress;
    if (address === undefined) throw badValue(`node ${id} is not a member yet: give its peer address`);
    const zone = zones.get(id) ?? before?.zone;
    return { ...(before ?? { id }), peerAddress: address, ...(zone === undefined ? {} : { zone }) };
  });
  for (const [i, member] of members.entries()) {
    const other = members.findIndex(({ peerAddress }) => peerAddress === member.peerAddress);
    if (other === i) continue;
    const [first, second] = [members[other]!.id, member.id];
    const holder = [first, second].find((id) => old.get(id)?.peerAddress === member.peerAddress);
    const step =
      holder === undefined
        ? 'give each node its own address'
        : `replace or remove node ${holder} first, or give node ${holder === first ? second : first} another address`;
    throw badValue(`nodes ${first} and ${second} have the same address: ${step}`);
  }
  return members;
}

function normal(address: string): string {
  // Text that cannot be encoded as UTF-8 could not be written into the log.
  if (address.length > MAX_ADDRESS_LENGTH || !isWellFormed(address))
    throw badValue(`an address must be valid Unicode text of at most ${MAX_ADDRESS_LENGTH} characters`);
  if (asksForTls(address))
    throw badValue(`omit the scheme of ${address}, because only the nodes' certificates turn TLS on`);
  try {
    return normalAddress(address);
  } catch (cause) {
    throw badValue((cause as Error).message);
  }
}

function idsOf(ids: readonly NodeId[], what: string): NodeId[] {
  if (!ids.every((id) => Number.isSafeInteger(id) && id >= 1))
    throw badValue(`${what}: node IDs must be positive integers`);
  if (new Set(ids).size !== ids.length) throw badValue(`${what} names a node twice`);
  return [...ids].sort((a, b) => a - b);
}

/** Returns a text that is the same for equal targets, in whatever order they list their members. */
export function textOf(target: MembershipTarget): string {
  const { voters, learners, members = [], copies, zones } = target;
  const sorted = [voters, learners].map((ids) => ids && [...ids].sort((a, b) => a - b));
  const addresses = members.map(({ id, peerAddress, zone }) => `${id}=${peerAddress} ${zone ?? ''}`).sort();
  return JSON.stringify([...sorted, addresses, copies, zones]);
}

/** Returns the error for a wrong value in a request, such as members that a cluster cannot have. */
export function badValue(message: string): CordwoodError {
  return new CordwoodError('BAD_OPTION', message);
}

/** Describes the steps that lead from `config` to the configuration `next` of a plan, as text for people. */
function stepsOf(plan: Effects, config: Config, next: Config): string[] {
  const { probe, joining, promoted, voters, learners } = plan;
  const steps = probe.map(({ id, peerAddress }) => `verify the identity of node ${id} at ${peerAddress}`);
  for (const { id, peerAddress } of probe)
    if (!joining.includes(id)) steps.push(`record the new address of node ${id}, ${peerAddress}`);
  if (joining.length > 0) steps.push(`add ${namedNodes(joining)} as learner${joining.length > 1 ? 's' : ''}`);
  if (promoted.length > 0) steps.push(`wait for ${namedNodes(promoted)} to catch up`);
  if (!sameIds(voters, config.voters)) {
    steps.push(
      `change the voters from ${config.voters.join(', ')} to ${voters.join(', ')}, by joint consensus`,
    );
  }
  const zoned = next.members.filter(
    ({ id, zone }) => zone !== undefined && zone !== config.members.find((old) => old.id === id)?.zone,
  );
  for (const { id, zone } of zoned) steps.push(`record that node ${id} is in zone ${zone!}`);
  if (plan.needsQuorums || config.copies !== undefined || config.zones !== undefined)
    steps.push(quorumStep(config, next));
  const gone = config.members.filter(({ id }) => !voters.includes(id) && !learners.includes(id));
  if (gone.length > 0) steps.push(`remove ${namedNodes(gone.map(({ id }) => id))} permanently`);
  steps.push('verify that the new configuration is committed');
  return steps;
}

/** Returns what the caller should know about the number of voters. */
function warningsOf(voters: readonly NodeId[], config: Config): string[] {
  const warnings: string[] = [];
  const survives = voters.length - majority(voters.length);
  if (survives === 0 && config.voters.length > voters.length) {
    const many = voters.length === 1 ? 'one voter' : `${voters.length} voters`;
    warnings.push(`a cluster of ${many} does not survive the loss of any voter`);
  } else if (voters.length % 2 === 0) {
    warnings.push(
      `${voters.length} voters survive the loss of ${survives}, which is no better than with ${voters.length - 1}`,
    );
  }
  return warnings;
}

/** Whether both lists hold the same ids, in any order. */
export function sameIds(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id) => b.includes(id));
}
