// @shares-process
import t from '../../support/tap.ts';
import { DEFAULT_SIZES, type PageFile, PageFiles } from '../../../lib/bytes/paging/page-files.ts';
import { positionOf, RecordChecker } from '../../../lib/bytes/paging/page-record.ts';
import { randomFrom } from '../../support/random.ts';
import { PagedDisk } from './paged-disk.ts';

const SIZES = [64, 4096, 2048, 256 << 10, 4096, 640, 100 << 10, 4096, 200 << 10, 4096, 64];
const PATH = 'data/pages/1.pages';

/** One file of two blocks. */
class Written extends PagedDisk {
  readonly damagedAt: number[] = [];
  readonly files: PageFiles;
  readonly slabs: Buffer[];
  readonly addresses: number[];
  readonly file: PageFile;

  constructor(hasParity = true) {
    super();
    const onDamage = (_: PageFile, position: number): void => void this.damagedAt.push(position);
    const sizes = { ...DEFAULT_SIZES, hasParity };
    this.files = new PageFiles(this.device, sizes, { onJobEnd: () => undefined, onDamage });
    this.slabs = SIZES.map((bytes, n) => Buffer.alloc(bytes, `slab ${n} of ${bytes};`));
    this.addresses = this.slabs.map((slab, n) => this.files.append(1, n, slab, 0, slab.length));
    this.files.flush();
    while (this.files.advance(true));
    this.file = this.files.fileOf(this.addresses[0]!);
    sizes.hasParity = true;
  }

  garble(start: number, end: number): this {
    for (let at = start; at < Math.min(end, this.file.bytes); at++)
      this.disk.corrupt(PATH, at, 1 + (at % 251));
    return this;
  }

  /** Returns the numbers of the slabs that cannot be read. Throws if one is wrong. */
  lost(): number[] {
    return [...this.slabs.keys()].filter((n) => {
      const found = this.files.read(this.addresses[n]!, SIZES[n]!);
      if (found !== null && !this.slabs[n]!.equals(found)) throw new Error(`slab ${n} is wrong`);
      return found === null;
    });
  }
}

t.test('parity records are whole records, and no garbage', async (t) => {
  const { disk, file, files } = new Written();
  t.ok(new RecordChecker(file, 0).add(disk.content(PATH)));
  t.equal(files.garbageBytes, 0);
  t.ok(file.bytes < 1.03 * file.liveBytes);
});

t.test('4 KiB in a row cost nothing, wherever they are', async (t) => {
  const { addresses, file } = new Written();
  const secondBlock = positionOf(addresses[8]!);
  const starts = [0, 5000, 200_001, secondBlock - 8, file.bytes - 8000];
  for (let before = 500; before < 12_500; before += 701) starts.push(secondBlock - before);
  for (const start of starts)
    t.strictSame(new Written().garble(start, start + 4096).lost(), [], `at ${start}`);
});

t.test('what parity cannot correct is tried only once', async (t) => {
  const written = new Written();
  for (const n of [3, 8])
    written.garble(positionOf(written.addresses[n]!), positionOf(written.addresses[n]!) + 13_000);
  t.strictSame(written.lost(), [3, 8]);
  written.device.read = () => {
    throw new Error('the block is read again');
  };
  for (const n of [3, 8])
    t.equal(
      written.files.corrector.slabAt(written.file, positionOf(written.addresses[n]!), SIZES[n]!, true),
      null,
    );
});

t.test('scattered bits cost nothing, also beside a lost sector', async (t) => {
  const random = randomFrom(1);
  const written = new Written();
  for (let n = 0; n < 40; n++) written.disk.corrupt(PATH, 9000 * n + random(4000), 1 << random(8));
  const last = positionOf(written.addresses[8]!);
  written.garble(last + 4096, last + 8192).disk.corrupt(PATH, 3, 0x80);
  t.strictSame(written.lost(), []);
  const { count } = written.files.corrector;
  t.strictSame([written.lost(), written.files.corrector.count, written.damagedAt], [[], count, [0]]);
});

t.test(
  'the same bit in the same column, and a bit beside a lost sector of its block, cost nothing',
  async (t) => {
    for (const mask of [1, 4, 0x80])
      for (const at of [20_000, 20_005, 20_010, 20_015]) {
        const written = new Written().garble(4096, 8192);
        for (const rows of [0, 3]) written.disk.corrupt(PATH, at + 4608 * rows, mask);
        t.strictSame(written.lost(), [], `${mask} at ${at}`);
      }
  },
);

t.test('a sector that cannot be read costs nothing, and a passing fault damages nothing', async (t) => {
  for (const [sector, times, damaged] of [
    [40_960, Infinity, 1],
    [40_960, 2, 0],
  ] as const) {
    const written = new Written();
    const { device } = written;
    const read = device.read.bind(device);
    let failures = 0;
    device.read = (file, position, length) =>
      position < sector + 4096 && position + length > sector && failures++ < times
        ? new Uint8Array(0)
        : read(file, position, length);
    written.lost();
    t.strictSame([written.lost(), written.damagedAt.length], [[], damaged]);
  }
});

t.test('more damage costs the records that it has hit', async (t) => {
  t.strictSame(new Written().garble(20_000, 30_000).lost(), [3]);
  t.strictSame(new Written().garble(100, 6500).lost(), [1, 2, 3]);
});

t.test('files without parity are read as before', async (t) => {
  t.strictSame(new Written(false).lost(), []);
  t.strictSame(new Written(false).garble(200, 201).lost(), [1]);
});
