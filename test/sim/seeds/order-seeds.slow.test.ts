// @shares-process
import t from '../../support/tap.ts';
import { ClientSession } from '../../../lib/client/calls/client-session.ts';
import { orderChaos } from '../order/order-chaos.ts';

async function runSeeds(count: number): Promise<number> {
  let writes = 0;
  for (let seed = 1; seed <= count; seed++)
    writes += (await orderChaos(seed)).events.get('ordered writes') ?? 0;
  return writes;
}

t.test("each client's writes take effect in order, under all kinds of faults", async (t) => {
  const writes = await runSeeds(16);
  t.ok(writes > 1000, `${writes} writes`);
});

t.test('the check fails if commands name no predecessor', async (t) => {
  const distanceOf = Reflect.get(ClientSession.prototype, 'distanceOf');
  ClientSession.prototype.distanceOf = () => 0;
  t.teardown(() => (ClientSession.prototype.distanceOf = distanceOf));
  await t.rejects(runSeeds(100), { message: /took effect after write/ });
});
