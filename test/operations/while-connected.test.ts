// @shares-process
import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';

const { node, port } = await serveOneNode(t);
const client = Client.local(node);
const queue = client.queue('left');

const KINDS = [
  {
    words: 'pop left',
    path: 'stacks/left/pop',
    add: () => client.stack('left').push('taken'),
    take: () => client.stack('left').pop(),
  },
  {
    words: 'queue take left',
    path: 'queues/left/take',
    add: () => queue.push('taken'),
    take: async () => (await queue.take())?.value,
  },
];

t.test('what is taken while its caller leaves is delivered or goes back, over HTTP and RESP', async (t) => {
  for (const { words, path, add, take } of KINDS)
    for (const request of [
      `POST /v1/${path}?waitMs=30000 HTTP/1.1\r\nhost: localhost\r\n\r\n`,
      `${words} --wait 30s\r\n`,
    ])
      for (const turns of [0, 1, 2, 3, 4, 6, 10, 100]) {
        await add();
        const socket = connect(port, '127.0.0.1');
        await once(socket, 'connect');
        socket.write(request);
        for (let i = 0; i < turns; i++) await new Promise(setImmediate);
        const isDelivered = /"taken"|\ntaken\r/.test(await text(socket.end()));
        t.equal(
          await take(),
          isDelivered ? undefined : 'taken',
          `${request.split('\r')[0]} after ${turns} turns`,
        );
      }
});
