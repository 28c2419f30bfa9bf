// @shares-process
import t from '../../support/tap.ts';
import { Lane } from '../../../protocol/constants.ts';
import type { Driver } from '../../../lib/node/driver/driver.ts';
import { PeerEvents } from '../../../lib/node/driver/peer-events.ts';

t.test('reads and waits are repeated if their answers may be lost with a connection', async (t) => {
  const reads: number[] = [];
  const waits: number[] = [];
  const endWaits = (mayBeLost: (leader: number) => boolean): number =>
    waits.push(...[1, 2].filter(mayBeLost));
  const lanes = new PeerEvents({
    core: { answersLost: (peer: number) => reads.push(peer) },
    rounds: { peerUp: () => undefined },
    admin: { relay: { endWaits } },
  } as unknown as Driver);
  lanes.onRedialled(2, Lane.data);
  t.strictSame({ reads, waits }, { reads: [], waits: [2] }, 'answers to reads come on the other lane');
  lanes.onRedialled(2, Lane.control);
  t.strictSame({ reads, waits }, { reads: [2], waits: [2] });
});
