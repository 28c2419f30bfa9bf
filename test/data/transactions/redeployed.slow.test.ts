// A shop in three real replicas is redeployed with other logic under load, while its leaders are killed.
import t from '../../support/tap.ts';
import { type Running, start } from '../../support/run-program.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import type { Order } from './support/shop-replica.ts';
import { modulePath } from '../../support/module-path.ts';

const PROGRAM = modulePath('test/data/transactions/support/shop-replica.ts');

t.test('no apple is sold twice, and each order has exactly one mail', { timeout: 300_000 }, async (t) => {
  const dataDir = testDir(t);
  const all: Running[] = [];
  const releases = [1, 1, 1];
  const launch = (release: number): Running => {
    all.push(start(process.execPath, [PROGRAM, dataDir, `${release}`]));
    return all.at(-1)!;
  };
  const replicas = releases.map(launch);
  t.teardown(() => Promise.all(all.map(({ child, finished }) => (child.kill('SIGKILL'), finished))));
  const soldBy = (replica: Running): string[] =>
    [...replica.stdout().matchAll(/^sold (.+)\n/gm)].map(([, id]) => id!);
  const tell = (replica: Running, word: string): void => void replica.child.stdin!.write(`${word}\n`);
  const eachSells = async (): Promise<void> => {
    const before = replicas.map((replica) => soldBy(replica).length);
    await until(
      () => `every replica to sell: ${replicas.map((replica) => replica.stderr()).join('\n')}`,
      () => replicas.every((replica, i) => soldBy(replica).length > before[i]!),
    );
  };
  const sellMore = async (): Promise<void> => {
    const goal = all.flatMap(soldBy).length + 15;
    await until('more orders', () => all.flatMap(soldBy).length >= goal);
  };
  /** The full load is for the moments in which a replica ends. It would only delay the start of the next. */
  const allSell = async (): Promise<void> => {
    for (const replica of replicas) tell(replica, 'calm');
    await eachSells();
    for (const replica of replicas) tell(replica, 'rush');
    await sellMore();
  };
  const leads = (replica: Running): boolean =>
    replica
      .stdout()
      .match(/^(leads|follows)$/gm)
      ?.at(-1) === 'leads';

  for (const updated of [0, 1, 2]) {
    await allSell();
    const leader = replicas.indexOf(await until('a leader', () => replicas.find(leads)));
    replicas[leader]!.child.kill('SIGKILL');
    await replicas[leader]!.finished;
    replicas[leader] = launch(releases[leader]!);
    await allSell();
    tell(replicas[updated]!, 'close');
    await until('it to stop selling', () => replicas[updated]!.stdout().includes('stopped'));
    await sellMore();
    for (const replica of replicas) tell(replica, 'calm');
    t.match(await replicas[updated]!.finished, { code: 0 });
    replicas[updated] = launch((releases[updated] = 2));
  }
  await allSell();
  for (const replica of replicas) tell(replica, 'stop');
  await until('the end of the sale', () => replicas.every((replica) => replica.stdout().includes('stopped')));
  tell(replicas[0]!, 'report');
  const [report] = await until('the report', () => /^\{.*\}(?=\n)/m.exec(replicas[0]!.stdout()));
  const { orders, sent, stock } = JSON.parse(report) as {
    orders: Record<string, Order>;
    sent: string[];
    stock: number;
  };

  const apples = Object.values(orders).flatMap((order) => order.apples);
  t.strictSame(
    apples.sort((a, b) => a - b),
    Array.from({ length: stock }, (_, i) => i),
    'each apple is in one order',
  );
  t.strictSame(sent.sort(), Object.keys(orders).sort(), 'each order has one mail');
  t.strictSame(
    all.flatMap(soldBy).filter((id) => !(id in orders)),
    [],
    'no answered order is lost',
  );
  t.strictSame(
    new Set(Object.values(orders).map(({ cents }) => cents)),
    new Set([undefined, 90]),
    'both releases have sold',
  );
  t.comment(`${Object.keys(orders).length} orders`);
});
