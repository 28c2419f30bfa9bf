// @shares-process
import { fork } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import { resolve } from 'node:path';
import t from '../../support/tap.ts';
import { DataDirectory } from '../../../lib/log/directory/data-directory.ts';
import { openLogStore } from '../../../lib/log/thread/thread-log-store.ts';
import { decodeIdentity, encodeIdentity } from '../../../lib/log/directory/identity.ts';
import { testDir } from '../../support/test-dir.ts';
import { modulePath } from '../../support/module-path.ts';

const members = [{ id: 1, peerAddress: 'localhost:12379' }];
const options = (path: string) => ({ path, clusterId: 'wood', nodeId: 1, members });

t.test('a directory is created once and recognised afterwards', async (t) => {
  const path = testDir(t);
  const first = await DataDirectory.open(options(path));
  t.equal(first.isNew, true);
  t.match(first.identity.incarnation, /^[0-9a-f-]{36}$/);
  t.match(first.identity, { clusterId: 'wood', nodeId: 1, members });
  await first.close();
  await first.close();
  const second = await DataDirectory.open({ ...options(path), members: [] });
  t.equal(second.isNew, false);
  t.strictSame(second.identity, first.identity, 'what it was made with counts');
  t.equal(second.owner, first.owner);
  await second.close();
  const other = await DataDirectory.open(options(`${path}/other`));
  t.not(other.identity.incarnation, first.identity.incarnation);
  t.not(other.owner, first.owner);
  await other.close();
});

t.test('the wrong node is refused, and the lock is released', async (t) => {
  const path = testDir(t);
  await (await DataDirectory.open(options(path))).close();
  await t.rejects(DataDirectory.open({ ...options(path), nodeId: 2 }), { code: 'WRONG_NODE' });
  await (await DataDirectory.open(options(path))).close();
});

t.test('a log can only be used with the machine for which it was written', async (t) => {
  const path = testDir(t);
  await (await DataDirectory.open({ ...options(path), machine: 'jobs' })).close();
  await t.rejects(DataDirectory.open({ ...options(path), machine: 'keys' }), {
    code: 'INCOMPATIBLE_VERSION',
    message: /holds the data of machine "jobs", not of "keys"$/,
  });
  await (await DataDirectory.open({ ...options(path), machine: 'jobs' })).close();
  // Whoever only looks, and what an earlier version has made.
  await (await DataDirectory.open(options(path))).close();
  await (await DataDirectory.open(options(`${path}/old`))).close();
  await (await DataDirectory.open({ ...options(`${path}/old`), machine: 'keys' })).close();
});

t.test('a second process is refused at once, and admitted after the first one was killed', async (t) => {
  const path = testDir(t);
  const child = fork(modulePath('test/log/support/hold-directory.ts'), [path], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  });
  await once(child, 'message');
  await t.rejects(DataDirectory.open(options(path)), {
    code: 'DIRECTORY_LOCKED',
    message: new RegExp(`process ${child.pid!}`),
  });
  child.kill('SIGKILL');
  await once(child, 'exit');
  const directory = await DataDirectory.open(options(path));
  t.equal(directory.isNew, false);
  await t.rejects(DataDirectory.open(options(path)), { code: 'DIRECTORY_LOCKED', message: /this process/ });
  await directory.close();
});

t.test(
  'a node starts although the disk has no room for the lock file',
  { skip: process.platform !== 'linux' },
  async (t) => {
    const path = testDir(t);
    await (await DataDirectory.open(options(path))).close();
    fs.symlinkSync('/dev/full', `${path}/LOCK`);
    const directory = await DataDirectory.open(options(path));
    await t.rejects(DataDirectory.open(options(path)), { code: 'DIRECTORY_LOCKED' });
    await directory.close();
  },
);

t.test('if LOCK cannot be written for another reason, the directory is released again', async (t) => {
  const path = testDir(t);
  fs.mkdirSync(`${path}/LOCK`);
  await t.rejects(DataDirectory.open(options(path)), { code: 'BAD_OPTION' });
  fs.rmdirSync(`${path}/LOCK`);
  await (await DataDirectory.open(options(path))).close();
});

t.test(
  'an interrupted creation starts over, but a log without its identity does not count as new',
  async (t) => {
    const path = testDir(t);
    const first = await DataDirectory.open(options(path));
    await first.close();
    // Everything but the last step.
    fs.rmSync(`${path}/identity`);
    fs.writeFileSync(`${path}/identity.tmp`, 'half');
    const second = await DataDirectory.open(options(path));
    t.equal(second.isNew, true);
    await second.close();

    const { openLogFiles } = await import('../../../lib/log/engine/open-log-files.ts');
    const { defaultLogSizes } = await import('../../../lib/log/log-store.ts');
    const { NodeDisk } = await import('../../../lib/log/disk/node-disk.ts');
    const settings = { sizes: defaultLogSizes, owner: second.owner, random: () => {} };
    const { engine } = openLogFiles(new NodeDisk(), path, settings, false);
    engine.write([
      { ticket: 1, hardState: { term: 4, vote: 2 }, resetTo: null, first: 0, last: 0, records: [] },
    ]);
    engine.close();
    fs.rmSync(`${path}/identity`);
    await t.rejects(DataDirectory.open(options(path)), {
      code: 'LOG_DAMAGED',
      message: /identity.*empty file/,
    });
    fs.writeFileSync(`${path}/identity`, '');
    const third = await DataDirectory.open(options(path));
    t.strictSame(third.identity, second.identity);
    await third.close();
  },
);

