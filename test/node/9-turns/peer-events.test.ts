// @shares-process
import t from '../../support/tap.ts';
import { Lane } from '../../../protocol/constants.ts';
import type { Driver } from '../../../lib/node/9-turns/driver.ts';
import { PeerEvents } from '../../../lib/node/9-turns/peer-events.ts';

t.test('waits are repeated if their answers may be lost with a connection', async (t) => {
  const waits: number[] = [];
  const endWaits = (mayBeLost: (leader: number) => boolean): number =>
    waits.push(...[1, 2].filter(mayBeLost));
  const lanes = new PeerEvents({
    links: { of: () => undefined },
    rounds: { peerUp: () => undefined },
    admin: { relay: { endWaits } },
  } as unknown as Driver);
  lanes.onRedialled(2, Lane.data);
  t.strictSame(waits, [2]);
  lanes.onRedialled(2, Lane.control);
  t.strictSame(waits, [2]);
});

t.test(
  'forwarded requests end when the leader replaces a connection that may have carried their replies',
  async (t) => {
    const ignore = (): void => undefined;
    const lost: number[] = [];
    const lanes = new PeerEvents({
      links: { of: () => ({}) },
      transport: { receivedBytes: (peer: number) => (peer === 2 ? 100 : 0) },
      forwarder: { lost: (peer: number) => lost.push(peer) },
      loop: { wake: ignore, notice: ignore },
      rounds: { peerUp: ignore },
      admin: { relay: { endWaits: ignore } },
    } as unknown as Driver);
    for (const peer of [2, 3]) lanes.onRedialled(peer, Lane.data);
    t.strictSame(lost, [2], 'replies wait for a first connection');
  },
);
