// @shares-process
import { encode } from '@msgpack/msgpack';
import t from '../../../support/tap.ts';
import { GrowthDetector } from '../../../../lib/node/1-sensors/disk-space/growth-detector.ts';

const KIB = 1024;

/** A full node whose commands change its data by given amounts. */
class FullNode {
  dataBytes = 100_000 * KIB;
  garbageBytes = 0;
  canCollect = true;
  hasReserve = true;
  nowMs = 0;
  #index = 0;
  readonly #detector = new GrowthDetector(this, 1024 * KIB, 0);

  measure(): { dataBytes: number } {
    return { dataBytes: this.dataBytes + this.garbageBytes };
  }

  collect(): { dataBytes: number } {
    this.garbageBytes = 0;
    return this.measure();
  }

  mayCollect(): boolean {
    return this.canCollect;
  }

  /** Returns whether the command ran. */
  send(command: unknown, growthBytes: number): boolean {
    const bytes = encode(command);
    this.#detector.observe(this.#index, this.hasReserve, this.nowMs);
    if (!this.#detector.admits(bytes, 0, bytes.length)) return false;
    this.#index++;
    this.dataBytes += growthBytes;
    this.garbageBytes += 50 * KIB;
    return true;
  }

  /** Returns how many of `count` commands ran. */
  sendMany(count: number, command: (n: number) => unknown, growthBytes: number): number {
    return Array.from({ length: count }).filter((_, n) => this.send(command(n), growthBytes)).length;
  }
}

const FORMS: Record<string, [add: (n: number) => unknown, remove: (n: number) => unknown]> = {
  arrays: [(n) => ['add', n], (n) => ['remove', n]],
  'arrays with numbers': [(n) => [1, n], (n) => [2, n]],
  objects: [(id) => ({ op: 'add', id }), (id) => ({ op: 'remove', id })],
  'objects named by their key': [(id) => ({ add: id }), (id) => ({ remove: id })],
  texts: [(n) => 'x'.repeat(100 + n), () => 'clear'],
  numbers: [(n) => 1000 + n, () => 0],
};

for (const [form, [add, remove]] of Object.entries(FORMS))
  t.test(`commands that add are refused soon, and the others never: ${form}`, async (t) => {
    const node = new FullNode();
    t.equal(node.sendMany(100, add, 256 * KIB), 4);
    t.equal(node.sendMany(500, remove, -KIB), 500);
    t.equal(node.sendMany(100, add, 256 * KIB), 0);
  });

t.test('a command that removes is not blamed for one that adds at the same time', async (t) => {
  const node = new FullNode();
  for (let n = 0; n < 100; n++) {
    node.send(['add'], 100 * KIB);
    node.send(['remove', 'a key that is longer than the other command'], -KIB);
  }
  t.strictSame([node.send(['add'], 0), node.send(['remove', 'a'], 0)], [false, true]);
  t.ok(node.dataBytes < 103_000 * KIB);
});

t.test('commands that all differ cannot add a little each for ever', async (t) => {
  t.ok(new FullNode().sendMany(1000, (n) => `row ${n}`, 256 * KIB) < 100);
});

t.test('while growth cannot be measured, only new commands and those that have made room run', async (t) => {
  const node = new FullNode();
  node.sendMany(50, () => 'remove', -KIB);
  node.canCollect = false;
  t.ok(node.sendMany(100, () => 'add', 256 * KIB) <= 4);
  t.equal(
    node.sendMany(100, () => 'remove', -KIB),
    100,
  );
  t.ok(node.send('clear', 0));
});

t.test('growth of the program around the node is forgiven later, while there is a reserve', async (t) => {
  const node = new FullNode();
  node.send('remove', 5000 * KIB);
  t.notOk(node.send('remove', 0));
  Object.assign(node, { nowMs: 10_000, hasReserve: false });
  t.notOk(node.send('remove', 0));
  Object.assign(node, { nowMs: 20_000, hasReserve: true });
  t.ok(node.send('remove', 0));
});
