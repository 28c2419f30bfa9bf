import assert from 'node:assert/strict';
import {
  type Config,
  type EntryId,
  EntryKind,
  type Index,
  type NodeId,
  type Term,
} from '../../../lib/core/types.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { type Disk, readAt, withFile, writeFully } from '../../../lib/log/disk/disk.ts';
import { encodeRecord } from '../../../lib/log/segments/log-record.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeCommand } from '../../../protocol/client/client-codec.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { encodeConfig } from '../../../protocol/peer/config-codec.ts';
import type { OfferedCopy } from '../../../protocol/peer/peer-log-repair.ts';
import { recordTerm } from '../../../protocol/record.ts';

/** Entry 1 has this time, which is ahead of the clock of a `Rig`. */
export const ENTRY_TIME_MS = 1_700_001_000_000;

/** The records of a log, from entry 1 on. */
export type History = readonly Uint8Array[];

/** A term, or a term with a configuration or with a length for the entry's value. */
export type EntrySpec = Term | { readonly term: Term; readonly config?: Config; readonly bytes?: number };

/** Returns a log whose terms begin with an empty entry. Each other entry pushes its name, such as `5/2`, onto the stack `s`. */
export function history(...entries: EntrySpec[]): History {
  const specs = entries.map((spec) => (typeof spec === 'number' ? { term: spec } : spec));
  return specs.map(({ term, config, bytes = 0 }: Exclude<EntrySpec, Term>, i) => {
    const record = (kind: EntryKind, body: Uint8Array): Uint8Array =>
      encodeRecord(kind, term, i + 1, ENTRY_TIME_MS + i, body);
    if (config !== undefined) return record(EntryKind.config, encodeConfig(config));
    if (specs[i - 1]?.term !== term) return record(EntryKind.noop, new Uint8Array(0));
    const out = new ByteWriter();
    encodeCommand(out, 1, 0, 0, 0, encodeValue([StackOp.push, 's', `${i + 1}/${term}`.padEnd(bytes)]));
    return record(EntryKind.batch, out.take());
  });
}

export function times(count: number, spec: EntrySpec): EntrySpec[] {
  return new Array<EntrySpec>(count).fill(spec);
}

/** Returns the ID of an entry, by default the last. */
export function entryOf(log: History, index: Index = log.length): EntryId {
  return { index, term: index === 0 ? 0 : recordTerm(log[index - 1]!, 0) };
}

export function configOf(voters: NodeId[], rest: Partial<Config> = {}): Config {
  const ids = new Set([...voters, ...(rest.outgoing ?? []), ...(rest.learners ?? [])]);
  const members = [...ids].sort().map((id) => ({ id, peerAddress: `127.0.0.1:${id}` }));
  return { voters, outgoing: [], learners: [], learnersNext: [], members, ...rest };
}

/** Returns what an intact node offers of this log. */
export function copiesOf(log: History, first: Index = 1, last: Index = log.length): OfferedCopy[] {
  return log
    .map((record, i) => ({ ...entryOf(log, i + 1), prevTerm: entryOf(log, i).term, isProven: true, record }))
    .slice(first - 1, last + 1)
    .reverse();
}

/** Durably destroys a record in the data directory `path`. */
export function destroyRecord(disk: Disk, path: string, record: Uint8Array): void {
  const destroyIn = (fd: number): boolean => {
    const at = Buffer.from(readAt(disk, fd, 0, disk.size(fd))).indexOf(record);
    if (at >= 0) writeFully(disk, fd, [Buffer.alloc(record.length, 0x55)], at);
    disk.datasync(fd);
    return at >= 0;
  };
  const segments = disk.readdir(`${path}/log`).filter((name) => name.endsWith('.log'));
  assert.ok(segments.some((name) => withFile(disk, disk.open(`${path}/log/${name}`, 'write'), destroyIn)));
}
