// @shares-process
import t from '../../../support/tap.ts';
import {
  nextStep,
  type ListedNode,
  type NextStep,
  positionOf,
} from '../../../../lib/node/optional/auto-id/next-step.ts';
import { bootstrapOf, nobody } from '../../../../lib/node/0-base/options/options.ts';
import type { Introduction } from '../../../../protocol/peer/introduction.ts';

const list = ['10.0.0.1:1', '10.0.0.2:1', '10.0.0.3:1'];
const members = list.map((peerAddress, i) => ({ id: i + 1, peerAddress }));

function from(place: number, over: Partial<Introduction>): ListedNode {
  const address = list[place - 1]!;
  return {
    address,
    said: {
      clusterId: 'wood',
      nodeId: place,
      incarnation: `data-${place}`,
      peerAddress: address,
      clientAddress: '',
      empty: false,
      config: bootstrapOf(members),
      configIndex: 0,
      ...over,
    },
  };
}
const undecided = (place: number, over: Partial<Introduction> = {}): ListedNode =>
  from(place, { nodeId: 0, empty: true, config: nobody, ...over });
const silent = (place: number): ListedNode => ({
  address: list[place - 1]!,
  said: `no answer from ${place}`,
});

const third = (answers: readonly ListedNode[], isLate = false): NextStep =>
  nextStep({ position: 3, clusterId: 'wood' }, answers, isLate);

t.test('a new cluster begins when all its nodes have answered', async (t) => {
  t.match(third([undecided(1), silent(2)], true), { kind: 'wait', why: 'no answer from 2' });
  t.strictSame(third([undecided(1), undecided(2)]), { kind: 'initial', id: 3 });
});

t.test('the last node of a new cluster joins the others, which are already running', async (t) => {
  t.strictSame(third([from(1, { hasMet: false, configIndex: 3 }), undecided(2)]), { kind: 'initial', id: 3 });
  t.strictSame(third([from(1, { hasMet: false }), from(2, { hasMet: false })]), { kind: 'initial', id: 3 });
});

t.test('a node that one of the others has met has lost its data', async (t) => {
  const met = from(1, { hasMet: true });
  t.match(third([met, silent(2)]), { kind: 'joining', members: [{ nodeId: 1 }] });
  t.match(third([met, from(2, { hasMet: false })]), { kind: 'joining', members: [{}, {}] });
  t.match(third([from(1, {}), undecided(2)]), { kind: 'joining' }, 'a node that does not say');
  const restored = from(1, { clusterId: 'other', hasMet: false });
  t.match(third([restored, silent(2)]), { kind: 'joining' }, 'a cluster that did not begin with this list');
});

t.test('a node that may never have taken part waits for all answers, but not forever', async (t) => {
  const answers = [from(1, { hasMet: false }), silent(2)];
  t.match(third(answers), { kind: 'wait' });
  t.match(third(answers, true), { kind: 'joining' });
});

t.test('a node that is not in the list belongs to a running cluster or to none', async (t) => {
  const other = (answers: readonly ListedNode[]): NextStep =>
    nextStep({ position: 0, clusterId: 'wood' }, answers, false);
  t.match(other([from(1, {}), silent(2), silent(3)]), { kind: 'joining' });
  t.match(other([undecided(1), undecided(2), undecided(3)]), { kind: 'wait', why: /nodes that are all in/ });
});

t.test('errors describe mistakes in the list', async (t) => {
  t.match(third([undecided(1), undecided(2, { clusterId: 'x' })]), {
    kind: 'wait',
    why: /a different cluster list/,
  });
  const waiting = undecided(2, { nodeId: 7 });
  t.match(third([undecided(1), waiting]), { kind: 'wait', why: /node 7 .* is itself waiting to be added/ });
  t.throws(() => third([from(1, { clusterId: 'x' }), from(2, { clusterId: 'y' })]), {
    code: 'WRONG_CLUSTER',
    message: /node 1 to x, node 2 to y/,
  });
});

t.test('the place in the list does not depend on how an address is written', async (t) => {
  t.equal(positionOf('10.0.0.2:1', list), 2);
  t.equal(positionOf('[::1]:1', ['[0:0:0:0:0:0:0:1]:1']), 1);
  t.equal(positionOf('10.0.0.4:1', list), 0);
});
