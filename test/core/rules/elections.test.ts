// @shares-process
import { LoneCore, THREE } from '../support/lone-core.ts';
import { rule } from '../support/rule.ts';
import { T } from '../support/trio.ts';

const campaignsSoon = ({ state }: LoneCore): boolean => state.electionDeadlineMs < state.nowMs + T / 2;

const withVoters = (voters: number[], outgoing: number[] = []): LoneCore =>
  new LoneCore({ leases: true }, { bootstrap: { ...THREE, voters, outgoing } });

function movesDeadline(n: LoneCore, action: () => unknown): boolean {
  const before = n.state.electionDeadlineMs;
  action();
  return n.state.electionDeadlineMs !== before;
}

rule('a node votes', {
  yes: {
    'for an equal log': (n) => n.grants(),
    'once a later term has ended that of its leader': (n) => n.follow().hearOfTerm(2).grants(),
    'again for the node that has become its leader': (n) =>
      n.ask({}, 1).heartbeat().flush().ask({ term: 2 }, 1).sends({ granted: true }),
    'in a transfer, although it has promised a lease': () =>
      new LoneCore({ leases: true }).follow().grants({ transfer: true }),
  },
  no: {
    'for a shorter log': (n) => n.grants({ lastIndex: 1 }),
    'in an earlier term': (n) => n.hearOfTerm(3).grants({ term: 2 }),
  },
});

rule('with leases, a node that has just started votes', {
  holds: (n) => n.grants(),
  yes: {
    'as the only voter': () => withVoters([2]),
  },
  no: {
    'as the first of two voters': () => withVoters([2, 3]),
    'beside the only voter': () => withVoters([3]),
    'while it is becoming the only voter': () => withVoters([2], [1, 2]),
  },
});

rule('a node grants a pre-vote for its present term', {
  holds: (n) => n.grants({ pre: true, term: 2 }),
  yes: {
    'if it has not voted': (n) => n.hearOfTerm(2),
    'if it has voted for the same node': (n) => n.ask(),
  },
  no: {
    'if it has voted for another': (n) => n.ask({}, 1).wait(T),
    'if the term has had a leader': (n) => n.heartbeat(2).wait(T),
    'once that term is over': (n) => n.hearOfTerm(3),
    'in quarantine': (n) => n.hearOfTerm(2).quarantine(),
  },
});

rule('a node that asks for pre-votes gives way to a rival with a higher id', {
  given: () => new LoneCore().timeOut(),
  yes: {
    'that is in a later term': (n) => n.grants({ pre: true, term: 3 }),
    'that has a longer log': (n) => n.grants({ pre: true, lastIndex: 3 }),
    'that has a newer log': () => new LoneCore().hearOfTerm(2).timeOut().grants({ pre: true, lastTerm: 2 }),
    'after a while': (n) => n.wait(50).grants({ pre: true }),
    'once it has given up': (n) => n.hearOfTerm(2).grants({ pre: true }),
    'once its own election is overdue': (n) => n.campaign().wait(200).grants({ pre: true }),
  },
  no: {
    'that is its equal': (n) => n.grants({ pre: true }),
  },
});

rule('a candidate wins', {
  given: () => new LoneCore().campaign(),
  holds: (n) => n.core.role === 'leader',
  yes: {
    'with the vote of a node whose refusal of a pre-vote comes late': (n) =>
      n.vote(1, false, true).vote(1, true),
  },
  no: {
    'with a pre-vote for the next term': (n) => n.vote(1, true, true, 3).vote(3, false),
    'with the second answer of a node': (n) => n.vote(1, false).vote(1, true),
  },
});

rule('a node campaigns soon', {
  holds: campaignsSoon,
  yes: {
    'if it is told to and has no leader': (n) => n.do((core) => core.campaignSoon()),
    'if its leader refuses connections': (n) => n.follow().do((core) => core.leaderConnectionRefused(1)),
    'after split votes': (n) => n.campaign().vote(1, false).vote(3, false),
    'if only the leader that it missed two campaigns ago has not refused': (n) =>
      n.follow().timeOut().campaign().vote(3, false),
  },
  no: {
    'if it is told to and has a leader': (n) => n.follow().do((core) => core.campaignSoon()),
    'if it is told to and has just voted': (n) => n.ask().do((core) => core.campaignSoon()),
    'if a leader with a lease refuses connections': () =>
      new LoneCore({ leases: true }).follow().do((core) => core.leaderConnectionRefused(1)),
    'after ten quick campaigns in vain': () => {
      const n = new LoneCore({ lostLeaderDelayMs: 0.1 }).do((core) => core.campaignSoon());
      for (let i = 0; i < 10; i++) n.timeOut();
      return n;
    },
    'after a failed transfer': (n) =>
      n.hear(1, { kind: 'timeoutNow', term: 1 }).flush().vote(1, false).vote(3, false),
    'as the only voter of one half': () => withVoters([2], [1, 2]),
  },
});

rule('the election timer changes', {
  yes: {
    'when the leader is deposed': (n) => movesDeadline(n.follow(), () => n.hearOfTerm(2)),
    'when a candidacy ends': (n) => movesDeadline(n.campaign(), () => n.hearOfTerm(3)),
  },
  no: {
    'for further refused connections': (n) => {
      const refuse = (): LoneCore => n.do((core) => core.leaderConnectionRefused(1));
      n.follow();
      return movesDeadline(refuse(), () => Array.from({ length: 100 }, refuse));
    },
    'for a later term alone': (n) => movesDeadline(n, () => n.hearOfTerm(2)),
    'for a refusal from a later term': (n) => movesDeadline(n, () => n.vote(1, false, true, 2)),
  },
});

