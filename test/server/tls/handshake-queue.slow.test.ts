// @shares-process
// Clients whose TLS handshakes wait for their turn.
import { once } from 'node:events';
import { Socket } from 'node:net';
import t from '../../support/tap.ts';
import { nameRemote, remoteOf } from '../../../lib/server/proxies.ts';
import { FairQueue, Handshakes } from '../../../lib/server/tls/handshakes.ts';
import { TlsAcceptor } from '../../../lib/transport/tls/tls-acceptor.ts';
import { readEarly } from '../../../lib/transport/tls/tls-socket.ts';
import { socketPair } from '../../support/socket-pair.ts';

t.test('parties take turns, and the newest item of each comes first', (t) => {
  const queue = new FairQueue<string>();
  for (const item of ['a1', 'a2', 'a3', 'b1', 'b2', 'c1']) queue.add(item[0]!, item);
  queue.remove('b', 'b2');
  queue.remove('b', 'b2');
  queue.remove('none', 'x');
  const taken: (string | undefined)[] = [];
  while (!queue.isEmpty) taken.push(queue.dequeue());
  t.strictSame(taken, ['a3', 'b1', 'c1', 'a2', 'a1']);
  t.equal(queue.dequeue(), undefined);
  t.end();
});

t.test('thousands of removed items leave no memory behind', (t) => {
  const queue = new FairQueue<number>();
  const count = 10_000;
  for (let i = 0; i < count; i++) queue.add('a', i);
  for (let i = 1; i < count; i++) queue.remove('a', i);
  t.equal(queue.dequeue(), 0);
  t.ok(queue.isEmpty);
  t.end();
});

t.test('all addresses of one IPv6 network count as one party', async (t) => {
  const { accept } = TlsAcceptor.prototype;
  t.teardown(() => {
    TlsAcceptor.prototype.accept = accept;
  });
  const begun: string[] = [];
  TlsAcceptor.prototype.accept = (socket) => void begun.push(remoteOf(socket).address);
  const handshakes = new Handshakes({}, false, () => undefined);
  t.teardown(() => handshakes.destroyUnfinished());
  const many = Array.from({ length: 30 }, (_, i) => `2001:db8::${i + 1}`);
  for (const address of [...many, '2001:db8:0:1::1']) {
    const socket = new Socket();
    nameRemote(socket, { address, port: 1 });
    handshakes.open(socket, Buffer.of(0x16), 60_000, () => undefined);
  }
  while (begun.length < 31) await new Promise(setImmediate);
  t.ok(begun.indexOf('2001:db8:0:1::1') < 2);
});

t.test('data that arrives during the wait is kept, and a client that leaves is noticed', async (t) => {
  const { accepted: near, dialled: far } = await socketPair(t);
  const stop = readEarly(near, Buffer.from('he'));
  far.write('ll');
  await once(near, 'data');
  stop();
  far.write('o');
  let text = '';
  near.on('data', (chunk: Buffer) => (text += chunk.toString())).resume();
  while (text !== 'hello') await once(near, 'data');
  near.removeAllListeners('data');
  near.pause();
  readEarly(near, Buffer.alloc(0));
  far.end();
  await once(near, 'close');
  t.ok(near.destroyed);
});
