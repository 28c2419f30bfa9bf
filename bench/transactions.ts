/**
 * `npm run bench -- transactions`: a shop's order on Cordwood and on PostgreSQL. It reads an item's stock, writes it back,
 * stores the order and adds a job, serializable and synced before the answer. Both are up, and are measured in turn.
 */
import { createRequire } from 'node:module';
import path from 'node:path';
import { Client } from '../lib/index.ts';
import { type Absent, present } from './peers/contestant.ts';
import { NOT_INSTALLED, npmPeer } from './peers/npm-peer.ts';
import { startPostgres } from './peers/stores/postgres.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { closedLoop, LOOP_SPEED } from './support/method/closed-loop.ts';
import { METHOD_OPTIONS, METHOD_USAGE, SteadyState } from './support/method/steady-state.ts';
import { comparisonTable } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench -- transactions [options]

  --callers=100        orders under way at a time
  --items=100          items that the callers share out; 1: all contend for one key
${METHOD_USAGE}
  --log-ahead=256      MiB that the nodes preallocate for their logs
  --data=DIR           where all data goes

PostgreSQL takes part if it is installed, and only after: npm ci --prefix bench/peers
`;

const args = new Arguments(USAGE, {
  callers: '100',
  items: '100',
  ...METHOD_OPTIONS,
  'log-ahead': '256',
  data: '',
});
const ITEMS = args.number('items', 1);
const STOCK = 1e9;
const directory = scratchDirectory(args.text('data'));

interface Shop {
  readonly name: string;
  order(item: number, id: number): Promise<void>;
  /** Resolves to how much the stock has fallen. */
  sold(): Promise<number>;
  stop(): Promise<void>;
}

interface PgClient {
  query(text: string): Promise<unknown>;
  release(): void;
}

interface PgPool extends Pick<PgClient, 'query'> {
  connect(): Promise<PgClient>;
  end(): Promise<void>;
}

const method = new SteadyState(args);
const callers = args.number('callers', 1);
/** The number of orders that each shop has taken. */
const shops = new Map<Shop, number>();
try {
  for (const start of [postgres, cordwood]) {
    const shop = present(await start());
    if (shop !== null) shops.set(shop, 0);
  }
  const order = (shop: Shop, caller: number): Promise<void> => {
    const id = shops.get(shop)!;
    shops.set(shop, id + 1);
    return shop.order(caller % ITEMS, id);
  };
  const samples = await method.compare({
    load: `${callers} callers`,
    systems: [...shops.keys()],
    measure: (shop, seconds) => closedLoop(callers, seconds, (caller) => order(shop, caller)),
    ...LOOP_SPEED,
  });
  for (const [shop, orders] of shops) {
    const sold = await shop.sold();
    if (sold !== orders)
      throw new Error(`${shop.name} has taken ${orders} orders, and its stock fell by ${sold}`);
  }
  const rates = comparisonTable(samples, [{ title: 'orders/s', of: ({ ratePerS }) => ratePerS }]);
  process.stdout.write(`${rates}\n\n${method.summary()}\n`);
} finally {
  for (const shop of shops.keys()) await shop.stop();
}

async function cordwood(): Promise<Shop> {
  const cluster = await Cluster.start({
    nodes: 3,
    directory: path.join(directory, 'nodes'),
    logAheadMb: args.number('log-ahead'),
  });
  const client = await Client.connect({ addresses: cluster.addresses, timeoutMs: 30_000 });
  return {
    name: 'Cordwood, three nodes',
    order: (item, id) =>
      client.transaction(async (tx) => {
        const stock = tx.map<number>('stock');
        stock.put(`${item}`, ((await stock.get(`${item}`)) ?? STOCK) - 1);
        tx.map('orders').put(`${id}`, { item });
        tx.queue('jobs').push({ id });
      }),
    async sold() {
      let sold = 0;
      for await (const { value } of client.map<number>('stock').list()) sold += STOCK - value;
      return sold;
    },
    async stop() {
      await client.close();
      await cluster.stop();
    },
  };
}

async function postgres(): Promise<Shop | Absent> {
  const name = 'PostgreSQL, one server';
  const file = npmPeer('pg/package.json');
  if (file === null) return { name, why: `its client is ${NOT_INSTALLED}` };
  const server = await startPostgres(path.join(directory, 'postgres'));
  if (server === null) return { name, why: 'no initdb on the PATH (Debian: postgresql)' };
  const { Pool } = createRequire(file)('pg') as { Pool: new (options: object) => PgPool };
  // Once autovacuum has analyzed the small table of stock, the planner would scan it sequentially. A serializable scan locks
  // the whole table, so all orders would conflict, unlike in a shop with a real catalogue.
  const pool = new Pool({ connectionString: server.url, max: 20, options: '-c enable_seqscan=off' });
  await pool.query(`
    create table stock (item int primary key, count int);
    insert into stock select n, ${STOCK} from generate_series(0, ${ITEMS - 1}) n;
    create table orders (id int primary key, item int);
    create table jobs (id serial primary key, "order" int)`);
  const countIn = (result: unknown): number => (result as { rows: [{ count: number }] }).rows[0].count;
  // Two round trips, as Cordwood takes.
  const attempt = async (db: PgClient, item: number, id: number): Promise<void> => {
    const read = await db.query(
      `begin isolation level serializable; select count from stock where item = ${item}`,
    );
    await db.query(`
      update stock set count = ${countIn((read as unknown[])[1]) - 1} where item = ${item};
      insert into orders values (${id}, ${item});
      insert into jobs ("order") values (${id});
      commit`);
  };
  return {
    name,
    async order(item, id) {
      const db = await pool.connect();
      for (let isDone = false; !isDone;) {
        try {
          await attempt(db, item, id);
          isDone = true;
        } catch (error) {
          if ((error as { code?: string }).code !== '40001') throw error;
          await db.query('rollback');
        }
      }
      db.release();
    },
    sold: async () => countIn(await pool.query(`select sum(${STOCK} - count)::int as count from stock`)),
    async stop() {
      await pool.end();
      await server.stop();
    },
  };
}
