// @shares-process
import { createServer, type AddressInfo } from 'node:net';
import { once } from 'node:events';
import t from '../support/tap.ts';
import { refusal } from '../../lib/server/arrivals/sniff.ts';
import { askIntroduction } from '../../lib/transport/ask-introduction.ts';
import { foreignAnswer } from '../../lib/transport/dial-fault.ts';
import { start } from './support/transport-pair.ts';

const CASES: readonly (readonly [string, RegExp])[] = [
  [refusal('peer') as string, /that port is a node's client port; use the node's peer port instead/],
  ['HTTP/1.1 400 Bad Request\r\n\r\n', /another program answers there: "HTTP\/1\.1 400 Bad Request"$/],
];

for (const [answer, said] of CASES) {
  t.test(`an address where something else answers: ${answer.slice(0, 8)}`, async (t) => {
    const server = createServer((socket) => {
      socket.on('error', () => undefined);
      socket.once('data', () => socket.end(answer));
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => server.close());
    const peerAddress = `127.0.0.1:${(server.address() as AddressInfo).port}`;

    const { events, transport } = await start(t, 1);
    transport.setPeers([{ id: 2, peerAddress }]);
    await events.until(() => events.of('rejected').length > 0);
    t.match(events.of('rejected'), [{ peer: 2, detail: said }]);
    t.match(transport.refusalOf?.(2), { message: said }, 'which is what `cordwood explain` tells');

    await t.rejects(askIntroduction(peerAddress, { timeoutMs: 5000 }), {
      code: 'PROTOCOL_ERROR',
      message: said,
    });
  });
}

t.test('frames and broken pieces of them are not taken for text', async (t) => {
  for (const bytes of [[], [0x48], [12, 0, 0, 0, 2], [0x16, 3, 1, 0, 0x41]])
    t.equal(foreignAnswer(Uint8Array.from(bytes)), null);
});
