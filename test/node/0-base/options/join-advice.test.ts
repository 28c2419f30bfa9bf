// @shares-process
import t from '../../../support/tap.ts';
import { JoinAdvice } from '../../../../lib/node/0-base/options/join-advice.ts';
import { bootstrapOf, nobody } from '../../../../lib/node/0-base/options/options.ts';
import type { Introduction } from '../../../../protocol/peer/introduction.ts';

const member = (
  nodeId: number,
  clientAddress: string,
  config = bootstrapOf([{ id: 1, peerAddress: 'a:1' }]),
) => ({ nodeId, clientAddress, peerAddress: '10.0.0.1:1', config }) as Introduction;

t.test('the suggested command names a member that can be reached', async (t) => {
  const advice = new JoinAdvice(4, '10.0.0.4:1');
  t.equal(advice.text, 'cordwood member add 4 10.0.0.4:1');
  advice.met(member(9, 'x:1', nobody));
  t.notOk(advice.isComplete, 'one that waits itself is no member');
  advice.met(member(1, '127.0.0.1:2'));
  t.equal(advice.text, 'cordwood member add 4 10.0.0.4:1 --addr 127.0.0.1:2 on the host of node 1');
  advice.met(member(2, '10.0.0.2:2'));
  advice.met(member(3, '10.0.0.3:2'));
  t.equal(advice.text, 'cordwood member add 4 10.0.0.4:1 --addr 10.0.0.2:2');
});

t.test('a node at the address of a member replaces it', async (t) => {
  const advice = new JoinAdvice(4, '10.0.0.3:1');
  const members = [1, 2, 3].map((id) => ({ id, peerAddress: `10.0.0.${id}:1` }));
  advice.met(member(1, '10.0.0.1:2', bootstrapOf(members)));
  t.equal(advice.text, 'cordwood member replace 3 4 --addr 10.0.0.1:2');
});
