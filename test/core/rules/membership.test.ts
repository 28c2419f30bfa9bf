// @shares-process
import type { ConfigTarget } from '../../../lib/core/membership.ts';
import { LoneCore, THREE } from '../support/lone-core.ts';
import { rule } from '../support/rule.ts';

const accepts = ({ core }: LoneCore, target: Partial<ConfigTarget> = {}): boolean =>
  typeof core.proposeConfig({ ...core.config, copies: 3, ...target }, core.configIndex) === 'number';

rule('a node accepts a change of the copies', {
  yes: {
    'as the leader': (n) => accepts(n.lead()),
  },
  no: {
    'as a follower': (n) => accepts(n.follow()),
    'during a joint configuration': (n) => accepts(n.win().change([1, 2, 3])),
    'while its last change is not committed': (n) =>
      accepts(n.lead().do((core) => core.proposeFeatures(['a']))),
    'with more zones than there are': (n) => accepts(n.lead(), { zones: 2 }),
  },
});

const members = [1, 2, 3].map((id) => ({ id, peerAddress: `n${id}`, zone: `z${id}` }));

rule('before its first commit, a leader accepts', {
  given: () => new LoneCore({}, { bootstrap: { ...THREE, learners: [4], members } }).win(),
  yes: {
    'other copies and zones': (n) => accepts(n, { zones: 2 }),
  },
  no: {
    'a further voter': (n) => accepts(n, { voters: [1, 2, 3, 5] }),
    'another voter': (n) => accepts(n, { voters: [1, 2, 5] }),
    'a further learner': (n) => accepts(n, { learners: [4, 5] }),
    'another learner': (n) => accepts(n, { learners: [5] }),
  },
});

rule('a leader changes settings', {
  holds: (n) => typeof n.core.proposeAmendment({ index: 1, outcome: new Uint8Array(0) }) === 'number',
  yes: {
    'after the first commit of its term': (n) => n.lead(),
    'before it, if it begins the log': () =>
      new LoneCore({}, { termRuns: [], lastIndex: 0, sizes: [] }).win(),
  },
  no: {
    'before it otherwise': (n) => n.win(),
    'while its last change is not committed': (n) => n.lead().do((core) => core.proposeFeatures(['a'])),
  },
});

rule('a joint configuration ends', {
  given: () => new LoneCore().lead().propose().change([1, 2]),
  holds: (n) => n.core.config.outgoing.length === 0,
  yes: {
    'when it is committed': (n) => n.ack(1),
  },
  no: {
    'when the entry before it is': (n) => n.ack(1, 4),
  },
});

rule('a node has committed in its term', {
  holds: (n) => n.core.termCommitted,
  yes: {
    'as a leader whose first entry is committed': (n) => n.lead(),
  },
  no: {
    'before that': (n) => n.win(),
    'as a follower': (n) => n.follow(),
  },
});
