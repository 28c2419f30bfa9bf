// @shares-process
import { LoneCore } from '../support/lone-core.ts';
import { rule } from '../support/rule.ts';

const HOLD_MS = 20;

/** A leader that has committed `count` entries in quick succession, and holds nothing back until node 3 loses one more race. */
function streaming(count = 300, options: { spareAfterRaces?: number } = {}): LoneCore {
  const n = new LoneCore({ spareHoldMs: HOLD_MS, maxInflightBytes: 1 << 20, ...options }).lead();
  for (let i = 0; i < count; i++) n.propose().ack(1).ack(3).flush();
  for (let i = 1; i < (options.spareAfterRaces ?? 8); i++) outrun(n);
  return n;
}

/** Commits an entry with node 1, before node 3 answers. */
const outrun = (n: LoneCore, sizeBytes = 40): LoneCore => n.propose(sizeBytes).flush().ack(1).ack(3);

const isHeld = ({ core }: LoneCore, id = 3): boolean => core.progressOf(id)!.heldUntilMs !== null;

rule('a follower becomes spare', {
  given: () => streaming(),
  yes: {
    'if a commit in a stream has not needed it': (n) => isHeld(outrun(n)),
    'after fewer races, if the options say so': () => isHeld(outrun(streaming(300, { spareAfterRaces: 1 }))),
  },
  no: {
    'if the commit has needed it': (n) => isHeld(outrun(n), 1),
    'if it has won a race lately': (n) => isHeld(outrun(n.propose().flush().ack(3).ack(1))),
    'any longer once a commit needs it': (n) =>
      isHeld(
        n
          .propose()
          .propose()
          .flush()
          .ack(1, n.core.lastIndex - 1)
          .ack(3),
      ),
    'in a short burst': () => isHeld(outrun(streaming(10))),
    'after a pause': (n) => isHeld(outrun(n.wait(HOLD_MS))),
    'after a large entry': (n) => isHeld(outrun(n, 100_000)),
    'if it serves clients': (n) => isHeld(outrun(n.do((core) => core.servesClients(3)))),
    'if it is catching up': (n) => isHeld(outrun(n.do((core) => core.peerLost(3)).flush())),
  },
});

rule('entries are held back from a spare follower', {
  given: () => outrun(streaming()),
  holds: (n) => !n.propose().sends({ kind: 'append', to: 3 }),
  yes: {
    'for a moment': (n) => n.flush().wait(HOLD_MS / 2),
    'when it answers a heartbeat': (n) => n.propose().heartbeatAck(3),
  },
  no: {
    'for longer': (n) => n.wait(HOLD_MS),
    'if a commit is late': (n) => n.propose().flush().wait(5),
    'during a change of the configuration': (n) => n.do((core) => core.proposeFeatures(['a'])),
    'after its connection was lost': (n) => n.do((core) => core.peerLost(3)),
    'if they are large': (n) => n.propose(300_000),
    'if they are many': (n) => n.do(() => Array.from({ length: 64 }, () => n.propose())),
  },
});

rule('a hold ends', {
  given: () => outrun(streaming()).propose().flush().ack(1),
  holds: (n) => !isHeld(n.flush()),
  yes: {
    'with a transfer': (n) => n.do((core) => core.transfer(3)),
    'when the entries are compacted away': (n) => n.do((core) => core.compact(core.commitIndex)),
  },
  no: {
    'with a commit': (n) => n,
  },
});

rule("the answer to a heartbeat makes the leader ask for a follower's position", {
  holds: (n) => n.heartbeatAck(3).state.outbox.length > 0,
  yes: {
    'if a spare one owes an ack': () => streaming().propose().flush().ack(1),
    'if one that is not spare lacks an entry': (n) => n.lead().propose(),
  },
  no: {
    'if it has everything': (n) => n.lead(),
  },
});

rule('a leader sets a timer for a hold', {
  given: () => outrun(streaming()),
  holds: (n) => n.core.drain().nextDeadlineMs < n.state.nowMs + 2 * HOLD_MS,
  yes: {
    'that holds an entry back': (n) => n.propose(),
  },
  no: {
    'that holds nothing back': (n) => n,
  },
});
