// @shares-process
import t from '../support/tap.ts';
import { networkOf } from '../../protocol/address.ts';

t.test('an IPv4 address is its own network, in every notation', async (t) => {
  for (const address of ['192.0.2.1', '::ffff:192.0.2.1', '::FFFF:192.0.2.1', '0:0:0:0:0:ffff:c000:201'])
    t.equal(networkOf(address), '192.0.2.1', address);
  t.not(networkOf('::ffff:192.0.2.1'), networkOf('::ffff:192.0.2.2'));
});

t.test('an IPv6 address belongs to its /64 network, in every notation', async (t) => {
  const same = [
    '2001:db8:0:7::',
    '2001:db8:0:7::1',
    '2001:0DB8:0000:0007:ffff:ffff:ffff:ffff',
    '2001:db8::7:0:0:192.0.2.1',
    '2001:db8:0:7::1%eth0',
  ];
  for (const address of same) t.equal(networkOf(address), '2001:db8:0:7', address);
  for (const address of ['2001:db8:0:8::1', '2001:db8::7', '::7', '::1'])
    t.not(networkOf(address), '2001:db8:0:7', address);
  t.not(networkOf('::1'), networkOf('::ffff:127.0.0.1'));
});

t.test('any other text is its own network', async (t) => {
  for (const text of ['', 'unknown address', '/run/cordwood.sock']) t.equal(networkOf(text), text);
});
