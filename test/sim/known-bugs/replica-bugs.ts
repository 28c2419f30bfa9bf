import type { RunOptions } from '../replicas/support/replica-run.ts';
import type { Bug } from './find-bugs.ts';

function on(platform: string, ...events: string[]): Pick<Bug, 'seenIn' | 'within' | 'options'> {
  return { seenIn: 'here', within: 20, options: { platform, voters: 3, events } satisfies RunOptions };
}

/** Bugs of identical replicas, found by `replicas/support/replica-run.ts`. */
export const replicaBugs: readonly Bug[] = [
  {
    name: 'the directory of a replica follows from its position in the list',
    file: 'node/optional/replicas/slot-choice',
    change: [
      [
        '!state.isHeld && (isDesperate',
        '!state.isHeld && placement.addresses.includes(placement.list[state.slot - 1]) && (isDesperate',
      ],
      ['withData.every(isBeginning)', 'true'],
    ],
    ...on('a person with hosts', 'the first host is replaced by one at the end of the list'),
  },
  {
    name: 'a replica chooses its slot once',
    file: 'node/optional/replicas/start-replica',
    change: [['await this.#finder.better(claim, untried, isDesperate)', 'null']],
    foundBy: 2,
    ...on('Deployment', 'new processes start before the old ones stop'),
  },
  {
    name: 'one damaged directory keeps every replica on the volume from starting',
    file: 'node/optional/replicas/volume',
    change: [['const isCurrent =', 'if (unreadable !== null) throw unreadable; const isCurrent =']],
    foundBy: 4,
    ...on('PM2 with voters', 'a file is damaged'),
  },
  {
    name: 'an empty replica keeps the address of one with data',
    file: 'node/optional/replicas/slot-finder',
    change: [['if (!this.#isContested)', 'if (!this.#isContested || identity !== null)']],
    foundBy: 3,
    ...on('a person with terminals', 'a directory is wiped, and its replica starts first'),
  },
  {
    name: 'members are looked for only at the addresses in the configuration',
    file: 'node/optional/replicas/locator',
    change: [['this.#found.get(member.id)?.address ?? ', '']],
    ...on(
      'Deployment',
      'a directory is wiped, and its replica starts first',
      'only the directories are moved to a new volume',
    ),
  },
  {
    name: 'a directory refuses a longer list',
    file: 'node/optional/replicas/start-replica',
    change: [['id: identity.nodeId, join: true,', 'id: identity.nodeId,']],
    ...on('StatefulSet'),
    options: { platform: 'StatefulSet', voters: 1, events: ['two more voters'] },
  },
  {
    name: 'learners wait forever beside the directories of the voters',
    file: 'node/optional/replicas/autopilot',
    change: [['await this.#slot.isVoterWaiting()', 'false']],
    ...on('Deployment', 'scale up', 'scale up', 'the voters are killed'),
  },
  {
    name: 'voters that close during an election keep their votes',
    file: 'node/optional/replicas/autopilot',
    change: [['leader === 0 && !canElect(config, isUp)', 'leader === 0']],
    ...on('PM2 with voters', 'scale up', 'scale down'),
  },
  {
    name: 'a replica is ready before it has its vote back',
    file: 'node/optional/replicas/autopilot',
    change: [['#isSettled = false', '#isSettled = true']],
    ...on('StatefulSet', 'rolling update with new disks'),
  },
  {
    name: 'replicas on a copy of a volume believe its notes',
    file: 'node/optional/replicas/volume',
    change: [['sinceMs !== null && writtenMs >= sinceMs ? note : null', 'note']],
    ...on('Deployment', 'a copy runs beside the original'),
  },
  {
    name: 'replicas on a copy of their disks believe its configuration',
    file: 'node/optional/replicas/locator',
    change: [['isTrusted ? peerAddress : null', 'peerAddress']],
    ...on('StatefulSet', 'a copy runs beside the original'),
  },
  {
    name: 'a replica announces a link-local address',
    file: 'node/optional/auto-id/own-address',
    change: [['!LINK_LOCAL.test(one)', 'true']],
    ...on('Deployment'),
  },
  {
    name: 'hosts are told apart by the first label of their names',
    file: 'node/optional/auto-id/own-address',
    change: [
      ['mayBeSameHost(host, name)', 'labelOf(host) === labelOf(name)'],
      ['new Set(named.map(hostOf)).size === 1', 'named.length > 0'],
    ],
    ...on('a person with hosts'),
  },
  {
    name: 'the last replica never gets the votes of those that were closed',
    file: 'node/optional/replicas/autopilot',
    change: [['this.#lastReplica.look();', '']],
    ...on('Deployment', 'scale down to one', 'scale down to one'),
  },
  {
    name: 'a replica that was closed raises warnings',
    file: 'node/optional/replicas/locator',
    change: [['if (sinceMs === undefined)', 'if (true)']],
    ...on('PM2 with a list', 'scale up', 'scale down'),
  },
];
