// @shares-process
import t from '../support/tap.ts';
import { systemError } from '../../lib/log/disk/disk-error.ts';
import { MemoryDisk } from '../../lib/log/disk/memory-disk.ts';
import { PageDirectory } from '../../lib/log/pages/page-directory.ts';

const bytes = Buffer.from('a page');

function withFiles(): { disk: MemoryDisk; directory: PageDirectory } {
  const disk = new MemoryDisk();
  disk.mkdir('data');
  const writer = new PageDirectory(disk, 'data');
  for (const file of [1, 2]) writer.perform({ file, position: 0, bytes });
  writer.close();
  return { disk, directory: new PageDirectory(disk, 'data') };
}

function fail(disk: MemoryDisk, code: string, when: (operation: string) => boolean): void {
  disk.onCall = ({ operation }) => {
    if (when(operation)) throw systemError(code, code);
    return undefined;
  };
}

t.test('a file that another program has open is removed later, and nothing waits for that', async (t) => {
  const { disk, directory } = withFiles();
  let isHeld = true;
  fail(disk, 'EBUSY', (operation) => isHeld && operation === 'unlink');
  t.equal(directory.perform({ file: 1, position: 0, bytes: null }), 'done');
  directory.removeLeftovers();
  t.ok(directory.hasLeftovers);
  isHeld = false;
  directory.removeLeftovers();
  t.strictSame(disk.files(), ['data/pages/2.pages']);
  t.notOk(directory.hasLeftovers);
});

t.test('a write that fails is repeated, but not forever', async (t) => {
  const { disk, directory } = withFiles();
  const job = { file: 1, position: 6, bytes };
  let failures = 3;
  fail(disk, 'EIO', (operation) => operation === 'write' && failures-- > 0);
  t.strictSame(
    [1, 2, 3, 4].map(() => directory.perform(job)),
    ['running', 'running', 'running', 'done'],
  );
  failures = Infinity;
  t.throws(
    () => {
      while (directory.perform(job) === 'running');
    },
    { code: 'EIO' },
  );
});

t.test('a process without descriptors reads with that of another file', async (t) => {
  const { disk, directory } = withFiles();
  let free = 1;
  const [open, close] = [disk.open.bind(disk), disk.close.bind(disk)];
  disk.open = (path, mode) => {
    if (free === 0) throw systemError('EMFILE', 'EMFILE');
    free--;
    return open(path, mode);
  };
  disk.close = (fd) => {
    free++;
    close(fd);
  };
  for (const file of [1, 2, 1]) t.equal(directory.read(file, 0, new Uint8Array(6), 6), 6);
});
