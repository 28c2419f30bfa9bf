// @shares-process
/** Failovers in virtual time, on disks whose syncs take longer than the pause between two quick campaigns. */
import t from '../../support/tap.ts';
import type { Message, NodeId } from '../../../lib/core/types.ts';
import { LoneCore, THREE } from '../support/lone-core.ts';
import { rule } from '../support/rule.ts';
import { T } from '../support/trio.ts';

/** Node 1 has led term 1, and is killed. The others have syncs of these durations, and a message takes 1 ms. */
function failover(syncsMs: readonly number[], seed: number): { terms: number; ms: number } {
  const bootstrap = { ...THREE, voters: [1, ...syncsMs.map((_, i) => i + 2)] };
  const nodes = syncsMs.map((syncMs, i) => {
    const options = { id: i + 2, seed: 10 * seed + i };
    const { core } = new LoneCore(options, { bootstrap }).follow();
    core.leaderConnectionRefused(1);
    return { id: options.id, core, syncMs, written: 0, syncing: 0, syncedAtMs: 0 };
  });
  let sent: { from: NodeId; to: NodeId; message: Message }[] = [];
  for (let ms = 0; ms < 10 * T; ms++) {
    const arrived = sent;
    sent = [];
    for (const node of nodes) {
      const { core, id } = node;
      core.clock(ms);
      if (node.syncing !== 0 && ms >= node.syncedAtMs) {
        core.durable(node.syncing);
        node.syncing = 0;
      }
      for (const { from, to, message } of arrived) if (to === id) core.receive(from, message);
      core.tick();
      if (core.role === 'leader') return { terms: Math.max(...nodes.map((n) => n.core.term)) - 1, ms };
      const { messages, persist } = core.drain();
      sent.push(...messages.map((outgoing) => ({ from: id, ...outgoing })));
      if (persist) node.written = persist.ticket;
      if (node.syncing === 0 && node.written !== 0)
        Object.assign(node, { syncing: node.written, written: 0, syncedAtMs: ms + node.syncMs });
    }
  }
  throw new Error('no leader');
}

const SEEDS = Array.from({ length: 10 }, (_, seed) => seed);

for (const syncsMs of [
  [1, 1],
  [20, 20],
  [60, 60],
  [200, 200],
  [1, 60],
  [60, 1],
  [60, 60, 60, 60],
])
  t.test(`a failover takes one term if the survivors sync in ${syncsMs.join(', ')} ms`, async (t) => {
    for (const seed of SEEDS) {
      const { terms, ms } = failover(syncsMs, seed);
      t.equal(terms, 1, `seed ${seed}`);
      t.ok(ms <= 15 + 3 * Math.max(...syncsMs), 'it waits for the candidate’s sync, and two of a voter');
    }
  });

/** Node 3 has granted the pre-vote of a quick campaign. The vote of the candidate has been synced in `syncMs`. */
function quickCandidate(syncMs = 0): LoneCore {
  const n = new LoneCore().do((core) => core.campaignSoon()).tick(20);
  const { persist } = n.vote(3, true, true, 2).tick().core.drain();
  return n.wait(syncMs).do((core) => core.durable(persist!.ticket));
}

rule('a candidate waits for votes beyond the pause between quick campaigns', {
  given: quickCandidate,
  holds: (n) => n.core.role === 'candidate',
  yes: {
    'if the node that granted its pre-vote has not answered': (n) => n.tick(90),
    'if a pre-vote came late from another node': (n) => n.vote(1, true, true).vote(3, false).tick(90),
    'for longer if its own sync was slow': () => quickCandidate(200).tick(450),
  },
  no: {
    'if only a node that has been silent could still elect it': (n) => n.vote(3, false).tick(90),
    'for a pre-vote of an earlier campaign': (n) => n.vote(1, true, true, 1).vote(3, false).tick(90),
    'if the request or the vote seems lost': (n) => n.tick(100),
    'for more than an election timeout': () => quickCandidate(5 * T).tick(T),
  },
});

rule('a candidate on a slow disk grants the pre-vote of a rival', {
  given: () => quickCandidate(200),
  holds: (n) => n.grants({ pre: true }),
  yes: { 'once it has been refused': (n) => n.vote(3, false) },
  no: { 'while votes are being synced': (n) => n },
});

rule('a node campaigns while its new term is being synced', {
  holds: (n) => n.timeOut().core.role === 'preCandidate',
  yes: {
    'after an election timeout': (n) => n.vote(3, false, true, 2),
    'if the leader of that term is gone': (n) => n.heartbeat(2).do((core) => core.leaderConnectionRefused(1)),
  },
  no: {
    'in a quick campaign': (n) => n.do((core) => core.campaignSoon()).vote(3, false, true, 2),
  },
});
