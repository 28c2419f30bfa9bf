// @shares-process
import { appendOf, LoneCore, THREE } from '../support/lone-core.ts';
import { rule } from '../support/rule.ts';
import { T } from '../support/trio.ts';

rule('a node must hear of the end of its write', {
  given: () => new LoneCore().follow(),
  holds: (n) => n.do((core) => core.drain()).core.awaitsDisk,
  yes: {
    'if its log cannot acknowledge it': (n) => n.append([1]).timeOut(),
    'in quarantine': (n) => n.quarantine(),
  },
  no: {
    'if its log sends the ack': (n) => n.append([1]),
  },
});

rule('a node awaits its disk before the next drain', {
  holds: (n) => n.core.awaitsDisk,
  yes: {
    'with a new term': (n) => n.hearOfTerm(2),
    'with a message that a write has held back': (n) =>
      n
        .ask()
        .do((core) => core.drain())
        .do((core) => core.durable(1)),
  },
  no: {
    otherwise: (n) => n,
  },
});

rule('term and vote are durable', {
  holds: (n) => n.core.hardStateDurable,
  yes: {
    'if the end of their write is reported twice': (n) =>
      n
        .ask()
        .flush()
        .do((core) => core.durable(1)),
    'after their write': (n) => n.ask().flush(),
  },
  no: {
    'while a term is being written': (n) => n.hearOfTerm(2).do((core) => core.drain()),
    'while a vote is being written': (n) => n.ask({ term: 1 }).do((core) => core.drain()),
  },
});

rule('the log may acknowledge a write automatically', {
  given: () => new LoneCore().follow(),
  holds: (n) => n.core.drain().persist!.ack !== null,
  yes: {
    'of entries from the leader': (n) => n.append([1]),
  },
  no: {
    'while a snapshot is installed': (n) => n.append([1]).install(),
    'after a loss was noticed': (n) => n.append([1]).refetch(9, 0),
    'that restarts the log': (n) => n.install().installed().append([1]),
    'of adopted entries': (n) =>
      n
        .timeOut()
        .do((core) => core.adopt(appendOf(2, 1, [1])))
        .heartbeat(),
    'after the leader was forgotten': (n) =>
      n
        .append([1])
        .do((core) => (core.diskStalled = true))
        .timeOut(),
  },
});

rule('a follower acknowledges', {
  given: () => new LoneCore().follow(),
  holds: (n) => n.sends({ kind: 'appendAck', rejected: false }),
  yes: {
    'a repeated append': (n) => n.append([]),
    'an append that begins before its snapshot': (n) =>
      n.install().installed().flush().append([1, 1], { prevIndex: 8, prevTerm: 1 }),
  },
  no: {
    'while it installs a snapshot': (n) => n.append([]).install(),
    'after it has forgotten the leader': (n) =>
      n
        .append([])
        .do((core) => (core.diskStalled = true))
        .timeOut(),
  },
});

rule('an ack covers all that is committed', {
  yes: {
    'for an old append': () =>
      new LoneCore({}, { applied: 2 }).append([1], { prevIndex: 0 }).sends({ match: 2 }),
    'if the log has sent it with an earlier write that had none': (n) =>
      n
        .heartbeat(2)
        .do((core) => core.drain())
        .do((core) => core.durable(1, 1))
        .append([])
        .sends({ match: 2 }),
  },
});

rule('a follower takes entries', {
  holds: (n) => n.append([1]).core.lastIndex === 3,
  yes: {
    'from its leader': (n) => n,
  },
  no: {
    'while it installs a snapshot': (n) => n.install(),
  },
});

rule('a node enters the term of a snapshot', {
  holds: (n) => n.core.term === 2,
  yes: {
    'at its first chunk, even from the same leader': (n) =>
      n.follow().do((core) => core.snapshotTraffic(1, 2)),
    'when it installs it': (n) => n.install(9, 2),
  },
});

rule('a message leaves while a new term is being written', {
  given: () => new LoneCore().hearOfTerm(2),
  holds: (n) => n.tick().core.drain().messages.length > 0,
  yes: {
    'if it asks for a pre-vote': (n) => n.timeOut(),
    'if it grants one': (n) => n.ask({ pre: true }),
  },
  no: {
    'if it grants a vote': (n) => n.ask(),
  },
});

rule('two answers both wait for a slow disk', {
  given: () => new LoneCore().hearOfTerm(2),
  holds: (n) => n.do((core) => core.drain()).state.gated.length === 2,
  yes: {
    'an ack and a rejection': (n) =>
      n
        .append([])
        .do((core) => core.drain())
        .append([], { prevIndex: 9 }),
    'a rejection and an ack': (n) =>
      n
        .append([], { prevIndex: 9 })
        .do((core) => core.drain())
        .append([]),
  },
  no: {
    'two acks': (n) =>
      n
        .append([])
        .do((core) => core.drain())
        .append([]),
  },
});

rule('a deposed leader announces the entry that it has just created', {
  given: () => new LoneCore().campaign().vote(3, true).propose(),
  holds: (n) => n.core.takeCreated().length === 1,
  yes: {
    'if a later entry is replaced': (n) => n.append([3], { term: 3, prevIndex: 3 }),
  },
  no: {
    'if that entry is': (n) => n.append([3], { term: 3, prevIndex: 2 }),
  },
});

