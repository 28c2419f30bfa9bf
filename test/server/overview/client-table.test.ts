// @shares-process
import t from '../../support/tap.ts';
import {
  ClientTable,
  type ListedCaller,
  type ListedConnection,
} from '../../../lib/server/overview/client-table.ts';

class FakeConnection implements ListedConnection {
  caller: ListedCaller | null = null;
  readonly protocol = 'binary';
  requests = 0;
  heldBack = false;
  readonly address: string;
  readonly isEncrypted: boolean;

  constructor(address: string, isEncrypted = false) {
    this.address = address;
    this.isEncrypted = isEncrypted;
  }

  resetHeldBack(): boolean {
    const was = this.heldBack;
    this.heldBack = false;
    return was;
  }
}

t.test('connections of one client are added up, and the busiest client comes first', async (t) => {
  let now = 0;
  const table = new ClientTable(() => now);
  const wild = [new FakeConnection('10.0.0.1'), new FakeConnection('10.0.0.1')];
  const shop = new FakeConnection('10.0.0.2', true);
  for (const connection of [shop, ...wild]) table.opened(connection);
  shop.caller = { name: 'shop', via: 'token' };
  for (const connection of wild) connection.requests = 1_000_000;
  table.watch();
  now += 2_000;
  for (const connection of wild) connection.requests += 500;
  wild[1]!.heldBack = true;
  shop.requests = 2;
  t.strictSame(table.look(), {
    plain: 2,
    tls: 1,
    anonymous: 2,
    busiest: [
      {
        identity: null,
        address: '10.0.0.1',
        protocol: 'binary',
        via: 'none',
        tls: false,
        connections: 2,
        perSecond: 500,
        heldBack: true,
      },
      {
        identity: 'shop',
        address: '10.0.0.2',
        protocol: 'binary',
        via: 'token',
        tls: true,
        connections: 1,
        perSecond: 1,
        heldBack: false,
      },
    ],
    more: 0,
  });
  now += 1_000;
  t.match(table.look().busiest, [{ perSecond: 0, heldBack: false }, { perSecond: 0 }]);
});

t.test('a client that repeatedly reconnects is listed', async (t) => {
  let now = 0;
  const table = new ClientTable(() => now);
  table.watch();
  for (let i = 0; i < 300; i++) {
    const connection = new FakeConnection('10.0.0.9');
    table.opened(connection);
    connection.requests = 1;
    table.closed(connection);
  }
  now += 1_000;
  t.match(table.look(), { plain: 0, busiest: [{ address: '10.0.0.9', connections: 0, perSecond: 300 }] });
  now += 1_000_000;
  t.notOk(table.isWatched);
});

t.test('of many clients, the hundred busiest are listed', async (t) => {
  let now = 0;
  const table = new ClientTable(() => now);
  table.watch();
  for (let i = 0; i < 1_000; i++) {
    const connection = new FakeConnection(`10.0.0.${i}`);
    connection.requests = (i * 7) % 1_000;
    table.opened(connection);
  }
  now += 1_000;
  const { busiest, more } = table.look();
  t.strictSame(
    busiest.map(({ perSecond }) => perSecond),
    Array.from({ length: 100 }, (_, i) => 999 - i),
  );
  t.equal(more, 900);
});
