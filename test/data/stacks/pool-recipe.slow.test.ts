// The pool of the examples. This process keeps the ledger of who uses which seat, while holders and nodes are killed.
import t from '../../support/tap.ts';
import { killLeader, recipeOf, RecipeUser } from '../../docs/support/recipe.ts';
import { Workplace } from '../../docs/support/workplace.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { until } from '../../support/until.ts';

const SEATS = ['a', 'b'];
const HOLDER = `${recipeOf('resource-pool.js').replace('LEASE_MS = 10_000', 'LEASE_MS = 2000')}
  for (let order; order !== 'rest'; ) {
    const result = await withSeat(client, async (seat, { token, signal }) => {
      tell({ seat, token });
      order = await hear();
      if (order === 'throw') throw new Error('thrown');
      if (order !== 'overtaken') return order;
      if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve));
      tell('lost');
      return order;
    }).catch((error) => (error.message === 'thrown' ? 'throw' : error.transient ? order : Promise.reject(error)));
    if (result !== order) throw new Error('withSeat has returned ' + result);
  }
  tell('resting');`;

interface Use {
  readonly seat: string;
  readonly token: number;
}
type Holder = RecipeUser<Use | 'lost' | 'resting'>;

t.test('no seat is lost, doubled or shared without notice', async (t) => {
  const cluster = await TestCluster.start(t);
  const place = await Workplace.open(t);
  const client = await cluster.client();
  await client.stack('seats').pushMany(SEATS);

  const uses: Use[] = [];
  const isOvertaken = (use: Use): boolean =>
    uses.some(({ seat, token }) => seat === use.seat && token > use.token);
  /** Holders whose seat somebody else has got, and whose signal has not aborted yet. */
  const unaware = new Set<Holder>();
  const busy = new Set<Holder>();
  let catchNext: ((caught: [Holder, Use]) => void) | undefined;
  let isEnding = false;

  function endUse(holder: Holder, use: Use): void {
    if (isOvertaken(use)) unaware.add(holder);
    const usual = isEnding ? 'rest' : uses.length % 5 === 0 ? 'throw' : 'return';
    holder.tell(isOvertaken(use) ? 'overtaken' : usual);
  }

  function startHolder(): void {
    const holder: Holder = new RecipeUser(t, place, cluster, HOLDER, (message) => {
      if (message === 'lost') unaware.delete(holder);
      else if (message === 'resting') busy.delete(holder);
      else {
        uses.push(message);
        if (catchNext === undefined) setTimeout(endUse, 10, holder, message);
        else catchNext([holder, message]);
        catchNext = undefined;
      }
    });
    busy.add(holder);
  }

  const caught = (): Promise<[Holder, Use]> => new Promise((resolve) => (catchNext = resolve));
  const progress = (from = uses.length) => until('more uses', () => uses.length > from + 20);
  async function replace(holder: Holder): Promise<void> {
    await holder.kill();
    busy.delete(holder);
    unaware.delete(holder);
    startHolder();
  }

  for (let count = 0; count < 3; count++) startHolder();
  for (const withLeader of [false, true]) {
    await progress();
    const [holder, use] = await caught();
    await Promise.all([replace(holder), withLeader && killLeader(cluster)]);
    await until("a dead holder's seat to be used again", () => isOvertaken(use));
    // At any point, such as between the use and the transaction.
    await progress();
    await replace([...busy][0]!);
  }
  await killLeader(cluster);

  await progress();
  const [frozen, use] = await caught();
  frozen.process.child.kill('SIGSTOP');
  await until("a frozen holder's seat to be used with a higher token", () => isOvertaken(use));
  frozen.process.child.kill('SIGCONT');
  endUse(frozen, use);
  await progress();

  await until('dead holders to have no seat', async () => {
    const from = uses.length;
    await progress();
    return SEATS.every((name) => uses.slice(from).some(({ seat }) => seat === name));
  });
  isEnding = true;
  await until('all holders to rest, and to know of their losses', () => busy.size + unaware.size === 0);
  t.equal(new Set(uses.map(({ seat, token }) => `${seat} ${token}`)).size, uses.length, 'no token repeats');
  const places: string[] = [];
  for await (const { name } of client.stacks())
    for (const seat of await client.stack<string>(name).range()) places.push(`${seat} on ${name}`);
  t.strictSame(places.sort(), ['a on seats', 'b on seats']);
});
