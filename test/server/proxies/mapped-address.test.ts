import { Socket } from 'node:net';
import t from '../../support/tap.ts';
import { remoteOf } from '../../../lib/server/proxies.ts';

t.test('an IPv4 client of a port at :: is logged with its IPv4 address', async (t) => {
  for (const [value, shown] of [
    ['::ffff:10.0.0.9', '10.0.0.9'],
    ['10.0.0.9', '10.0.0.9'],
    ['fd00::9', 'fd00::9'],
  ])
    t.equal(remoteOf(Object.defineProperty(new Socket(), 'remoteAddress', { value })).address, shown);
});
