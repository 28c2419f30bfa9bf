import t from 'tap';
import { Lane } from '../../../protocol/constants.ts';
import type { Driver } from '../../../lib/node/driver/driver.ts';
import { PeerEvents } from '../../../lib/node/driver/peer-events.ts';

t.test('reads are repeated if their answers may be lost with a connection to the leader', async (t) => {
  const lost: number[] = [];
  const lanes = new PeerEvents({
    core: { answersLost: (peer: number) => lost.push(peer) },
  } as unknown as Driver);
  lanes.onRedialled(2, Lane.data);
  t.same(lost, [], 'answers to reads come on the other lane');
  lanes.onRedialled(2, Lane.control);
  t.same(lost, [2]);
});
