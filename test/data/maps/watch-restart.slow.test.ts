// @shares-process
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import t, { type Test } from '../../support/tap.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';

const COMPACTED = { code: 'COMPACTED' };

async function startNode(t: Test) {
  const dataDir = fs.mkdtempSync(`${tmpdir()}/cordwood-watch-`);
  const warnings: string[] = [];
  const ignore = (): void => undefined;
  const warn = (_: object, text: string): void => void warnings.push(text);
  const logger = { debug: ignore, info: ignore, warn, error: warn };
  const start = () => RaftNode.start({ autopilot: true, voters: 1, dataDir, logger });
  let node = await start();
  t.teardown(async () => {
    await node.close();
    fs.rmSync(dataDir, { recursive: true });
  });
  const client = (namespace = 'default') => Client.local(node, { namespace });
  const map = (namespace?: string) => client(namespace).map<string>('config');
  return {
    file: `${dataDir}/1/recent`,
    warnings,
    map,
    node: () => node,
    snapshot: () => node.takeSnapshot(),
    async restart(whileStopped = ignore): Promise<void> {
      await node.close();
      whileStopped();
      node = await start();
      // A read waits for the election.
      await map().get('a');
    },
    /** Returns the values of all changes after a revision, with null for a deletion. */
    async changes(after: number, namespace?: string): Promise<(string | null)[]> {
      const end = await map(namespace).put('end', '');
      const values = [];
      for await (const event of map(namespace).watch('', { after })) {
        if (event.revision === end) break;
        if (event.key !== 'end') values.push(event.type === 'put' ? event.value : null);
      }
      return values;
    },
  };
}

t.test('watches report each change once across clean restarts, in each namespace', async (t) => {
  const one = await startNode(t);
  const expected = new Map<string, (string | null)[]>();
  for (const namespace of ['default', 'shop']) {
    // The values fill several blocks, and some are larger than a block.
    const values = Array.from({ length: 20 }, (_, i) => namespace.repeat(1 + 300 * i));
    const map = one.map(namespace);
    for (const value of values) await map.put('a', value);
    await map.delete('a');
    expected.set(namespace, [...values, null, 'replayed']);
  }
  await one.snapshot();
  for (const namespace of expected.keys()) await one.map(namespace).put('b', 'replayed');
  for (let round = 0; round < 2; round++) {
    await one.restart();
    for (const [namespace, values] of expected) t.strictSame(await one.changes(0, namespace), values);
    await one.snapshot();
  }
});

t.test('a damaged, truncated or outdated file is removed, and the watch fails', async (t) => {
  const one = await startNode(t);
  let previous = '';
  const faults = [
    (text: string) => text.replace('second', 'sekond'),
    (text: string) => text.slice(0, -10),
    () => previous,
    () => '',
  ];
  for (const fault of faults) {
    const after = await one.map().put('a', 'first');
    await one.map().put('a', 'second');
    await one.snapshot();
    await one.restart(() => {
      const text = fs.readFileSync(one.file, 'latin1');
      fs.writeFileSync(one.file, fault(text), 'latin1');
      previous = text;
    });
    await t.rejects(one.changes(after), COMPACTED);
    t.notOk(fs.existsSync(one.file));
  }
});

t.test('an unreadable file is kept until the next snapshot, and each start tries it again', async (t) => {
  const one = await startNode(t);
  let isFailing = false;
  const open = Reflect.get(NodeDisk.prototype, 'open');
  t.capture(NodeDisk.prototype, 'open', function (this: NodeDisk, ...args: Parameters<typeof open>) {
    if (isFailing && args[0].endsWith('/recent')) throw systemError('EIO', 'EIO: i/o error');
    return open.apply(this, args);
  });
  await one.map().put('a', 'first');
  await one.snapshot();
  await one.restart(() => (isFailing = true));
  await one.restart();
  t.ok(fs.existsSync(one.file), 'a shutdown without changes keeps it');
  await t.rejects(one.changes(0), COMPACTED);
  const after = await one.map().put('a', 'second');
  await one.restart(() => (isFailing = false));
  t.strictSame(await one.changes(0), ['first', 'second'], 'so does a shutdown with changes');

  await one.restart(() => (isFailing = true));
  await one.map().put('a', 'third');
  await one.snapshot();
  await one.restart(() => (isFailing = false));
  t.strictSame(await one.changes(after), ['third'], 'a snapshot replaces it');
});

