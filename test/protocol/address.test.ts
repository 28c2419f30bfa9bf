// @shares-process
import t from '../support/tap.ts';

import {
  formatAddress,
  isSameAddress,
  normalAddress,
  parseAddress,
  splitAddresses,
} from '../../protocol/address.ts';
import fc from '../support/fast-check.ts';

t.test('addresses can be parsed in all their forms', async (t) => {
  const forms: [string, string, number][] = [
    ['127.0.0.1:12379', '127.0.0.1', 12379],
    ['http://127.0.0.1:12379', '127.0.0.1', 12379],
    ['tcp://node-1.example:80/path', 'node-1.example', 80],
    ['[::1]:9', '::1', 9],
    [' localhost:0 ', 'localhost', 0],
  ];
  for (const [text, host, port] of forms) t.strictSame(parseAddress(text), { host, port });
  for (const bad of ['', 'host', 'host:', ':80', 'host:65536', 'host:-1', '::1:80', 'a b:80', 'host:8o']) {
    t.throws(() => parseAddress(bad), RangeError, bad);
  }
  await fc.assert(
    fc.property(fc.oneof(fc.ipV4(), fc.ipV6()), fc.nat(65_535), (host, port) => {
      t.strictSame(parseAddress(formatAddress(host, port)), { host, port });
    }),
  );
});

t.test('addresses can be parsed as people write them', async (t) => {
  const forms: [string, string][] = [
    ['HTTP://DB-1.Example:12379/', 'db-1.example:12379'],
    ['http://db-1:12379?x=1', 'db-1:12379'],
    ['db-1', 'db-1:7'],
    ['http://db-1/', 'db-1:7'],
    ['[::1]', '[::1]:7'],
    ['::1', '[::1]:7'],
    ['::1:12379', '[::1]:12379'],
    ['2001:DB8:0:0:0:0:0:1:80', '[2001:db8::1]:80'],
    ['[2001:0db8:0::1]:80', '[2001:db8::1]:80'],
    ['[fe80::1%Eth0]:80', '[fe80::1%Eth0]:80'],
    ['[::ffff:10.0.0.1]:80', '[::ffff:10.0.0.1]:80'],
  ];
  for (const [text, normal] of forms) t.equal(normalAddress(text, { port: 7 }), normal, text);
  t.strictSame(parseAddress(':80', { host: 'here' }), { host: 'here', port: 80 });
  t.strictSame(parseAddress('80', { host: 'here' }), { host: 'here', port: 80 });
  t.throws(() => parseAddress('', { host: 'here', port: 7 }), RangeError);
  t.throws(() => parseAddress('fe80::1:80', { port: 7 }), /write \[fe80::1\]:80/);
  for (const bad of ['user:secret@db-1:80', 'a,b:80', '"a":80', 'a:80:90', 'a\u001b:80', 'a=b:c'])
    t.throws(() => parseAddress(bad, { port: 7 }), RangeError, bad);
  t.ok(isSameAddress('http://A:1/', 'a:1'));
  t.notOk(isSameAddress('a:1', 'a:2'));
  t.notOk(isSameAddress('a', 'a:2'));
});

t.test('lists of addresses can be split', async (t) => {
  for (const text of [
    'a:1,b:2',
    ' a:1, b:2 ',
    'a:1 b:2',
    'a:1 ,b:2,',
    '"a:1,b:2"',
    "'a:1, b:2'",
    'a:1\nb:2\n',
  ])
    t.strictSame(splitAddresses(text), ['a:1', 'b:2'], text);
  t.strictSame(splitAddresses('a:1,,b:2'), ['a:1', '', 'b:2']);
});
