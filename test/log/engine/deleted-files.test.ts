// @shares-process
// A node can save its data again only if its log outlives the deletion, and if a check finds what is gone.
import fs from 'node:fs';
import t from '../../support/tap.ts';
import type { Disk } from '../../../lib/log/disk/disk.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { FileCheck } from '../../../lib/log/engine/file-check.ts';
import { openLogFiles } from '../../../lib/log/engine/open-log-files.ts';
import { pageFileName } from '../../../lib/log/pages/page-directory.ts';
import { VoteFile } from '../../../lib/log/recovery/vote-file.ts';
import { RemoteSnapshots } from '../../../lib/log/snapshots/remote-snapshots.ts';
import { testDir } from '../../support/test-dir.ts';
import { config, entry, tinySizes, writeOf } from '../support/log-model.ts';

const OWNER = 7;

/** Real directories, without the cost of syncs. Calls `before` ahead of each call that names a file. */
function diskWith(before: () => void): Disk {
  const disk = new NodeDisk();
  disk.datasync = () => undefined;
  disk.syncDirectory = (path) => void fs.statSync(path);
  disk.mkdir = (path) => void fs.mkdirSync(path, { recursive: true });
  disk.openDirect = (path, mode) => disk.open(path, mode);
  for (const name of ['open', 'rename', 'unlink', 'readdir', 'exists', 'syncDirectory'] as const) {
    const call = disk[name].bind(disk) as (...args: unknown[]) => never;
    disk[name] = (...args: unknown[]) => {
      before();
      return call(...args);
    };
  }
  return disk;
}

/** Empties `dataDir` before call number `at`, while its log rolls, compacts and restarts. Returns whether it came to that call. */
function outlive(dataDir: string, isJournal: boolean, at: number): boolean {
  let left = Infinity;
  const disk = diskWith(() => {
    if (left-- !== 0) return;
    for (const name of fs.readdirSync(dataDir)) fs.rmSync(`${dataDir}/${name}`, { recursive: true });
  });
  const path = isJournal ? `${dataDir}/merged` : dataDir;
  const options = { sizes: tinySizes, owner: OWNER, isJournal };
  const { engine } = openLogFiles(disk, path, options, true);
  const check = new FileCheck(disk, engine, path, OWNER, isJournal);
  const findGone = (): string[] =>
    check.run({ committedIndex: 0, snapshot: null, pages: [] }).gone.map(({ file }) => file);
  const append = (index: number): void => {
    engine.write([writeOf(index, [entry(index, index, 1, 300)], { term: index, vote: 1 })]);
    engine.sync();
  };
  fs.rmSync(`${path}/vote`);
  left = at;
  findGone();
  for (let index = 1; index <= 4; index++) {
    append(index);
    while (engine.prepare());
    while (engine.compact(index - 1));
  }
  engine.write([writeOf(5, [], null, { index: 9, term: 4 })]);
  append(10);
  const isHit = left < 0;
  left = Infinity;
  const missing = engine.image.segments.map((segment) => segment.path).filter((file) => !fs.existsSync(file));
  const unreported = missing.filter((file) => !findGone().includes(file));
  findGone();
  engine.close();
  const votes = VoteFile.open(disk, path, OWNER);
  if (unreported.length > 0 || typeof votes === 'string' || votes.state.hardState.term !== 10)
    throw new Error(`a deletion before call ${at} was not made good`);
  return isHit;
}

for (const isJournal of [false, true])
  t.test(
    `${isJournal ? 'a journal' : 'a log'} outlives the deletion of all files at any moment`,
    async (t) => {
      const base = testDir(t);
      let at = 0;
      while (outlive(`${base}/${at}`, isJournal, at)) at++;
      t.ok(at > 40, `${at} moments`);
    },
  );

for (const isChecked of [true, false])
  t.test(
    `a copy that overwrites a segment is noticed, although ${isChecked ? 'it was made after the last check' : 'no check came before'}`,
    async (t) => {
      const [disk, path] = [diskWith(() => undefined), testDir(t)];
      const sizes = { ...tinySizes, minSegmentBytes: 4096, maxSegmentBytes: 4096 };
      const { engine } = openLogFiles(disk, path, { sizes, owner: OWNER }, true);
      const check = new FileCheck(disk, engine, path, OWNER);
      const countGone = (): number => check.run({ committedIndex: 0, snapshot: null, pages: [] }).gone.length;
      const append = (...indexes: number[]): void => {
        for (const index of indexes)
          engine.write([writeOf(index, [entry(index, 1, 1)], { term: 1, vote: 1 })]);
        engine.sync();
      };
      append(1, 2);
      if (isChecked) t.equal(countGone(), 0);
      append(3);
      const file = engine.image.current.path;
      const copy = fs.readFileSync(file);
      append(4);
      fs.writeFileSync(file, copy);
      append(5);
      t.equal(countGone(), 1);
      engine.close();
    },
  );

t.test(
  'each check looks for a page file that is missing among thousands, and opens few others',
  async (t) => {
    const snapshots = new RemoteSnapshots(
      () => Promise.resolve(),
      () => undefined,
    );
    const pages = Array.from({ length: 5000 }, (_, i) => ({ number: i + 1, bytes: 1 }));
    const meta = { index: 1, term: 1, config, configIndex: 0 };
    snapshots.adopt({ meta, digest: '', sizeBytes: 1, pages } as never);
    const opened = async (list: () => Promise<string[]>): Promise<number[]> => {
      let numbers: number[] = [];
      await snapshots.checkWith(
        async (needed) => {
          numbers = needed.pages.map(({ number }) => number);
          return { gone: [], rewritten: [], lacksParity: false };
        },
        false,
        list,
      );
      return numbers;
    };
    const names = pages.flatMap(({ number }) => (number === 4321 ? [] : [pageFileName(number)]));
    t.strictSame((await opened(async () => names)).slice(63), [64, 4321]);
    t.equal(
      (await opened(() => Promise.reject(new Error('EMFILE')))).length,
      64,
      'a list that fails says nothing',
    );
  },
);
