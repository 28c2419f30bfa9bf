// @shares-process
import t from '../../../support/tap.ts';
import { Status } from '../../../../protocol/constants.ts';
import {
  type AnswerFacts,
  answersHold,
  type AnswersHoldDeps,
} from '../../../../lib/node/3-apply-writes/answers/answers-hold.ts';
import { Holds } from '../../../../lib/node/0-base/holds/holds.ts';

const AGREED: AnswerFacts = {
  limit: Infinity,
  holdsState: false,
  holdsSnapshots: false,
  refusesCommands: false,
  isWrong: false,
  isInDoubt: false,
  mayDiffer: false,
  chosenNode: undefined,
  awaitsComparison: () => false,
};

function holdsWith(
  facts: Partial<AnswerFacts>,
  { checkIndex = 0, match = 9, isStable = false, isChecking = false } = {},
): Holds {
  const deps = {
    answerRecorder: { isChecking },
    core: { lastIndex: 9, progressOf: () => ({ match }) },
    machine: { isStable },
    reports: { of: () => ({ checkIndex }) },
  };
  const holds = new Holds();
  holds.register(answersHold({ ...AGREED, ...facts }, deps as unknown as AnswersHoldDeps));
  return holds;
}

t.test('each degree of doubt has its own restrictions', async (t) => {
  const restrictions = (holds: Holds): string[] => [
    ...(
      ['stopsReads', 'stopsSnapshots', 'stopsLeading', 'stopsLastSnapshot', 'stopsNewVersion'] as const
    ).filter((check) => holds[check]),
    ...(['catch-up', 'repair', 'completion', 'backup'] as const).filter((purpose) =>
      holds.stopsSending(purpose),
    ),
  ];
  t.strictSame(restrictions(holdsWith({})), []);
  t.strictSame(restrictions(holdsWith({ holdsState: true })), ['stopsReads']);
  t.strictSame(restrictions(holdsWith({ holdsSnapshots: true })), ['stopsSnapshots', 'repair', 'backup']);
  t.strictSame(restrictions(holdsWith({ isWrong: true })), ['stopsLeading']);
  t.strictSame(restrictions(holdsWith({ isInDoubt: true })), ['stopsLastSnapshot']);
  t.strictSame(restrictions(holdsWith({ mayDiffer: true })), ['completion']);
  t.strictSame(restrictions(holdsWith({ chosenNode: 2 })), ['catch-up']);
  t.strictSame(restrictions(holdsWith({}, { isChecking: true })), ['stopsNewVersion']);
  t.equal(holdsWith({ limit: 4 }).applyLimit, 4);
  t.equal(holdsWith({ limit: 4, holdsState: true }).applyLimit, 0);
});

t.test("divergence refuses only the commands of a user's machine", async (t) => {
  const refusalFor = (isStable: boolean): unknown =>
    holdsWith({ refusesCommands: true }, { isStable }).commandCheck!(Uint8Array.of(1), 0, 1);
  t.equal(holdsWith({}).commandCheck, null);
  t.match(refusalFor(false), {
    status: Status.busy,
    message: /nodes disagree about this state machine/,
  });
  t.equal(refusalFor(true), null);
});

t.test('a new version stops waiting only for an up-to-date member that has nothing to compare', async (t) => {
  const pending = { awaitsComparison: () => true };
  t.notOk(holdsWith({}).newVersionAwaits(2, false));
  t.ok(holdsWith(pending).newVersionAwaits(2, false));
  t.notOk(holdsWith(pending).newVersionAwaits(2, true));
  t.ok(holdsWith(pending, { checkIndex: 3 }).newVersionAwaits(2, true));
  t.ok(holdsWith(pending, { match: 8 }).newVersionAwaits(2, true));
  t.ok(holdsWith({ ...pending, holdsSnapshots: true }).newVersionAwaits(2, true));
});
