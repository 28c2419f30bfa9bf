// Damage that is aimed at the entries of a log, since their places differ from node to node.
import type { Random } from '../../../lib/core/random.ts';
import type { Index } from '../../../lib/core/types.ts';
import { inspectSegments, type RecordReport } from '../../../lib/log/directory/inspect-directory.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { below, pick } from '../../../lib/testing/scenario.ts';
import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';

export const SECTOR_BYTES = 512;

/** The entries that a node's segments hold, as far as they verify. Of two with one index, the later one counts. */
export function entriesOnDisk({ storage }: SimNode): Map<Index, RecordReport> {
  const entries = new Map<Index, RecordReport>();
  inspectSegments(storage.disk.clone(), 'data/log', (record) => {
    if (record.kind !== 'hardState') entries.set(record.index, record);
  });
  return entries;
}

/** Changes each byte of a file from `start` to `end`. */
export function changeBytes(
  { storage }: SimNode,
  file: string,
  start: number,
  end: number,
  change: (byte: number) => number,
): void {
  for (const [i, byte] of storage.disk.content(file).subarray(start, end).entries())
    storage.disk.corrupt(file, start + i, byte ^ change(byte));
  storage.tainted = true;
  storage.damages++;
}

export function flipBit(node: SimNode, file: string, offset: number, bit = 3): void {
  changeBytes(node, file, offset, offset + 1, (byte) => byte ^ (1 << bit));
}

export function clearSector(node: SimNode, file: string, offset: number): void {
  const start = offset - (offset % SECTOR_BYTES);
  changeBytes(node, file, start, start + SECTOR_BYTES, () => 0);
}

/** Destroys an entry with its header. With `withBlock`, also what is before that, as a block's header is. */
export function wipeEntry(node: SimNode, { file, offset, bodyBytes }: RecordReport, withBlock = true): void {
  changeBytes(node, file, offset - (withBlock ? 32 : 0), offset + RECORD_HEADER_BYTES + bodyBytes, () => 0);
}

/** Damages the middle of an entry's body beyond correction. */
export function spoilBody(node: SimNode, { file, offset, bodyBytes }: RecordReport, share = 0.5): void {
  const at = offset + RECORD_HEADER_BYTES + Math.floor(share * bodyBytes);
  changeBytes(node, file, at, at + 3, (byte) => byte ^ 0x5a);
}

/**
 * Damages the logs of nodes that are all down, in several places each: bits, bytes, sectors and whole files. Each entry stays
 * whole on one node, together with the one before it. After a power cut the last entry is spared, because its note may be lost.
 * Otherwise only one node may lose it: a start cannot tell whether the power was cut, and two such nodes wait for an operator.
 */
export function rotAllLogs(nodes: readonly SimNode[], random: Random, afterPowerCut: boolean): void {
  const logs = nodes.map((node) => ({ node, entries: entriesOnDisk(node), hit: new Set<string>() }));
  const blockOf = ({ file, block }: RecordReport): string => `${file} ${block}`;
  const isSafe = ({ index, term }: RecordReport): boolean =>
    logs.some(({ entries, hit }) => {
      const [entry, before] = [entries.get(index), entries.get(index - 1)];
      return entry?.term === term && [entry, before ?? entry].every((one) => !hit.has(blockOf(one)));
    });
  let withoutEnd: SimNode | null = null;
  for (let round = 0; round < 6; round++) {
    for (const log of logs) {
      const all = [...log.entries.values()];
      if (all.length === 0) continue;
      const { file, offset, bodyBytes } = pick(random, random.next() < 0.3 ? all.slice(-3) : all);
      const at = random.next() < 0.1 ? below(random, 64) : offset - 32 + below(random, 72 + bodyBytes);
      const bytes = pick(random, [0, 0, 8, SECTOR_BYTES, SECTOR_BYTES, 8 * SECTOR_BYTES, 1 << 20]);
      const [start, end] = bytes === 0 ? [at, at + 1] : [at - (at % bytes), at - (at % bytes) + bytes];
      // Without its header, a segment may be lost as a whole. A block begins up to three records before its first entry.
      const touched = all.filter(
        (one) =>
          one.file === file &&
          (start < 64 || (one.offset - 176 < end && one.offset + 48 + one.bodyBytes > start)),
      );
      const before = log.hit;
      log.hit = new Set([...before, ...touched.map(blockOf)]);
      const last = all.reduce((a, b) => (a.block > b.block ? a : b));
      const hitsEnd = log.hit.has(blockOf(last)) || (file === last.file && end > last.offset);
      const isNeeded = (one: RecordReport): boolean =>
        logs.some(({ hit, entries }) => {
          const own = entries.get(one.index);
          return own?.term === one.term && hit.has(blockOf(own));
        });
      const needs = logs.flatMap(({ entries }) =>
        [...entries.values()].filter((one) => isNeeded(one) || isNeeded(entries.get(one.index - 1) ?? one)),
      );
      const mayHitEnd = !afterPowerCut && (withoutEnd ?? log.node) === log.node;
      if ((hitsEnd && !mayHitEnd) || !needs.every(isSafe)) {
        log.hit = before;
        continue;
      }
      if (hitsEnd) withoutEnd = log.node;
      if (bytes === 0) flipBit(log.node, file, at, below(random, 8));
      else changeBytes(log.node, file, start, end, random.next() < 0.5 ? () => 0 : () => below(random, 256));
    }
  }
}
