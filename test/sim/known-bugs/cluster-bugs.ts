import type { Bug } from './find-bugs.ts';

/** Among all kinds of faults, damage to a log is too rare. */
const DAMAGE = {
  nodes: 3,
  kinds: ['rot', 'lost sector', 'misdirected write', 'partition', 'healed network', 'power loss'],
};

/**
 * Bugs outside of the core (or of what only whole nodes do with it), found by the simulator of whole nodes. `file` is in
 * lib/, without its ending.
 */
export const clusterBugs: readonly Bug[] = [
  {
    name: 'a write is acknowledged before it is synced',
    seenIn: 'ra 39490978; Redis, PostgreSQL (ATC 2020)',
    file: 'log/engine/log-engine',
    change: [
      [
        'sync(onDurable) {\n        this.#run(() => {\n            this.#writer.datasync();\n            this.#state.synced(',
        'sync(onDurable) {\n        this.#run(() => {\n            this.#state.synced(',
      ],
    ],
    within: 30,
  },
  {
    name: 'a retried command runs again',
    seenIn: 'ra #145; dissertation 6.3',
    file: 'machine/sessions/session',
    change: [['if (this.#slots[slot + 2] !== 0)', 'if (false)']],
    within: 60,
  },
  {
    name: 'a snapshot does not say which session was used last',
    seenIn: 'a mutation that survived here',
    file: 'machine/sessions/session-codec',
    change: [['session.useOrder = useOrder;', ';']],
    within: 100,
  },
  {
    name: 'entries are not replayed where a later block of the segment is damaged, and nobody is told',
    seenIn: 'etcd #5230; NATS 2.12.1 (Jepsen)',
    file: 'log/engine/directory-verdict',
    change: [['recovered.damage ?? checkSnapshots(engine, snapshots) ?? checkLength(engine, votes)', 'null']],
    options: DAMAGE,
    within: 200,
  },
];

/** Those that need the faults of `damagedVoter`. */
export const voterBugs: readonly Bug[] = [
  {
    name: 'a node with a damaged log votes',
    seenIn: 'NuRaft #185; Protocol-Aware Recovery (FAST 2018)',
    file: 'core/elections/election',
    change: [['(!hasLost(s) || coversLoss) && (', '(']],
    within: 5,
  },
];