t.test('a vacuum removes the file, and deleted values are not saved again', async (t) => {
  const one = await startNode(t);
  await one.map().put('a', 'a secret');
  await one.map().delete('a');
  await one.snapshot();
  await one.restart();
  t.ok(fs.readFileSync(one.file).includes('a secret'));
  await one.node().vacuum();
  t.notOk(fs.existsSync(one.file));
  const after = await one.map().put('a', 'first');
  await one.map().put('a', 'second');
  await one.snapshot();
  await one.restart();
  t.notOk(fs.readFileSync(one.file).includes('a secret'));
  t.strictSame(await one.changes(after), ['second']);
  await t.rejects(one.changes(0), COMPACTED);
});

t.test('a file that cannot be written fails neither the shutdown nor the start', async (t) => {
  const one = await startNode(t);
  await one.map().put('a', 'first');
  await one.snapshot();
  fs.rmSync(one.file);
  fs.mkdirSync(one.file);
  await one.restart();
  t.match(one.warnings.join(), /recent changes could not be saved/);
  await t.rejects(one.changes(0), COMPACTED);
});

t.test('a snapshot advances an idle watch, so that it continues without the file', async (t) => {
  const one = await startNode(t);
  const map = one.map();
  const watch = map.watch('idle', { after: await map.put('a', 'first'), progress: true });
  let position = 0;
  const next = watch.next().then(({ value }) => (position = value!.revision));
  await map.put('a', 'second');
  const last = await map.put('a', 'third');
  t.equal(position, 0);
  await one.snapshot();
  await map.put('idle', 'awake');
  await next;
  await watch.return();
  t.equal(position, last);
  await one.restart(() => fs.rmSync(one.file));
  t.strictSame(await one.changes(position), ['awake']);
});

t.test('after a kill, watches continue from before any number of snapshots', async (t) => {
  const one = await startNode(t);
  const expected = new Map<string, string[]>([
    ['default', []],
    ['shop', []],
  ]);
  for (let round = 0; round < 3; round++) {
    for (let i = 0; i < 4; i++) {
      // The second namespace appears between two snapshots, and each is idle during one.
      for (const [namespace, values] of [...expected].filter((_, n) => (i + 1) % 4 !== 1 - n)) {
        values.push(`${round}/${i}`.repeat(1 + 3000 * i));
        await one.map(namespace).put('a', values.at(-1)!);
      }
      await one.snapshot();
    }
    // A kill leaves the file as the last snapshot wrote it, perhaps with the beginning of another record.
    const left = fs.readFileSync(one.file);
    await one.restart(() => fs.writeFileSync(one.file, Buffer.concat([left, left.subarray(0, 30)])));
    for (const [namespace, values] of expected) t.strictSame(await one.changes(0, namespace), values);
  }
});

t.test('a snapshot appends only the new changes, and the file stays bounded', async (t) => {
  const one = await startNode(t);
  const value = 'x'.repeat(1 << 20);
  const sizes: number[] = [];
  let after = 0;
  for (let i = 0; i < 12; i++) {
    for (let n = 0; n < 4; n++) after = await one.map().put('a', value);
    await one.snapshot();
    sizes.push(Math.round(fs.statSync(one.file).size / 2 ** 20));
  }
  t.strictSame(sizes.slice(0, 7), [4, 8, 12, 16, 20, 24, 28]);
  t.ok(Math.max(...sizes) <= 32);
  await one.map().put('a', 'last');
  await one.snapshot();
  const left = fs.readFileSync(one.file);
  await one.restart(() => fs.writeFileSync(one.file, left));
  t.strictSame(await one.changes(after), ['last']);
  await t.rejects(one.changes(0), COMPACTED);
});
