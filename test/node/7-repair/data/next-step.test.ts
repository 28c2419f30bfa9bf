// @shares-process
import t from '../../../support/tap.ts';
import { verdictOf } from '../../../../lib/node/7-repair/data/loss/verdict.ts';
import {
  nextStep,
  type RepairFacts,
  type RepairStep,
  STATE_DURING,
} from '../../../../lib/node/7-repair/data/next-step.ts';

const FLAGS = [
  'awaitsSnapshot',
  'isHalfChanged',
  'mayPass',
  'canRewind',
  'hasKeptState',
  'logHasPage',
  'snapshotHasPage',
  'isLeftBehind',
  'hasNoWayPast',
  'isSupplying',
  'isReplaying',
] as const;
const ALL = (['none', 'few', 'many'] as const).flatMap((badPages) =>
  Array.from({ length: 2 ** FLAGS.length }, (_, bits): RepairFacts => {
    const flags = Object.fromEntries(FLAGS.map((name, i) => [name, ((bits >> i) & 1) === 1]));
    return { ...(flags as Record<(typeof FLAGS)[number], boolean>), badPages };
  }),
);
const stepsIf = (holds: (facts: RepairFacts) => boolean): RepairStep[] =>
  [...new Set(ALL.filter(holds).map(nextStep))].sort();
const mayHeal = (facts: RepairFacts): boolean =>
  facts.awaitsSnapshot ||
  facts.isHalfChanged ||
  facts.hasKeptState ||
  facts.logHasPage ||
  facts.snapshotHasPage ||
  facts.isLeftBehind;

t.test('the steps for all combinations of facts', async (t) => {
  t.strictSame(
    stepsIf(() => true),
    Object.keys(STATE_DURING).sort(),
    'each is reached',
  );
  t.strictSame(
    stepsIf((facts) => facts.isHalfChanged),
    ['fetch a snapshot or stop', 'read again', 'rewind', 'try a snapshot first'],
  );
  t.notOk(stepsIf((facts) => !facts.canRewind).includes('rewind'));
  t.notOk(stepsIf(mayHeal).includes('wait for an operator'), 'healing comes first');
  t.strictSame(
    stepsIf((facts) => facts.hasNoWayPast && !mayHeal(facts)),
    ['wait for an operator'],
  );
  t.notOk(
    stepsIf((facts) => facts.badPages !== 'none' || facts.isSupplying || facts.isReplaying).includes('rest'),
  );
});

t.test('one member that may have answered a command prevents its refusal', async (t) => {
  const [unanswered, ofJob] = [{ unansweredThrough: 9 }, { canSkip: true }];
  t.equal(verdictOf([unanswered, unanswered]), 'refuse');
  t.equal(verdictOf([unanswered, {}]), 'wait');
  t.equal(verdictOf([unanswered, ofJob]), 'wait');
  t.equal(verdictOf([{ ...unanswered, ...ofJob }, ofJob]), 'skip lost values');
});
