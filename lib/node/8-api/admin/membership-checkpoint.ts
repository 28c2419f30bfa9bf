import { CordwoodError } from '../../../../protocol/errors.ts';
import type { Config } from '../../../core/types.ts';
import type { MembershipTarget } from '../../4-serve-requests/members/membership-plan.ts';

/** Everything that a change of the members can set, by a name for people: `the role of node 4`. */
export type MembershipCheckpoint = Readonly<Record<string, string | number>>;

export function checkpointOf(config: Config): MembershipCheckpoint {
  const { voters, learners, learnersNext, members, copies = 'majority', zones = 1 } = config;
  return factsOf({ voters, learners: [...learners, ...learnersNext], members, copies, zones });
}

/**
 * Refuses to continue an interrupted change if it would undo another change, which was made since `checkpoint`. A
 * request for the voters 1, 2 and 3 would otherwise remove a node 4 that has joined meanwhile.
 *
 * @throws CordwoodError `CONFIG_MISMATCH`, with the outcome `unknown`
 */
export function mustNotUndo(
  checkpoint: MembershipCheckpoint,
  config: Config,
  target: MembershipTarget,
): void {
  const wanted = factsOf(target);
  const now = checkpointOf(config);
  for (const [name, value] of Object.entries(now)) {
    if (value === checkpoint[name] || value === wanted[name]) continue;
    // A node that the target leaves out is removed. A setting that it leaves out stays.
    if (!name.startsWith(ROLE) && wanted[name] === undefined) continue;
    // New voters join as learners, so this is the change's own first step.
    if (value === 'learner' && wanted[name] === 'voter' && checkpoint[name] === undefined) continue;
    const message =
      `${name} has changed since this request was first made, and repeating the request ` +
      'would undo that change: check the members, and use a new idempotency key';
    throw new CordwoodError('CONFIG_MISMATCH', message, { outcome: 'unknown' });
  }
}

const ROLE = 'the role of node ';

function factsOf({
  voters,
  learners = [],
  members = [],
  copies,
  zones,
}: MembershipTarget): MembershipCheckpoint {
  const facts = [
    ...voters.map((id) => [ROLE + id, 'voter']),
    ...learners.map((id) => [ROLE + id, 'learner']),
    ...members.map(({ id, peerAddress }) => [`the address of node ${id}`, peerAddress]),
    ...members.map(({ id, zone }) => [`the zone of node ${id}`, zone]),
    ['the number of copies', copies],
    ['the number of zones', zones],
  ];
  return Object.fromEntries(facts.filter(([, value]) => value !== undefined)) as MembershipCheckpoint;
}
