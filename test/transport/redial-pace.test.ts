// @shares-process
import t from '../support/tap.ts';
import { RedialPace } from '../../lib/transport/redial-pace.ts';
import { type TcpTransportOptions, transportContext } from '../../lib/transport/transport-options.ts';

/** @param minRenewedAgeMs 0: every connection counts as one that worked */
function newPace(minRenewedAgeMs: number): RedialPace {
  const { limits } = transportContext({ limits: { minRenewedAgeMs } } as TcpTransportOptions);
  return new RedialPace(limits, () => 1);
}

const pauses = (pace: RedialPace, count: number): number[] =>
  Array.from({ length: count }, () => pace.next());

t.test('pauses get longer, and start again from the shortest after a connection has worked', async (t) => {
  const pace = newPace(0);
  t.strictSame(pauses(pace, 6), [50, 100, 200, 400, 800, 1000]);
  for (let outage = 0; outage < 5; outage++) {
    pace.connected();
    pace.lost();
    t.strictSame(pauses(pace, 7), [0, 1, 2, 4, 8, 50, 100]);
  }
});

t.test('a peer that ends every connection at once is not redialled without a pause', async (t) => {
  const pace = newPace(60_000);
  const cuts: boolean[] = [];
  for (let i = 0; i < 20; i++) {
    pace.connected();
    pace.lost();
    if (pace.next() > 0) cuts.push(pace.cutShort());
  }
  t.ok(cuts.length > 3);
  t.notOk(
    cuts.some((isCut, i) => isCut && cuts[i + 1] === true),
    'no two pauses in a row are cut short',
  );
});
