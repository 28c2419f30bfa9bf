// @shares-process
// With 12 bits for the file in an address, repair and catch-up would end at 64 GiB. Here each file holds one value.
import t from '../../support/tap.ts';
import { ChunkReader } from '../../../lib/bytes/chunk-reader.ts';
import { readMap, writeMap } from '../../../lib/bytes/keyed/keyed-snapshot.ts';
import { KeyedStore } from '../../../lib/bytes/keyed/keyed-store.ts';
import type { PageDevice } from '../../../lib/bytes/paging/page-device.ts';
import type { NamedPageFile } from '../../../lib/bytes/paging/page-record.ts';
import { sealBlock } from '../../../lib/bytes/paging/seal-block.ts';
import { Pager } from '../../../lib/bytes/paging/pager.ts';
import { decodePageList, encodePageList } from '../../../lib/log/pages/named-pages.ts';
import { ByteWriter, copyOf } from '../../../protocol/byte-writer.ts';

const COUNT = 4200;
const keyOf = (n: number): Buffer => Buffer.from(`${n}`);
const valueOf = (n: number): Buffer => Buffer.alloc(520, `${n} `);

/** A store with values, on a disk whose files are written at once. */
function filled(mayBeMany: boolean): { files: Map<number, Uint8Array>; pager: Pager; store: KeyedStore } {
  const files = new Map<number, Uint8Array>();
  const device: PageDevice = {
    lastFile: 0,
    slowReadMs: 0,
    waitedMs: 0,
    lackedDescriptor: false,
    newSeed: () => files.size,
    open: () => Promise.resolve(),
    start(job, onEnd) {
      if (job.bytes === null) files.delete(job.file);
      else {
        const bytes = copyOf(job.bytes);
        sealBlock(bytes, job.position, job.seal!);
        files.set(job.file, bytes);
      }
      queueMicrotask(onEnd);
    },
    state: () => 'done',
    read: (file, position, length) => files.get(file)!.subarray(position, position + length),
    readCopies: () => new Uint8Array(0),
    absenceOf: () => null,
    readMany: () => [],
    readLater: () => Promise.resolve([]),
  };
  const [pager, store] = [new Pager(), new KeyedStore()];
  pager.connect(device, { blockBytes: 640, minFileBytes: 640, maxFileBytes: 640 });
  pager.allowManyFiles(mayBeMany);
  pager.keepOnly([store.pool]);
  const map = store.map();
  for (let n = 0; n < COUNT; n++) map.set(keyOf(n), 0, keyOf(n).length, valueOf(n), 0, 520);
  return { files, pager, store };
}

async function save(pager: Pager, store: KeyedStore): Promise<{ content: Buffer; pages: NamedPageFile[] }> {
  const checkpoint = pager.checkpoint(() => Promise.resolve());
  const view = checkpoint.capture(() => store.view());
  const content = Buffer.concat(Array.from(writeMap(view.maps[0]!), (chunk) => copyOf(chunk)));
  view.release();
  return { content, pages: await checkpoint.finish() };
}

t.test('a snapshot with more than 4,096 files replaces a state that has as many', async (t) => {
  const { files, pager, store } = filled(true);
  const { content, pages } = await save(pager, store);
  t.ok(pages.length > COUNT);
  t.notOk(pager.isFull);
  const received = decodePageList(encodePageList(pages))!.map((file) => ({
    ...file,
    number: pager.reserveNumber(),
  }));
  for (const [i, { number }] of received.entries()) files.set(number, files.get(pages[i]!.number)!);
  const other = new KeyedStore();
  other.pageLike(store);
  const map = other.map();
  async function* chunks(): AsyncGenerator<Uint8Array> {
    yield content;
  }
  await pager.restoring(received, () => readMap(new ChunkReader(chunks()), map));
  const isWrong = (n: number): boolean => {
    const out = new ByteWriter(520);
    return !map.get(out, keyOf(n)) || !valueOf(n).equals(out.take());
  };
  t.strictSame([...Array(COUNT).keys()].filter(isWrong), []);
  t.equal(
    Math.max(...(await save(pager, other)).pages.map(({ slot }) => slot)),
    pages.length,
    'slots have no gaps',
  );
});

t.test('below its level, no snapshot names more files than narrow slots can number', async (t) => {
  const { pager, store } = filled(false);
  await t.rejects(save(pager, store), { code: 'DISK_FULL', message: /engine level 4/ });
  t.ok(pager.isFull);
});