rule('the pauses between quick campaigns keep growing', {
  given: () => new LoneCore().follow().do((core) => core.leaderConnectionRefused(1)),
  holds: (n) => n.state.quickAttempts > 0,
  yes: {
    'after split votes': (n) => n.campaign().vote(3, false),
  },
});

rule('a node that has lost its leader asks for pre-votes at once', {
  holds: (n) => n.tick(20).core.role === 'preCandidate',
  yes: {
    'without leases': (n) => n.do((core) => core.campaignSoon()),
  },
  no: {
    'while it may have promised a lease': () =>
      new LoneCore({ leases: true }).do((core) => core.campaignSoon()),
  },
});

rule('a leader that has stepped down campaigns again', {
  given: () => new LoneCore().lead(),
  holds: (n) => n.timeOut().core.role === 'preCandidate',
  yes: {
    'after an election timeout': (n) => n.do((core) => core.stepDown()),
    'after it has sat out': (n) => n.do((core) => core.stepDown(3 * T)).timeOut(),
  },
  no: {
    'while it sits out': (n) => n.do((core) => core.stepDown(3 * T)),
  },
});

rule('a leader has a lease', {
  given: () => new LoneCore({ leases: true }),
  holds: (n) =>
    n
      .wait(1)
      .heartbeatAck(1)
      .heartbeatAck(3)
      .heartbeatAck(1, 0)
      .heartbeatAck(3, 0)
      .core.leaseUntil(() => T) > n.state.nowMs,
  yes: {
    'even if older acks come last': (n) => n.lead(),
  },
  no: {
    'before the first commit of its term': (n) => n.win(),
    'while a transfer waits for its target': (n) =>
      n
        .lead()
        .propose()
        .do((core) => core.transfer(1)),
    'before it is elected, even as the only voter': () => withVoters([2]),
  },
});

rule('a transfer begins', {
  holds: (n) => n.core.transferring,
  yes: {
    'to another voter': (n) => n.lead().do((core) => core.transfer(1)),
  },
  no: {
    'on a follower': (n) => n.follow().do((core) => core.transfer(3)),
    'to the leader itself': (n) => n.lead().do((core) => core.transfer(2)),
    'to a node that is no member': (n) => n.lead().do((core) => core.transfer(9)),
    'without a target, if all voters are silent': (n) =>
      n
        .lead()
        .wait(2 * T)
        .do((core) => core.transfer(0)),
  },
});

rule('a transfer without a target goes to node 3', {
  given: () => new LoneCore().lead(),
  holds: (n) => n.core.transfer(0) === 3,
  yes: {
    'if node 1 is a learner': () =>
      new LoneCore({}, { bootstrap: { ...THREE, voters: [2, 3], learners: [1] } }).lead(),
    'if node 1 is silent': (n) => n.wait(T).heartbeatAck(3),
    'if node 1 is as far, but in quarantine': (n) => n.propose().lostLog(1).ack(1, 3),
  },
  no: {
    'if node 1 is as good': (n) => n,
  },
});

rule('a leader has handed over', {
  holds: (n) => n.core.hasHandedOver,
  yes: {
    'once it has asked its successor': (n) => n.lead().do((core) => core.transfer(1)),
  },
  no: {
    'before that': (n) => n.lead(),
    'after its term': (n) =>
      n
        .lead()
        .do((core) => core.transfer(1))
        .heartbeat(3),
  },
});

rule('a transfer continues', {
  given: () =>
    new LoneCore()
      .lead()
      .propose()
      .do((core) => core.transfer(1)),
  holds: (n) => n.core.transferring,
  yes: {
    'if another node loses its log': (n) => n.lostLog(3),
  },
  no: {
    'if its target does': (n) => n.lostLog(1),
  },
});

rule('a leader stays', {
  given: () => new LoneCore().lead(),
  holds: (n) => n.core.role === 'leader',
  yes: {
    'if it is told to campaign': (n) => n.hear(1, { kind: 'timeoutNow', term: 2 }),
    'if it is sent a snapshot': (n) => n.install(),
    'after a failed transfer, while its removal is not committed': (n) =>
      n
        .change([1, 3])
        .ack(1, 4)
        .ack(3, 4)
        .do((core) => core.transfer(1))
        .wait(T)
        .heartbeatAck(1)
        .heartbeatAck(3)
        .tick(),
  },
  no: {
    'if it steps down': (n) => n.do((core) => core.stepDown()),
  },
});

rule('a follower keeps its leader', {
  given: () => new LoneCore().follow(),
  holds: (n) => n.core.leader === 1,
  yes: {
    'if it is told to step down': (n) => n.do((core) => core.stepDown()),
    'if a former leader sends a snapshot': (n) => n.heartbeat(2).do((core) => core.snapshotTraffic(3, 1)),
  },
});

rule('the clock moves', {
  holds: (n) => n.state.nowMs !== 0,
  yes: {
    forward: (n) => n.wait(1),
  },
  no: {
    back: (n) => n.wait(-1),
  },
});

rule('a node needs no pre-votes', {
  holds: (n) => n.timeOut().core.role === 'candidate',
  yes: { 'as the only voter': () => withVoters([2]) },
  no: { 'as one of three': (n) => n },
});
