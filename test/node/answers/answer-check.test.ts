// @shares-process
import t from '../../support/tap.ts';
import { Holds } from '../../../lib/node/holds/holds.ts';
import type { PeerReport } from '../../../protocol/peer/peer-report.ts';
import { AnswerCheck, type AnswerCheckDeps } from '../../../lib/node/answers/answer-check.ts';
import { bootstrapOf } from '../../../lib/node/options/options.ts';
import { silent } from '../../../lib/util/logger.ts';

t.test('answers that differ are a finding until they agree again', async (t) => {
  const config = bootstrapOf([1, 2, 3].map((id) => ({ id, peerAddress: `node${id}:1` })));
  const check = new AnswerCheck({
    holds: new Holds(),
    core: { config, role: 'leader' },
    state: { timeMs: 1000, answersHash: 7, machine: {}, effects: null },
    effectsExchange: {
      ask: (_peer: number, _index: number, done: (found: null) => void) => done(null),
      agreed: new Map(),
    },
    reports: { all: () => [], of: () => undefined },
    repair: { wantedIndex: 0 },
    wake: () => undefined,
    logger: silent,
    failed: () => t.fail('one against one decides nothing'),
  } as unknown as AnswerCheckDeps);
  check.applied(5);
  check.compare(2, { checkIndex: 5, answersHash: 8 } as PeerReport);
  t.match(check.findings(), [{ code: 'ANSWERS_DIFFER', peer: 2, message: /at entry 5/ }]);
  check.compare(2, { checkIndex: 5, answersHash: 7 } as PeerReport);
  t.strictSame(check.findings(), []);
});

t.test('of two voters, the follower stops only if it differs from its leader', async (t) => {
  const members = [1, 2, 3].map((id) => ({ id, peerAddress: `node${id}:1` }));
  const config = { ...bootstrapOf(members), voters: [1, 2], learners: [3] };
  const stops = (leader: number, differing: number): boolean => {
    let hasStopped = false;
    const check = new AnswerCheck({
      holds: new Holds(),
      core: { config, role: 'follower', leader, termAt: () => 1 },
      state: { timeMs: 1000, answersHash: 7, machine: {}, effects: null },
      effectsExchange: {
        ask: (_peer: number, _index: number, done: (found: null) => void) => done(null),
        agreed: new Map(),
      },
      reports: { all: () => [], of: () => undefined },
      repair: { wantedIndex: 0 },
      wake: () => undefined,
      logger: silent,
      failed: () => (hasStopped = true),
    } as unknown as AnswerCheckDeps);
    check.applied(5);
    check.compare(differing, { checkIndex: 5, answersHash: 8 } as PeerReport);
    return hasStopped;
  };
  t.ok(stops(1, 1));
  t.notOk(stops(1, 3), 'a faulty learner must not cost the cluster its majority');
  t.notOk(stops(0, 1), 'without a leader, both would stop');
});
