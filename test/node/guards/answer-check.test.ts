import t from 'tap';
import type { PeerReport } from '../../../protocol/peer/peer-report.ts';
import { AnswerCheck, type AnswerCheckParts } from '../../../lib/node/guards/answer-check.ts';
import { bootstrapOf } from '../../../lib/node/options/options.ts';
import { silent } from '../../../lib/util/logger.ts';

t.test('answers that differ are a finding until they agree again', async (t) => {
  const config = bootstrapOf([1, 2, 3].map((id) => ({ id, peerAddress: `node${id}:1` })));
  const check = new AnswerCheck({
    core: { config, role: 'leader' },
    state: { timeMs: 1000, answersHash: 7 },
    reports: { all: () => [], of: () => undefined },
    logger: silent,
    failed: () => t.fail('one against one decides nothing'),
  } as unknown as AnswerCheckParts);
  check.applied(5);
  check.compare(2, { checkIndex: 5, answersHash: 8 } as PeerReport);
  t.match(check.findings(), [{ code: 'ANSWERS_DIFFER', peer: 2, message: /at entry 5/ }]);
  check.compare(2, { checkIndex: 5, answersHash: 7 } as PeerReport);
  t.same(check.findings(), []);
});
