// @shares-process
// What takes seconds here is a name server, or a frozen node behind a host name.
import dns from 'node:dns';
import { once } from 'node:events';
import { createServer } from 'node:net';
import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { TcpChannel } from '../../lib/client/link/tcp-channel.ts';
import { authority, nodeCertificate } from '../transport/certificates/support/certificate-files.ts';
import { FakeCluster } from './support/fake-cluster.ts';

t.test('a slow name server does not prevent a connection', async (t) => {
  const { lookup } = dns;
  t.teardown(() => (dns.lookup = lookup));
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  let lookups = 0;
  dns.lookup = ((_host: string, options: dns.LookupOneOptions, callback: () => void) => {
    lookups++;
    setTimeout(() => {
      lookup('127.0.0.1', options, callback);
    }, 2100);
  }) as unknown as typeof lookup;
  const addresses = [`slow.test:${cluster.node(1).port}`];
  await using client = await Client.connect({ addresses, connectTimeoutMs: 60_000 });
  t.equal(await client.stack('a').push(1), 1);
  t.equal(lookups, 1);
});

t.test('a closed channel reports the end of its look-up', async (t) => {
  const { lookup } = dns;
  t.teardown(() => (dns.lookup = lookup));
  let finish!: (error: Error) => void;
  dns.lookup = ((_host: string, _options: unknown, callback: typeof finish) => {
    finish = callback;
  }) as unknown as typeof lookup;
  const channel = new TcpChannel('slow.test:1');
  const nothing = (): void => undefined;
  channel.open({ onOpen: nothing, onData: nothing, onDrain: nothing, onClose: nothing });
  channel.close();
  t.equal(channel.lookingUp, true);
  finish(new Error('not found'));
  t.equal(channel.lookingUp, false);
});

// Only Linux has all of 127.0.0.0/8 without further setup.
const skip = process.platform !== 'linux';
for (const isEncrypted of [false, true])
  t.test(
    `a frozen node does not block its host name ${isEncrypted ? 'with' : 'without'} TLS`,
    { skip },
    async (t) => {
      const { lookup } = dns;
      t.teardown(() => (dns.lookup = lookup));
      const { certificate: cert, key } = nodeCertificate();
      const cluster = await FakeCluster.start(1, 'fake', isEncrypted ? { cert, key } : null);
      t.teardown(() => cluster.close());
      const { port } = cluster.node(1);
      let frozenDials = 0;
      const frozen = createServer((socket) => {
        frozenDials++;
        socket.on('error', () => undefined).resume();
      }).listen(port, '127.0.0.2');
      t.teardown(() => frozen.close());
      await once(frozen, 'listening');
      const found = ['127.0.0.2', '127.0.0.1'].map((address) => ({ address, family: 4 }));
      dns.lookup = ((_host: string, _options: unknown, callback: (error: null, all: unknown) => void) => {
        setImmediate(callback, null, found);
      }) as unknown as typeof lookup;
      await using client = await Client.connect({
        addresses: [`service.test:${port}`],
        preferLeader: false,
        tls: isEncrypted && { ca: authority.certificate },
      });
      t.equal(await client.stack('a').push(1), 1);
      t.equal(frozenDials, 1);
    },
  );
