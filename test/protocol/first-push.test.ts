// @shares-process
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { Client } from '../../lib/index.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';
import t from '../support/tap.ts';

t.test('a node answers the push in PROTOCOL.md with exactly the bytes shown', async (t) => {
  const section = readFileSync('protocol/PROTOCOL.md', 'utf8')
    .split('\n## ')
    .find((text) => text.startsWith('One push'))!;
  const [request, response] = [...section.matchAll(/```text\n([^`]+)```/g)].map(([, block]) =>
    Buffer.from(block!.replaceAll(/ {2}.*|\s/g, ''), 'hex'),
  );
  t.match(section, `these ${request!.length} bytes`);

  const { node, port } = await serveOneNode(t);
  await node.ready();
  const socket = connect(port, '127.0.0.1').end(request!);
  const received = Buffer.concat((await socket.toArray()) as Buffer[]);
  t.equal(received[4], 0x80, 'the first frame is a welcome');
  t.equal(received.subarray(-response!.length).toString('hex'), response!.toString('hex'));
  t.equal(await Client.local(node).stack('oak').pop(), 10);
});
