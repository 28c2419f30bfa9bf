// @shares-process
import fs from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { DataDirectory } from '../../../lib/log/directory/data-directory.ts';
import { inspectDirectory } from '../../../lib/log/directory/inspect-directory.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { writeNewDirectory } from '../../../lib/log/directory/new-directory.ts';
import type { Beginning } from '../../../lib/log/directory/new-directory.ts';
import { config, entry } from '../support/log-model.ts';
import { makeDirectory } from '../support/made-directory.ts';
import { testDir } from '../../support/test-dir.ts';

const CHANGES = [
  'open',
  'write',
  'truncate',
  'datasync',
  'rename',
  'unlink',
  'mkdir',
  'syncDirectory',
] as const;

/** A disk on which the nth change fails. */
class FailingDisk extends NodeDisk {
  calls = 0;
  failedIn = '';
  readonly openFiles = new Set<number>();

  override close(fd: number): void {
    this.openFiles.delete(fd);
    super.close(fd);
  }

  constructor(failAt: number) {
    super();
    for (const name of CHANGES) {
      const original = (NodeDisk.prototype[name] as (...args: unknown[]) => unknown).bind(this);
      Object.defineProperty(this, name, {
        value: (...args: unknown[]) => {
          if (++this.calls === failAt) {
            const error = Object.assign(new Error('no more'), { code: 'EIO' });
            this.failedIn = error.stack!;
            throw error;
          }
          const result = original(...args);
          if (name === 'open') this.openFiles.add(result as number);
          return result;
        },
      });
    }
  }
}

const whose = { clusterId: 'wood', nodeId: 1, members: config.members };
const beginning: Beginning = {
  hardState: { term: 3, vote: 0 },
  snapshot: {
    meta: { index: 10, term: 2, config, configIndex: 10 },
    content: () => [new Uint8Array(1000).fill(1)],
  },
  entries: () => [11, 12].map((index) => ({ first: index, last: index, bytes: entry(index, 3, 1).bytes })),
};

t.test('whichever step fails, the target is either empty or complete', async (t) => {
  const base = testDir(t);
  const target = path.join(base, 'node');
  const seen = { nothing: 0, whole: 0 };
  for (let failAt = 1; ; failAt++) {
    const disk = new FailingDisk(failAt);
    let failed = false;
    try {
      writeNewDirectory(disk, target, whose, beginning);
    } catch (error) {
      failed = true;
      t.match((error as Error).message, /no more/);
    }
    t.equal(disk.openFiles.size, 0, 'Windows and NFS cannot remove a directory with open files');
    if (fs.existsSync(target)) {
      t.strictSame(inspectDirectory(new NodeDisk(), target).problems, []);
      t.equal(inspectDirectory(new NodeDisk(), target).log.lastIndex, 12);
      fs.rmSync(target, { recursive: true });
      seen.whole++;
    } else seen.nothing++;
    t.strictSame(fs.readdirSync(base), [], 'and nothing beside it');
    if (disk.calls < failAt) break;
    // The first start writes parity that is missing.
    t.ok(failed || disk.failedIn.includes('writeParity'), `the failure of step ${failAt} is not passed over`);
  }
  t.ok(seen.nothing > 30 && seen.whole >= 1, JSON.stringify(seen));
});

t.test('an interrupted creation can be repeated, and existing content is not touched', async (t) => {
  const base = testDir(t, {
    a: { unfinished: { identity: 'half' } },
    b: { LOCK: '1', '.nfs0001': '', '._LOCK': '' },
    c: { mine: 'kept' },
    d: 'a file',
  });
  writeNewDirectory(new NodeDisk(), path.join(base, 'a'), whose, beginning);
  t.strictSame(inspectDirectory(new NodeDisk(), path.join(base, 'a')).problems, []);
  makeDirectory(path.join(base, 'b'));
  t.strictSame(
    inspectDirectory(new NodeDisk(), path.join(base, 'b')).problems,
    [],
    'a directory with nothing of its own will do',
  );
  for (const name of ['a', 'c', 'd']) {
    const target = path.join(base, name);
    t.throws(() => writeNewDirectory(new NodeDisk(), target, whose, beginning), { code: 'NOT_EMPTY' }, name);
  }
  t.equal(fs.readFileSync(path.join(base, 'c', 'mine'), 'utf8'), 'kept');
  t.strictSame(fs.readdirSync(base).sort(), ['a', 'b', 'c', 'd']);
});

t.test('after a crash, a directory is complete, or not used until it is completed', async (t) => {
  const base = testDir(t, { node: { 'lost+found': {} } });
  const target = path.join(base, 'node');
  const images: string[] = [];
  const disk = new NodeDisk();
  disk.rename = (from, to) => {
    fs.renameSync(from, to);
    if (path.dirname(to) !== target) return;
    const image = path.join(base, `after ${path.basename(to)}`);
    fs.cpSync(target, image, { recursive: true });
    images.push(image);
  };
  writeNewDirectory(disk, target, whose, beginning);
  t.strictSame(fs.readdirSync(target).sort(), [
    'identity',
    'identity.parity',
    'log',
    'lost+found',
    'snapshots',
    'vote',
  ]);
  t.equal(images.length, 5);
  const options = { ...whose, path: '' };
  for (const image of images.slice(0, -1)) {
    await t.rejects(DataDirectory.open({ ...options, path: image }), {
      code: 'LOG_DAMAGED',
      message: /again/,
    });
    writeNewDirectory(new NodeDisk(), image, whose, beginning);
  }
  for (const image of images) {
    const directory = await DataDirectory.open({ ...options, path: image });
    t.equal(directory.isNew, false);
    await directory.close();
    t.equal(inspectDirectory(new NodeDisk(), image).log.lastIndex, 12);
    t.throws(() => writeNewDirectory(new NodeDisk(), image, whose, beginning), { code: 'NOT_EMPTY' });
  }
});

t.test('two directories created from the same state are two different nodes', async (t) => {
  const base = testDir(t);
  const [one, two] = [1, 2].map((nodeId) =>
    writeNewDirectory(new NodeDisk(), path.join(base, String(nodeId)), { ...whose, nodeId }, beginning),
  );
  t.not(one!.incarnation, two!.incarnation);
  fs.cpSync(path.join(base, '1', 'log'), path.join(base, '2', 'log'), { recursive: true, force: true });
  t.match(inspectDirectory(new NodeDisk(), path.join(base, '2')).problems[0], { reason: /another node/ });
});
