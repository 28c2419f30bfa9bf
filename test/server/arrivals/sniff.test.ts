// @shares-process
import t from '../../support/tap.ts';
import { refusal, sniff, SNIFF_BYTES } from '../../../lib/server/arrivals/sniff.ts';
import { CLIENT_MAGIC, PEER_MAGIC } from '../../../protocol/constants.ts';
import fc from '../../support/fast-check.ts';

const METHODS = ['GET', 'POST', 'PUT', 'HEAD', 'DELETE', 'OPTIONS', 'PATCH', 'TRACE', 'CONNECT'];

t.test('each protocol is recognised by its first bytes', async (t) => {
  t.equal(sniff(CLIENT_MAGIC), 'binary');
  t.equal(sniff(PEER_MAGIC), 'peer');
  for (const method of METHODS) {
    t.equal(sniff(Buffer.from(`${method} / HTTP/1.1\r\n`)), 'http', method);
    t.equal(sniff(Buffer.from(`\r\n${method} / HTTP/1.1\r\n`)), 'http', `an empty line, ${method}`);
  }
  for (const method of ['GETX', 'PROPFIND', 'M-SEARCH']) {
    t.equal(sniff(Buffer.from(`${method} / HTTP/1.1`)), 'http', method);
    t.equal(sniff(Buffer.from(`${method} http://localhost/`)), 'http', method);
  }
  t.equal(sniff(Uint8Array.of(0x16, 0x03, 0x01, 0x02, 0x00)), 'tls');
  t.equal(sniff(Buffer.from('PRI * HTTP/2.0')), 'http2');
});

t.test('commands of Redis clients and typed lines are RESP', async (t) => {
  for (const text of ['*1\r\n', 'PUSH 1 10\n', 'get x', 'PING\r\n', '\n\nping\n', 'a'.repeat(SNIFF_BYTES)])
    t.equal(sniff(Buffer.from(text)), 'resp', JSON.stringify(text));
  for (const text of ['*', 'hello', '\n']) t.equal(sniff(Buffer.from(text)), 'more', JSON.stringify(text));
});

t.test('similar bytes are not taken for a known protocol', async (t) => {
  for (const text of ['*x', '\r\n\u0001', '{"a":1}', 'SSH-2.0-'])
    t.equal(sniff(Buffer.from(text)), 'other', JSON.stringify(text));
});

t.test('the result is "more" exactly if the bytes can still become a known protocol', async (t) => {
  const openings = [
    CLIENT_MAGIC,
    PEER_MAGIC,
    ...METHODS.flatMap((method) => [`${method} `, `\r\n${method} `]).map((text) => Buffer.from(text)),
  ];
  for (const opening of openings) {
    for (let length = 0; length < opening.length; length++) {
      t.equal(
        sniff(opening.subarray(0, length)),
        'more',
        `${length} bytes of ${Buffer.from(opening).toString()}`,
      );
    }
  }
});

t.test('the result for any bytes is final, and comes after a limited number of bytes', async (t) => {
  const bytes = fc.uint8Array({ maxLength: 12 });
  const likely = fc.tuple(
    fc.constantFrom('GET', '\r', '\r\nOPTIO', 'POS', 'PRI * HTT', '\x16', 'CONNECT'),
    bytes,
  );
  await fc.assert(
    fc.property(
      fc.oneof(
        bytes,
        likely.map(([text, tail]) => Buffer.concat([Buffer.from(text), tail])),
      ),
      (input) => {
        let decided: string | null = null;
        for (let length = 0; length <= input.length; length++) {
          const now = sniff(input.subarray(0, length));
          if (decided !== null && now !== decided) return false;
          if (now !== 'more') decided = now;
          if (length >= SNIFF_BYTES && now === 'more') return false;
        }
        return true;
      },
    ),
  );
  t.pass();
});

t.test('a refusal is always one line', async (t) => {
  for (const protocol of ['tls', 'http2', 'peer', 'more', 'other'] as const) {
    const line = String(refusal(protocol));
    t.match(line, /^cordwood: this port speaks HTTP and the Cordwood binary protocol/);
    t.equal(line.indexOf('\n'), line.length - 1);
  }
  t.match(refusal('tls'), /https/);
});