t.test('an identity that is missing, truncated or another node’s is refused', async (t) => {
  const path = testDir(t);
  const directory = await DataDirectory.open(options(path));
  directory.peers.remember(2, 'two');
  await directory.close();
  const good = fs.readFileSync(`${path}/identity`);
  const foreign = encodeIdentity({ ...directory.identity, nodeId: 2 });

  fs.rmSync(`${path}/identity`);
  fs.rmSync(`${path}/identity.parity`);
  fs.rmSync(`${path}/log`, { recursive: true });
  await t.rejects(DataDirectory.open(options(path)), { code: 'LOG_DAMAGED', message: /identity/ });
  for (const length of [0, 1, good.length >> 1, good.length - 2]) {
    fs.writeFileSync(`${path}/identity`, good.subarray(0, length));
    await t.rejects(DataDirectory.open(options(path)), { code: 'LOG_DAMAGED', message: /identity/ });
  }
  fs.writeFileSync(`${path}/identity`, foreign);
  await t.rejects(DataDirectory.open(options(path)), { code: 'WRONG_NODE' });
});

t.test('identity and peers are repaired from their parity, and it from them', async (t) => {
  const path = testDir(t);
  const first = await DataDirectory.open(options(path));
  first.peers.remember(2, 'two');
  await first.close();
  const files = ['identity', 'peers'].flatMap((name) => [`${path}/${name}`, `${path}/${name}.parity`]);
  const read = (): Buffer[] => files.map((file) => fs.readFileSync(file));
  const whole = read();
  for (const [i, bytes] of read().entries()) {
    bytes[bytes.length - 12 - 16 * (i % 2)]! ^= 1;
    fs.writeFileSync(files[i]!, bytes);
  }
  const second = await DataDirectory.open(options(path));
  t.strictSame(second.identity, first.identity);
  t.equal(second.peers.incarnationOf(2), 'two');
  t.strictSame(second.repairSmallFiles(), [files[0], files[2]]);
  t.strictSame(read(), whole);
  await second.close();
  fs.rmSync(`${path}/peers`);
  const third = await DataDirectory.open(options(path));
  t.equal(third.peers.incarnationOf(2), 'two');
  await third.close();
});

t.test('with the identity of an earlier directory, the node cannot start', async (t) => {
  const path = testDir(t);
  const directory = await DataDirectory.open(options(path));
  await directory.close();
  const earlier = encodeIdentity({ ...directory.identity, incarnation: 'an earlier life' });
  fs.writeFileSync(`${path}/identity`, earlier);
  const stale = await DataDirectory.open(options(path));
  const log = await openLogStore({
    directory: stale,
    events: { onDurable: () => undefined, onFailure: () => undefined },
  });
  t.match(log.recovery.damage?.reason, /another node/);
  t.equal(log.recovery.hardStateKnown, false, 'the node refuses to start with this');
  await log.close();
  await stale.close();
});

t.test('a path that cannot be a data directory fails with BAD_OPTION', async (t) => {
  const path = testDir(t, { file: 'in the way' });
  for (const wrong of [`${path}/file`, `${path}/file/below`, `${path}/${'long'.repeat(100)}`]) {
    await t.rejects(DataDirectory.open(options(wrong)), { code: 'BAD_OPTION', message: resolve(wrong) });
  }
});

t.test('an identity with any changed byte is refused', async (t) => {
  const identity = { clusterId: 'wood', nodeId: 3, incarnation: 'x', members, createdMs: 5 };
  const bytes = encodeIdentity(identity);
  t.strictSame(decodeIdentity(bytes, 'f'), identity);
  for (let i = 0; i < bytes.length - 1; i++) {
    const rotten = Uint8Array.from(bytes);
    rotten[i]! ^= 1;
    t.throws(() => decodeIdentity(rotten, 'f'), { code: 'LOG_DAMAGED' });
  }
  const newer = Buffer.from(encodeIdentity({ ...identity, format: 2 } as never));
  t.throws(() => decodeIdentity(newer, 'f'), { code: 'INCOMPATIBLE_VERSION' });
});

t.test('an unused directory can be assigned to another cluster', async (t) => {
  const path = testDir(t);
  const other = { ...options(path), clusterId: 'iron', members: [{ id: 1, peerAddress: 'a:1' }] };
  const first = await DataDirectory.open(options(path));
  await first.close();
  const second = await DataDirectory.open(other);
  t.match(second, { isNew: true, identity: { clusterId: 'iron', members: other.members } });
  second.peers.remember(2, 'met');
  await second.close();
  const third = await DataDirectory.open(options(path));
  t.match(third, { isNew: false, identity: { clusterId: 'iron' } }, 'others may rely on it');
  await third.close();
});

t.test('no empty node begins one level above or below the data of a node', async (t) => {
  const path = testDir(t);
  await (await DataDirectory.open(options(`${path}/all/1`))).close();
  await t.rejects(DataDirectory.open(options(`${path}/all`)), {
    code: 'BAD_OPTION',
    message: /but \S+all.1 is/,
  });
  await (await DataDirectory.open(options(`${path}/one`))).close();
  await t.rejects(DataDirectory.open(options(`${path}/one/1`)), {
    code: 'BAD_OPTION',
    message: /but \S+one is/,
  });
  await (await DataDirectory.open({ ...options(`${path}/all/2`), nodeId: 2 })).close();
});

t.test('a directory with nothing but page files is not taken for a new one', async (t) => {
  const path = testDir(t);
  fs.mkdirSync(`${path}/pages`, { recursive: true });
  fs.writeFileSync(`${path}/pages/1.pages`, 'data');
  await t.rejects(DataDirectory.open(options(path)), { code: 'LOG_DAMAGED', message: /holds page files/ });
});
