// @shares-process
// Replies to requests whose bodies are not read to their end.
import { connect } from 'node:net';
import t from '../../support/tap.ts';
import { openServer } from '../support/open-server.ts';

const CHUNK = Buffer.from(`10000\r\n${'x'.repeat(0x10000)}\r\n`);

/** Sends `head` and a body that does not end; resolves to what came back by the time the connection is closed. */
function upload(port: number, head: string, chunk: Uint8Array): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1');
    let text = '';
    socket.setEncoding('latin1').on('data', (data: string) => (text += data));
    socket.on('error', () => {});
    socket.on('close', () => resolve(text));
    socket.write(head);
    const more = (): void => {
      // Who has the whole reply stops sending.
      if (text.endsWith('}\n') || socket.destroyed) socket.end();
      else if (socket.write(chunk)) setImmediate(more);
      else socket.once('drain', more);
    };
    more();
  });
}

t.test('the reply to a refused upload arrives before the connection is reset', async (t) => {
  const { port } = await openServer(t);
  const post = 'POST /sPush HTTP/1.1\r\nHost: localhost\r\n';
  for (const [name, head, status] of [
    ['too large, in chunks', `${post}Transfer-Encoding: chunked\r\n\r\n`, '413'],
    ['too large, as it says', `${post}Content-Length: 1000000000\r\n\r\n`, '413'],
    ['a bad header', `${post}X-Timeout-Ms: soon\r\nTransfer-Encoding: chunked\r\n\r\n`, '400'],
    [
      'no such path',
      `${post.replace('sPush', 'x')}Connection: close\r\nContent-Length: 1000000000\r\n\r\n`,
      '404',
    ],
  ] as const) {
    for (let i = 0; i < 10; i++) {
      const answer = await upload(port, head, CHUNK);
      t.equal(answer.slice(9, 12), status, name);
      t.match(answer, /\r\nconnection: close\r\n[^]*"outcome":"not_applied"}}\n$/i, name);
    }
  }
});
