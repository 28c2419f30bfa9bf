// @shares-process
// The survey of large namespaces: its slices, its pauses, and the commands that are applied between them.
import t from '../../../support/tap.ts';
import { UnreadablePage } from '../../../../lib/bytes/paging/bad-pages.ts';
import { Locks } from '../../../../lib/data/locks/operations.ts';
import { LockPart } from '../../../../lib/data/locks/state/lock-part.ts';
import { StackMonitor } from '../../../../lib/data/stacks/monitoring/stack-monitor.ts';
import { surveyStacks } from '../../../../lib/data/stacks/monitoring/survey-stacks.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { STACK_DIRECTORY } from '../../../../lib/data/stacks/state/stack-directory.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { CONTENTS } from '../../../../lib/machine/router.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { figures, seriesOf, WORKER_ID } from '../support/monitored.ts';

const OTHER_ID = `w-${'0'.repeat(24)}`;
const TAKEN = `a/taken/${WORKER_ID}/1`;

class Namespace {
  readonly stacks = new StackMachine();
  readonly locks = new LockPart();
  readonly #out = new ByteWriter();
  #revision = 0;

  constructor(customers: number) {
    for (let i = 0; i < customers; i++) this.stack(StackOp.create, `customer/${i}`);
  }

  stack(...command: unknown[]): void {
    const bytes = encodeValue(command);
    this.#out.clear();
    this.stacks.apply(bytes, 0, bytes.length, this.#out);
  }

  fill(name: string, count: number): void {
    for (let i = 0; i < count; i++) this.stack(StackOp.push, name, i);
  }

  lock(op: 'acquire' | 'release', stack: string, id: string): void {
    const bytes = encodeValue([
      Locks[op].op,
      `${stack}/workers/${id}`,
      id,
      ...(op === 'acquire' ? [1000, false] : []),
    ]);
    const revision = ++this.#revision;
    if (this.locks.apply(bytes, 0, bytes.length, this.#out, { index: revision, revision, timeMs: 0 }) !== 0)
      throw new Error(`${op} was refused`);
  }
}

/** A node on whose clock each reading takes half a millisecond. */
function nodeOf(namespaces: Record<string, Namespace>) {
  const children = (): object[] =>
    Object.entries(namespaces).flatMap(([namespace, { stacks, locks }]) =>
      [stacks, locks].map((machine) => ({ namespace, machine })),
    );
  const time = { nowMs: 0, busyMs: 0, slices: 0 };
  let timer: (() => void) | null = null;
  const node = {
    core: { leader: 1, commitIndex: 0, installing: false },
    state: { appliedIndex: 1, machine: { [CONTENTS]: { children } } },
    loop: { stopped: false },
    runtime: {
      now: () => ((time.busyMs += 0.5), (time.nowMs += 0.5)),
      timer(delayMs: number, callback: () => void) {
        timer = () => ((timer = null), (time.nowMs += delayMs), time.slices++, callback());
        return () => (timer = null);
      },
    },
  };
  const monitor = new StackMonitor(node as unknown as ConstructorParameters<typeof StackMonitor>[0]);
  const runSlices = (most = Infinity): void => {
    for (let left = most; left > 0; left--) {
      if (timer === null) return;
      timer();
    }
  };
  return { node, monitor, time, runSlices };
}

t.test('a large namespace is surveyed in slices, in 1 % of the time, and delays no other', async (t) => {
  const [large, medium, small] = [new Namespace(100_000), new Namespace(6000), new Namespace(0)];
  for (const name of ['a', 'customer/77/failed', `z/taken/${WORKER_ID}/12345`])
    large.stack(StackOp.push, name, 1);
  large.lock('acquire', 'a', WORKER_ID);
  small.stack(StackOp.push, 'a', 1);
  const { node, monitor, time, runSlices } = nodeOf({ large, medium, small });
  const ofSmall = { ...figures('small a', 1), 'small omitted': 0 };
  t.strictSame(seriesOf(monitor), ofSmall, 'nobody waits for the others');
  runSlices(10);
  t.strictSame(seriesOf(monitor), { ...ofSmall, 'medium omitted': 6000 });
  runSlices();
  const ofLarge = {
    ...figures('large a', 1, 0, 0, 1),
    ...figures('large customer/77', 0, 0, 1),
    ...figures('large z', 0, 1),
    'large omitted': 99_999,
  };
  t.strictSame(seriesOf(monitor), { ...ofSmall, 'medium omitted': 6000, ...ofLarge });
  t.ok(time.slices > 50);
  t.ok(time.busyMs < time.nowMs / 100, `${time.busyMs} of ${time.nowMs} ms`);

  const { slices } = time;
  runSlices();
  t.equal(time.slices, slices, 'an unchanged state is not surveyed again');
  for (const namespace of [small, large]) namespace.stack(StackOp.push, 'a', 1);
  node.state.appliedIndex++;
  runSlices();
  t.equal(time.slices, slices, 'nor one that nobody asks about');
  t.has(seriesOf(monitor), { 'small a waiting': 2, 'large a waiting': 1 });
  runSlices();
  t.has(seriesOf(monitor), { 'large a waiting': 2 });
});

t.test('a state that is being replaced, or was dropped, is not read', async (t) => {
  const namespaces: Record<string, Namespace> = { kept: new Namespace(6000), dropped: new Namespace(6000) };
  const { node, monitor, time, runSlices } = nodeOf(namespaces);
  const reads = t.capture(namespaces['dropped']!.locks, 'query');
  monitor.survey();
  node.core.installing = true;
  runSlices();
  t.strictSame([seriesOf(monitor), time.slices], [{}, 1]);
  node.core.installing = false;
  monitor.survey();
  delete namespaces['dropped'];
  runSlices();
  t.strictSame([seriesOf(monitor), reads.calls.length], [{ 'kept omitted': 6000 }, 0]);
});

t.test('locks that cannot be read are not taken for the absence of workers', async (t) => {
  const shop = new Namespace(0);
  shop.stack(StackOp.push, TAKEN, 1);
  shop.locks.query = () => {
    throw Object.create(UnreadablePage.prototype);
  };
  const { monitor } = nodeOf({ shop });
  t.strictSame(seriesOf(monitor), {
    'shop a waiting': 0,
    'shop a taken': 1,
    'shop a failed': 0,
    'shop omitted': 0,
  });
  t.strictSame(monitor.findings(), []);
});

t.test('workers are counted across pages of locks', async (t) => {
  const shop = new Namespace(0);
  // A decoder that drops a byte order mark would read the same page forever.
  const name = `\uFEFF${'x'.repeat(210)}`;
  for (let i = 0; i < 450; i++) shop.lock('acquire', name, `w-${String(i).padStart(24, '0')}`);
  t.strictSame(seriesOf(nodeOf({ shop }).monitor), {
    ...figures(`shop ${name}`, 0, 0, 0, 450),
    'shop omitted': 0,
  });
});

const RESTARTS: Readonly<Record<string, (namespace: Namespace) => void>> = {
  'a worker finishes its value and leaves'(namespace) {
    namespace.stack(StackOp.drop, TAKEN);
    namespace.lock('release', 'a', WORKER_ID);
  },
  'a worker with a lower ID replaces one that has died'(namespace) {
    namespace.lock('acquire', 'a', OTHER_ID);
    namespace.lock('release', 'a', WORKER_ID);
  },
};

for (const [name, restart] of Object.entries(RESTARTS))
  t.test(`no value seems stranded if, between any two steps, ${name}`, async (t) => {
    let hasRestarted = true;
    for (let restartAt = 1; hasRestarted; restartAt++) {
      const namespace = new Namespace(1200);
      namespace.stack(StackOp.push, TAKEN, 1);
      namespace.lock('acquire', 'a', WORKER_ID);
      // These fill a page that ends between the locks of the two workers.
      for (let i = 0; i < 200; i++)
        namespace.lock('acquire', 'a', `w-0000${String(i).padStart(20, 'f')}-not`);
      const pass = surveyStacks(
        { stacks: namespace.stacks[STACK_DIRECTORY](), locks: namespace.locks },
        false,
      );
      let [step, steps] = [pass.next(), 1];
      for (hasRestarted = false; step.done !== true; step = pass.next())
        if (steps++ === restartAt) [hasRestarted] = [true, restart(namespace)];
      t.strictSame(
        step.value.described.filter(({ taken, workers }) => taken > 0 && workers === 0),
        [],
        `after step ${restartAt}`,
      );
    }
  });

t.test('all namespaces together describe a bounded number of stacks', async (t) => {
  const namespaces = Object.fromEntries(Array.from({ length: 25 }, (_, i) => [`n${i}`, new Namespace(200)]));
  namespaces['n24']!.stack(StackOp.push, 'customer/7/failed', 1);
  const { node, monitor, runSlices } = nodeOf(namespaces);
  const settled = (): Record<string, number> => (monitor.survey(), runSlices(), seriesOf(monitor));
  t.equal(Object.keys(settled()).length, 25 * (200 * 4 + 1));

  namespaces['more'] = new Namespace(1);
  node.state.appliedIndex++;
  const full = settled();
  t.equal(Object.keys(full).length, 5000 * 4 + 26);
  t.has(full, { 'more omitted': 1, 'n24 omitted': 0, ...figures('n24 customer/7', 0, 0, 1) });

  namespaces['more'].fill('customer/0', 10);
  node.state.appliedIndex++;
  t.has(settled(), figures('more customer/0', 10), 'a backlog displaces an empty stack');

  for (const namespace of Object.values(namespaces))
    for (let i = 0; i < 200; i++) namespace.stack(StackOp.push, `customer/${i}/failed`, 1);
  namespaces['more'].stack(StackOp.push, `customer/0/taken/${WORKER_ID}/1`, 1);
  node.state.appliedIndex++;
  const series = settled();
  t.equal(Object.keys(series).length, 5000 * 4 + 26);
  t.has(series, figures('more customer/0', 10, 1, 1), 'a stack with a finding comes first');
});

/** Returns a function that surveys `shop` again, and returns the names of the described stacks. */
function describerOf(shop: Namespace): () => string[] {
  const { node, monitor, runSlices } = nodeOf({ shop });
  return () => {
    node.state.appliedIndex++;
    monitor.survey();
    runSlices();
    return monitor.survey()[0]!.described.map(({ name }) => name);
  };
}

const numbered = (prefix: string, from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, i) => prefix + String(from + i).padStart(4, '0'));

t.test('a backlog is described beside the stacks of any number of consumers, which are not', async (t) => {
  for (const consumers of [200, 6000]) {
    const shop = new Namespace(0);
    shop.fill('work', 10_000);
    for (const name of numbered('busy/', 0, consumers)) shop.fill(name, 1);
    t.strictSame(describerOf(shop)(), ['work']);
  }
});

t.test('the largest stacks are described, wherever their names sort', async (t) => {
  const shop = new Namespace(0);
  const names = numbered('s', 0, 1500);
  const isLarge = (i: number): boolean => i % 15 === 0 || i % 15 === 14;
  for (const [i, name] of names.entries()) shop.fill(name, isLarge(i) ? 6 + (i % 3) : 2 + (i % 4));
  t.strictSame(
    describerOf(shop)(),
    names.filter((_, i) => isLarge(i)),
  );
});

t.test(
  'stacks of about the same size do not take turns, but a clearly larger one gets a place',
  async (t) => {
    const shop = new Namespace(0);
    for (const name of numbered('s', 0, 1000)) shop.fill(name, 8);
    const described = describerOf(shop);
    const first = described();
    t.strictSame(first, numbered('s', 0, 200));
    shop.fill('a new one', 8);
    for (const name of first) shop.stack(StackOp.pop, name);
    for (const name of numbered('s', 200, 1000)) shop.fill(name, 1);
    t.strictSame(described(), first);
    shop.fill('s0999', 10);
    t.strictSame(described(), [...first.slice(0, -1), 's0999']);
  },
);

t.test('failed values, workers and backlogs cannot displace each other entirely', async (t) => {
  const shop = new Namespace(0);
  for (const name of numbered('f', 0, 300)) shop.fill(`${name}/failed`, 1);
  for (const name of numbered('w', 0, 300)) shop.lock('acquire', name, WORKER_ID);
  for (const name of numbered('b', 0, 300)) shop.fill(name, 2);
  t.strictSame(describerOf(shop)(), [
    ...numbered('b', 0, 20),
    ...numbered('f', 0, 160),
    ...numbered('w', 0, 20),
  ]);
});

t.test('a small namespace is finished before the next begins', async (t) => {
  const namespaces = Object.fromEntries(Array.from({ length: 60 }, (_, i) => [`n${i}`, new Namespace(200)]));
  const { monitor, runSlices } = nodeOf(namespaces);
  const { length } = monitor.survey();
  runSlices(4);
  t.ok(length < 30 && monitor.survey().length > length);
});

t.test(
  'small namespaces that every scrape surveys again do not hold up a large one, or the reverse',
  async (t) => {
    const namespaces = Object.fromEntries(
      Array.from({ length: 100 }, (_, i) => [`n${i}`, new Namespace(200)]),
    );
    const { node, monitor, runSlices } = nodeOf({ ...namespaces, large: new Namespace(100_000) });
    for (let scrapes = 0; scrapes < 30; scrapes++) {
      node.state.appliedIndex++;
      monitor.survey();
      runSlices(20);
    }
    t.equal(monitor.survey().length, 101);
  },
);

t.test('a finding about failed values does not outlast them in a large namespace', async (t) => {
  const large = new Namespace(6000);
  for (const value of [1, 2]) large.stack(StackOp.push, 'a/failed', value);
  large.lock('acquire', 'a', WORKER_ID);
  const { monitor, runSlices } = nodeOf({ large });
  monitor.survey();
  runSlices();
  const counts = [0, 1, 2].map(() => {
    const found = monitor.findings().map(({ data }) => data!['count']);
    large.stack(StackOp.pop, 'a/failed');
    return found;
  });
  t.strictSame(counts, [[2], [1], []]);
});
