// @shares-process
import t from '../../../support/tap.ts';
import { NameBytes, type Named, NameOrder } from '../../../../lib/data/stacks/state/stack-names.ts';
import { randomFrom } from '../../../support/random.ts';

/** An order, what stands in it, and how often names were compared. */
class Listed {
  readonly names: NameBytes = new NameBytes();
  readonly order: NameOrder<Named> = new NameOrder(this.names);
  readonly stacks: Map<string, Named> = new Map();
  comparisons = 0;

  constructor() {
    const compare = this.names.compare.bind(this.names);
    this.names.compare = (...args) => {
      this.comparisons++;
      return compare(...args);
    };
  }

  add(name: string): void {
    const bytes = Buffer.from(name);
    const stack = { nameAt: this.names.add(bytes, 0, bytes.length), nameBytes: bytes.length };
    this.stacks.set(name, stack);
    this.order.add(stack);
  }

  drop(name: string): void {
    this.order.drop(this.stacks.get(name)!);
    this.stacks.delete(name);
  }

  /** Up to `limit` names from `first` on. */
  list(first: string, limit = Infinity): string[] {
    const from = Buffer.from(first);
    const listed: string[] = [];
    const isBefore = (stack: Named): boolean => {
      this.comparisons++;
      return Buffer.compare(this.#nameOf(stack), from) < 0;
    };
    for (const stack of this.order.from(isBefore)) {
      if (listed.length === limit) break;
      listed.push(this.#nameOf(stack).toString());
    }
    return listed;
  }

  #nameOf(stack: Named): Buffer {
    return Buffer.from(this.names.of(stack.nameAt, stack.nameBytes));
  }
}

/** As a list should be, made the simple way. */
function expected(names: Iterable<string>, first: string): string[] {
  const from = Buffer.from(first);
  const bytes = [...names].map((name) => Buffer.from(name));
  return bytes
    .filter((name) => Buffer.compare(name, from) >= 0)
    .sort(Buffer.compare)
    .map(String);
}

t.test('a new stack or a list does not sort a hundred thousand others', async (t) => {
  const listed = new Listed();
  const random = randomFrom(5);
  let most = 0;
  for (let i = 0; i < 100_000; i++) {
    listed.comparisons = 0;
    listed.add(`${random(1e9)} ${i}`);
    listed.list('5', 1);
    most = Math.max(most, listed.comparisons);
  }
  t.ok(most < 100, `${most} comparisons`);
});

for (const [order, nameOf] of [
  ['at random', (_i: number, random: (below: number) => number) => `${random(2) ? 'é' : 'e'}${random(9000)}`],
  ['upwards', (i: number) => String(i).padStart(6, '0')],
  ['downwards', (i: number) => String(999_999 - i).padStart(6, '0')],
  ['between two others', (i: number) => (i % 2 ? 'b' : 'a') + String(i % 3 ? i : 9999 - i).padStart(6, '0')],
] as const) {
  t.test(`names that are added ${order} are listed in sorted order`, async (t) => {
    const listed = new Listed();
    const random = randomFrom(11);
    let wrong = 0;
    for (let i = 0; i < 12_000; i++) {
      const name = nameOf(i, random);
      if (!listed.stacks.has(name)) listed.add(name);
      // For a while more go than come.
      const going = i % 4000 > 2500 ? 3 : random(2);
      for (let gone = 0; gone < going && listed.stacks.size > 0; gone++) {
        const names = listed.stacks.keys();
        for (let skip = random(20); skip > 0; skip--) names.next();
        const next = names.next();
        if (next.done !== true) listed.drop(next.value);
      }
      if (i % 500 !== 0) continue;
      for (const first of ['', name, `${name}0`, 'z', 'ê']) {
        const all = expected(listed.stacks.keys(), first);
        if (JSON.stringify(listed.list(first)) !== JSON.stringify(all)) wrong++;
        if (JSON.stringify(listed.list(first, 7)) !== JSON.stringify(all.slice(0, 7))) wrong++;
      }
    }
    t.equal(wrong, 0);
  });
}
