// @shares-process
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '../../support/tap.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { PeerFile } from '../../../lib/log/directory/peer-file.ts';
import { VoteFile } from '../../../lib/log/recovery/vote-file.ts';
import { testDir } from '../../support/test-dir.ts';

const WITH_LINKS = { skip: process.platform === 'win32' && 'needs symbolic links' };

// Where an inode has rotted, the disk fails before it is known whether there is a file.

t.test('a file that cannot be looked up does not count as missing', WITH_LINKS, (t) => {
  const directory = testDir(t);
  const disk = new NodeDisk();
  const at = (name: string): string => join(directory, name);
  writeFileSync(at('file'), '');
  mkdirSync(at('directory'));
  symlinkSync(at('nothing'), at('dangling'));
  symlinkSync(at('circle'), at('circle'));
  t.equal(disk.exists(at('file')), true);
  t.equal(disk.exists(at('directory')), true);
  for (const name of ['nothing', 'file/below', 'nothing/below', 'dangling'])
    t.equal(disk.exists(at(name)), false, name);
  t.throws(() => disk.exists(at('circle')), { code: 'ELOOP' });
  t.end();
});

/** A disk that knows neither what `path` is nor what is in it. */
class Unreadable extends MemoryDisk {
  path = '';

  override exists(path: string): boolean {
    if (path === this.path) throw Object.assign(new Error('i/o error'), { code: 'EIO' });
    return super.exists(path);
  }
}

t.test('a list of peers that cannot be looked up counts as damaged, and not as empty', (t) => {
  const disk = new Unreadable();
  disk.mkdir('data');
  new PeerFile(disk, 'data').remember(2, 'two');
  disk.path = 'data/peers';
  t.match(new PeerFile(disk, 'data').damage, /cannot be read \(EIO\)/);
  t.end();
});

t.test('a vote file that cannot be looked up is reported by name, and does not count as empty', (t) => {
  const disk = new Unreadable();
  disk.mkdir('data');
  const state = { hardState: { term: 3, vote: 1 }, lastBlock: 0, quarantine: null };
  VoteFile.create(disk, 'data', 7, state).close();
  t.match(VoteFile.open(disk, 'data', 7), { state });
  disk.path = 'data/vote';
  t.match(VoteFile.open(disk, 'data', 7), /cannot read it/);
  disk.path = '';
  disk.onCall = ({ operation, path }) => {
    if (operation === 'open' && path === 'data/vote')
      throw Object.assign(new Error('i/o error'), { code: 'EIO' });
    return undefined;
  };
  t.match(VoteFile.open(disk, 'data', 7), /cannot read it/);
  t.end();
});
