// @shares-process
import t from '../../support/tap.ts';
import { clientOf, networksOf } from '../../../lib/server/proxies.ts';

const proxies = networksOf(['10.0.0.0/8', 'fd00::/8', '192.0.2.1'], 'proxyFrom');
const PROXY = '10.1.1.1';

t.test('the client is the rightmost address that is not a listed proxy', async (t) => {
  const cases: [chain: string, client: string][] = [
    ['203.0.113.5', '203.0.113.5'],
    ['6.6.6.6, 203.0.113.5', '203.0.113.5'],
    ['6.6.6.6, 203.0.113.5, 10.9.9.9, 192.0.2.1', '203.0.113.5'],
    ['6.6.6.6,203.0.113.5:4711 , fd00::1', '203.0.113.5'],
    ['2001:db8::1', '2001:db8::1'],
    ['[2001:db8::1]:80', '2001:db8::1'],
    ['::ffff:203.0.113.5', '203.0.113.5'],
    ['10.0.0.2, 10.0.0.3', '10.0.0.2'],
    ['6.6.6.6, unknown', PROXY],
    ['6.6.6.6, <script>, 10.0.0.3', '10.0.0.3'],
    ['', PROXY],
    [',,', PROXY],
  ];
  for (const [chain, client] of cases) {
    t.equal(clientOf(PROXY, { 'x-forwarded-for': chain }, proxies), client, chain);
    t.equal(
      clientOf(`::ffff:${PROXY}`, { 'x-forwarded-for': chain }, proxies).replace('::ffff:', ''),
      client,
    );
  }
  t.equal(clientOf(PROXY, {}, proxies), PROXY);
});

t.test('the standard header is used, too', async (t) => {
  const cases: [header: string, client: string][] = [
    ['for=203.0.113.5;proto=http;by=10.0.0.1', '203.0.113.5'],
    ['for=6.6.6.6, proto=https;For="203.0.113.5:4711"', '203.0.113.5'],
    ['for="[2001:db8::1]:80", for=10.0.0.2', '2001:db8::1'],
    ['for=6.6.6.6, for=_hidden', PROXY],
    ['for=6.6.6.6, for="a,b"', PROXY],
    ['proto=http', PROXY],
  ];
  for (const [forwarded, client] of cases)
    t.equal(clientOf(PROXY, { forwarded }, proxies), client, forwarded);
  const agreeing = { forwarded: 'for=203.0.113.5', 'x-forwarded-for': '1.1.1.1, 203.0.113.5' };
  t.equal(clientOf(PROXY, agreeing, proxies), '203.0.113.5');
  const madeUp = { forwarded: 'for=6.6.6.6', 'x-forwarded-for': '203.0.113.5' };
  t.equal(clientOf(PROXY, madeUp, proxies), PROXY, 'the proxy has written only one of them');
});

t.test('headers from other addresses are ignored', async (t) => {
  t.equal(clientOf('203.0.113.9', { 'x-forwarded-for': '1.2.3.4' }, proxies), '203.0.113.9');
  t.equal(clientOf('203.0.113.9', { forwarded: 'for=1.2.3.4' }, proxies), '203.0.113.9');
});

t.test('networks are checked', async (t) => {
  for (const text of [
    '10.0.0.0/33',
    '10.0.0.0/',
    '10.0.0/8',
    'example.com',
    'fd00::/129',
    '10.0.0.0/8/8',
    '',
  ])
    t.throws(() => networksOf([text], 'proxyFrom'), { code: 'BAD_OPTION', message: /^proxyFrom must be/ });
  t.ok(networksOf(['0.0.0.0/0'], 'x').has('::ffff:1.2.3.4'));
  t.notOk(networksOf(['fe80::1'], 'x').has('fe80::2%eth0'));
  t.ok(networksOf(['fe80::2'], 'x').has('fe80::2%eth0'));
});
