import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { ChunkReader, damaged } from '../../../bytes/chunk-reader.ts';
import { readMap, writeMap } from '../../../bytes/keyed/keyed-snapshot.ts';
import { Decisions } from './decisions.ts';
import { CrdtStore } from './crdt-store.ts';
import { RecentChanges } from './recent-changes.ts';
import { REPLICA_BYTES, Replicas } from './replicas.ts';
import { SeenChanges } from './seen-changes.ts';

/*
 * | format u32 | container u32 | hash u32 | hash u32 | latest u64 | latestDrop u64 | settled u64 | replicas u32 |
 * | { id 16 | seen u64 | told u64 | retiredBy u64 | last u64 } … | maps … |
 *
 * The maps are those of the store, in the order of their creation and in the format of `keyed-snapshot.ts`.
 */
const FORMAT = 1;

/** The state at one moment. */
export interface CrdtView {
  /** Yields the content in chunks, each valid until the next one is requested. */
  chunks(): Iterable<Uint8Array>;
  /** Releases the view. Until then, it retains old copies of data that has changed since. */
  release(): void;
}

/** All that one node knows of the CRDT data. The other files of this folder read and change it. */
export class MergeState {
  /** The id of the replica that this node writes as. */
  readonly replica: Uint8Array;
  readonly replicas: Replicas = new Replicas();
  readonly store: CrdtStore = new CrdtStore(this.replicas);
  readonly seen: SeenChanges = new SeenChanges(this.store.early);
  readonly recent: RecentChanges;
  readonly decisions: Decisions;

  constructor(replica: Uint8Array, recentBytes: number) {
    if (replica.length !== REPLICA_BYTES)
      throw new TypeError(`A replica ID must have ${REPLICA_BYTES} bytes.`);
    this.replica = replica;
    this.recent = new RecentChanges(recentBytes);
    this.decisions = new Decisions(this.store, this.replicas, this.recent);
  }

  /** Returns a view of the current state, in constant time. */
  save(): CrdtView {
    const { store, replicas, decisions } = this;
    const out = new ByteWriter(1024);
    out.u32(FORMAT).u32(store.nextContainer).u32(store.hash[0]).u32(store.hash[1]);
    out.u64(decisions.latest).u64(decisions.latestDrop).u64(decisions.settled).u32(replicas.list.length);
    for (const { id, seen, told, retiredBy, last } of replicas.list)
      out.bytes(id).u64(seen).u64(told).u64(retiredBy).u64(last);
    const head = out.take();
    const view = store.store.view();
    return {
      *chunks() {
        yield head;
        for (const map of view.maps) yield* writeMap(map);
      },
      release: () => view.release(),
    };
  }

  /** Reads the output of `save`. */
  async load(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const { store, replicas, decisions, recent } = this;
    if (replicas.list.length > 0)
      throw new TypeError('A snapshot can be loaded only into an empty CRDT state.');
    const reader = new ChunkReader(chunks);
    try {
      const format = await reader.u32();
      if (format !== FORMAT) throw damaged(`format ${format} of CRDT data is unknown`);
      store.nextContainer = await reader.u32();
      store.hash = [await reader.u32(), await reader.u32()];
      decisions.latest = await reader.u64();
      decisions.latestDrop = await reader.u64();
      decisions.settled = await reader.u64();
      for (let left = await reader.u32(); left > 0; left--) {
        await reader.fill(REPLICA_BYTES);
        const replica = replicas.at(reader.buffer, reader.at);
        reader.at += REPLICA_BYTES;
        replica.seen = await reader.u64();
        replica.told = await reader.u64();
        replica.retiredBy = await reader.u64();
        replica.last = await reader.u64();
        recent.skip(replica.slot, replica.seen);
      }
      replicas.restored(decisions.latest);
      for (const map of store.maps) await readMap(reader, map);
      if (!(await reader.atEnd())) throw damaged('unexpected bytes after the CRDT data');
    } finally {
      await reader.close();
    }
  }
}
