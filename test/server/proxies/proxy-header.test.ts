// @shares-process
import t from '../../support/tap.ts';
import { readProxyHeader } from '../../../lib/server/proxies.ts';
import { headerV2 } from '../support/proxy-header.ts';

const V1 = Buffer.from('PROXY TCP4 192.0.2.7 10.0.0.1 4711 80\r\n');
const V1_IPV6 = Buffer.from('PROXY TCP6 2001:db8::7 2001:db8::1 4711 80\r\n');

t.test('headers of both versions are read, in any pieces', async (t) => {
  const cases: [Buffer, string | null][] = [
    [V1, '192.0.2.7'],
    [V1_IPV6, '2001:db8::7'],
    [Buffer.from('PROXY UNKNOWN\r\n'), null],
    [Buffer.from('PROXY UNKNOWN ffff::1 ffff::2 1 2\r\n'), null],
    [headerV2('192.0.2.7', 4711), '192.0.2.7'],
    [headerV2('2001:db8::7', 4711), '2001:db8::7'],
    [headerV2('::ffff:192.0.2.7', 4711), '192.0.2.7'],
    [headerV2('192.0.2.7', 4711, { extra: Buffer.alloc(600) }), '192.0.2.7'],
    [headerV2('192.0.2.7', 4711, { command: 0 }), null],
  ];
  for (const [header, address] of cases) {
    const name = JSON.stringify(header.toString('latin1', 0, 40));
    for (let end = 0; end < header.length; end++)
      if (readProxyHeader(header.subarray(0, end)) !== 'more') t.fail(`${name} is not complete after ${end}`);
    const client = address === null ? null : { address, port: 4711 };
    const expected = { length: header.length, client };
    t.strictSame(readProxyHeader(header), expected, name);
    t.strictSame(readProxyHeader(Buffer.concat([header, V1])), expected, `${name}, then more`);
  }
});

t.test('other bytes and invalid headers are recognised', async (t) => {
  for (const text of ['GET / HTTP/1.1', 'PRI * HTTP/2.0', 'PROPFIND /', '\r\nGET /', '\r\n\r\n\r\n'])
    t.equal(readProxyHeader(Buffer.from(text)), 'none', text);
  for (const text of [
    'PROXY TCP4 192.0.2.7 10.0.0.1 70000 80\r\n',
    'PROXY TCP4 2001:db8::7 2001:db8::1 1 2\r\n',
    'PROXY TCP4 nonsense 10.0.0.1 1 2\r\n',
    'PROXY \r\n',
    `PROXY TCP4 ${'1'.repeat(200)}`,
  ])
    t.equal(readProxyHeader(Buffer.from(text)), 'bad', text);
  const tooLong = headerV2('192.0.2.7', 1, { extra: Buffer.alloc(60_000) });
  t.equal(readProxyHeader(tooLong.subarray(0, 16)), 'bad', 'before all of it has come');
  t.equal(readProxyHeader(headerV2('192.0.2.7', 1, { command: 7 })), 'bad');
});