rule('a leader is settled', {
  given: () => new LoneCore().lead(),
  holds: (n) => n.core.settled,
  yes: {
    'with nothing to do': (n) => n,
  },
  no: {
    'while it probes a follower': (n) => n.do((core) => core.peerLost(1)),
    'while a follower has not been sent an entry': (n) => n.propose().flush().ack(1).reject(3, 4).ack(3, 3),
    'during a transfer': (n) => n.do((core) => core.transfer(1)).flush(),
  },
});

rule('a follower is sent a snapshot', {
  given: () =>
    new LoneCore()
      .win()
      .ack(3)
      .do((core) => core.compact(3))
      .reject(1, 2)
      .flush(),
  holds: (n) => n.core.progressOf(1)!.state === 'snapshot',
  yes: {
    'even if an old rejection arrives': (n) => n.reject(1, 2),
  },
  no: {
    'once it has the entries': (n) => n.ack(1),
  },
});

rule('a window without room takes', {
  given: () => new LoneCore({ maxInflightBytes: 0 }).lead(),
  holds: (n) => n.propose().sends({ kind: 'append' }),
  yes: {
    'one message': (n) => n,
  },
  no: {
    'a second one': (n) => n.propose().flush(),
  },
});

rule("a follower's read fails", {
  given: () => new LoneCore().follow().do((core) => core.readIndex(7)),
  holds: (n) => n.core.drain().failedReads.length > 0,
  yes: {
    'with the connection that carried it': (n) => n.do((core) => core.askingLost(1)),
    'if the leader refuses it': (n) =>
      n.hear(1, { kind: 'readResponse', term: 1, token: 7, index: 0, ok: false }),
    'with the connection to the leader': (n) => n.do((core) => core.peerLost(1)),
  },
  no: {
    'with the connections to another node': (n) =>
      n.do((core) => core.askingLost(3)).do((core) => core.peerLost(3)),
  },
});

rule('a leader confirms a read with the acks of its round', {
  yes: {
    'even if an older ack has come between them': () =>
      new LoneCore({}, { bootstrap: { ...THREE, voters: [1, 2, 3, 4] } })
        .timeOut()
        .vote(1, true, true, 2)
        .vote(3, true, true, 2)
        .flush()
        .vote(1, true)
        .vote(3, true)
        .flush()
        .ack(1)
        .ack(3)
        .do((core) => core.readIndex(7))
        .flush()
        .heartbeatAck(1, 0, 1)
        .heartbeatAck(1, 0, 0)
        .heartbeatAck(3, 0, 1)
        .core.drain().reads.length === 1,
  },
});

rule('a leader probes a follower that answers a heartbeat', {
  holds: (n) => n.core.progressOf(1)?.state === 'probe',
  yes: {
    'from quarantine, although it seems to have all entries': (n) => n.lead().tick().heartbeatAck(1, 0),
  },
  no: {
    'with the time of that heartbeat': (n) => n.lead().tick().heartbeatAck(1, 1),
    'from quarantine, while entries are on their way to it': (n) =>
      n
        .lead()
        .do((core) => core.propose(10))
        .flush()
        .heartbeatAck(1, 0),
  },
});

rule('a leader sends heartbeats for a read', {
  holds: (n) => n.do((core) => core.readIndex(7)).sends({ kind: 'heartbeat' }),
  yes: {
    'after the voter that confirmed the last one has left': (n) =>
      n
        .lead()
        .do((core) => core.readIndex(6))
        .flush()
        .heartbeatAck(1, 0, 1)
        .change([2, 3])
        .ack(3)
        .flush(),
    'to other voters': (n) => n.lead(),
  },
  no: {
    'as the only voter': () =>
      new LoneCore({}, { bootstrap: { ...THREE, voters: [2], learners: [1] } }).tick().flush(),
  },
});

rule('a leader answers the read of a follower at once', {
  holds: (n) => n.hear(1, { kind: 'readRequest', term: 2, token: 7 }).sends({ kind: 'readResponse' }),
  yes: { 'after the first commit of its term': (n) => n.lead() },
  no: { 'before that': (n) => n.win() },
});

const serving = (): LoneCore =>
  new LoneCore()
    .lead()
    .do((core) => core.servesClients(3))
    .flush();

rule('a follower is told of a commit at once', {
  given: () => serving().propose().flush().ack(1),
  holds: (n) => !n.core.settled && n.sends({ kind: 'append', to: 3, commit: n.core.commitIndex }),
  yes: { 'if it serves clients': (n) => n },
  no: {
    'if it no longer does': (n) => n.wait(T),
    'if its last entry is compacted away': () =>
      new LoneCore({ maxInflightMessages: 1 })
        .lead()
        .propose()
        .flush()
        .propose()
        .ack(1)
        .flush()
        .do((core) => core.compact(5))
        .do((core) => core.servesClients(3)),
    'a second time': (n) => n.flush(),
    'while it is probed': () =>
      serving()
        .propose()
        .flush()
        .do((core) => core.progressOf(3)!.becomeProbe(5))
        .flush()
        .ack(1),
  },
});

rule('a heartbeat goes with the answer to a read', {
  holds: (n) => n.hear(3, { kind: 'readRequest', term: 2, token: 7 }).sends({ kind: 'heartbeat' }),
  yes: { 'if no append has told the follower of the commit': (n) => n.lead() },
  no: { otherwise: serving },
});

rule('a log begins after its second entry', {
  given: () => new LoneCore({}, { applied: 2 }),
  holds: (n) => n.core.prevIndex === 2,
  yes: {
    'if an older compaction follows the one to there': (n) =>
      n.do((core) => core.compact(2)).do((core) => core.compact(1)),
  },
  no: {
    'after the older one alone': (n) => n.do((core) => core.compact(1)),
  },
});
