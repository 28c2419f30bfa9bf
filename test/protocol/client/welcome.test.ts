// @shares-process
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { VERSION } from '../../../lib/util/version.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { decodeWelcome, encodePreamble, encodeWelcome } from '../../../protocol/client/client-codec.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';

t.test("a node's welcome names its release", async (t) => {
  const cluster = await NodeCluster.start(t, 1, { clientPorts: 'open' });
  await cluster.settled();
  const socket = connect(cluster.clientPort(1), '127.0.0.1');
  socket.write(encodePreamble());
  const [bytes] = (await once(socket, 'data')) as [Buffer];
  socket.destroy();
  t.equal(decodeWelcome(bytes, 0, 4 + bytes.readUInt32LE(0)).release, VERSION);
});

t.test('a client refuses a node that is too old, and says so', async (t) => {
  const out = new ByteWriter();
  const limits = { maxFrameBytes: 1 << 20, maxWindow: 100 };
  encodeWelcome(out, { version: 1, clusterId: 'c', nodeId: 1, leader: null, ordered: true, ...limits });
  const welcome = out.take();
  const server = createServer((socket) =>
    socket
      .on('error', () => undefined)
      .end(welcome)
      .resume(),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  const addresses = [`127.0.0.1:${(server.address() as AddressInfo).port}`];
  await t.rejects(Client.connect({ addresses }), {
    code: 'INCOMPATIBLE_VERSION',
    message: /runs a version before 0\.14\.0, .* upgrade the nodes first/,
  });
});
