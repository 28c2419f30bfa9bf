// @shares-process
import t from '../../../support/tap.ts';
import { listenEverywhere } from '../../../../lib/node/0-base/options/listen-place.ts';

/** /etc/hosts of a Debian machine called w1, in a network that knows w2. */
const HOSTS: Readonly<Record<string, string[]>> = {
  w1: ['127.0.1.1'],
  w2: ['10.0.0.2'],
  alias: ['127.0.0.1', '::1'],
  '127.example': ['10.0.0.9'],
};
const addressesOf = (name: string): Promise<string[]> => {
  const found = HOSTS[name];
  return found === undefined ? Promise.reject(new Error('ENOTFOUND')) : Promise.resolve(found);
};

t.test('a node listens everywhere if its own name is the loopback and its peers are elsewhere', async (t) => {
  const everywhere = { host: '', port: 5 };
  const cases: [own: string, peers: string[], place: object | null][] = [
    ['w1:5', ['w1:5', 'w2:5'], everywhere],
    ['w1:5', ['w1:5', '10.0.0.3:5'], everywhere],
    ['w1:5', ['w1:5', 'not-known-yet:5'], everywhere],
    ['w1:5', ['w1:5', '127.example:5'], everywhere],
    // One machine, or one that says so.
    ['w1:5', ['w1:5'], null],
    ['w1:5', ['w1:5', 'w1:6', 'localhost:7', 'alias:8', '[::1]:9'], null],
    ['localhost:5', ['localhost:5', 'w2:5'], null],
    ['127.0.0.1:5', ['127.0.0.1:5', 'w2:5'], null],
    // The name says where.
    ['w2:5', ['w2:5', '10.0.0.3:5'], null],
    ['not-known-yet:5', ['w2:5'], null],
  ];
  for (const [own, peers, place] of cases)
    t.strictSame(await listenEverywhere(own, peers, addressesOf), place, `${own} of ${peers.join(',')}`);
});
