// @shares-process
import t from '../../../support/tap.ts';
import { Holds } from '../../../../lib/node/0-base/holds/holds.ts';
import type { PeerReport } from '../../../../protocol/peer/peer-report.ts';
import {
  AnswerCheck,
  type AnswerCheckDeps,
} from '../../../../lib/node/3-apply-writes/answers/answer-check.ts';
import type { AnsweredBy } from '../../../../lib/node/3-apply-writes/answers/divergence.ts';
import type { Difference } from '../../../../lib/node/3-apply-writes/answers/effects-exchange.ts';
import { bootstrapOf } from '../../../../lib/node/0-base/options/options.ts';
import { silent } from '../../../../lib/util/logger.ts';

t.test('answers that differ are a finding until they agree again', async (t) => {
  const config = bootstrapOf([1, 2, 3].map((id) => ({ id, peerAddress: `node${id}:1` })));
  const check = new AnswerCheck({
    loop: { notice: () => undefined },
    holds: new Holds(),
    core: { config, role: 'leader' },
    state: { timeMs: 1000, answersHash: 7, machine: {}, effects: null },
    effectsExchange: {
      ask: (_peer: number, _index: number, done: (found: null) => void) => done(null),
      agreed: new Map(),
    },
    reports: { all: () => [], of: () => undefined },
    stateRepair: { wantedIndex: 0 },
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
      loop: { notice: () => undefined },
      holds: new Holds(),
      core: { config, role: 'follower', leader, termAt: () => 1 },
      state: { timeMs: 1000, answersHash: 7, machine: {}, effects: null },
      effectsExchange: {
        ask: (_peer: number, _index: number, done: (found: null) => void) => done(null),
        agreed: new Map(),
      },
      reports: { all: () => [], of: () => undefined },
      stateRepair: { wantedIndex: 0 },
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

t.test("a former leader's answer counts even if it arrives after that node's restart", async (t) => {
  const config = bootstrapOf([1, 2, 3].map((id) => ({ id, peerAddress: `node${id}:1` })));
  const outcomeOf = (answeredBy: AnsweredBy): object => {
    const queries: ((found: Difference) => void)[] = [];
    const core = { config, role: 'follower', leader: 1, term: 1, termAt: () => 1 };
    const stateRepair = {
      wantedIndex: 0,
      begin: (_failure: Error, index: number) => (stateRepair.wantedIndex = index),
    };
    const check = new AnswerCheck({
      loop: { notice: () => undefined },
      id: 2,
      holds: new Holds(),
      core,
      connected: new Set([1]),
      log: { snapshots: {} },
      state: { appliedIndex: 5, timeMs: 1000, answersHash: 7, machine: {}, effects: { answeredIndex: 0 } },
      effectsExchange: {
        ask: (_peer: number, _index: number, done: (found: Difference) => void) => queries.push(done),
        agreed: new Map(),
      },
      reports: { all: () => [], of: () => undefined },
      stateRepair,
      wake: () => undefined,
      logger: silent,
    } as unknown as AnswerCheckDeps);
    check.applied(5);
    check.compare(1, { checkIndex: 5, answersHash: 8 } as PeerReport);
    Object.assign(core, { leader: 3, term: 2 });
    // A node that has just started reports no sum.
    check.compare(1, { checkIndex: 0, answersHash: 0 } as PeerReport);
    t.equal(check.holdsState, true, 'the node serves nothing while the query is open');
    queries[0]!({ index: 5, digest: 1, outcome: 'a', text: '', answeredBy });
    const findings = check.findings().map(({ code }) => code);
    return { repairs: stateRepair.wantedIndex, serves: !check.holdsState, findings };
  };
  t.strictSame(outcomeOf('other'), { repairs: 5, serves: false, findings: ['ANSWERS_DIFFER'] });
  t.strictSame(outcomeOf(null), { repairs: 0, serves: true, findings: [] }, 'no client had that result');
});
