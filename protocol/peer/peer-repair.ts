import { ByteWriter, copyOf, readU32, readU64 } from '../byte-writer.ts';
import { MAX_PEER_BODY_BYTES, PeerKind } from '../constants.ts';
import type { DecodedMap } from '../msgpack/msgpack.ts';
import { decodeMap, mapFrame, oneOf, peerError } from './peer-frame.ts';

/* With these frames, a node gets from others what a damaged page held. They are sent only to nodes with the feature `repair`. */

/** The most ranges in one query. */
export const MAX_REPAIR_RANGES = 64;
/** The most refused commands in one notice. */
export const MAX_REFUSED_COMMANDS = 4096;
const MAX_STORE_LENGTH = 1 << 16;

/** A piece of a store's content. */
export interface ContentRange {
  /** The number of a map within its store, or the id of a stack. */
  readonly owner: number;
  /** The first key of a range of entries, the key of a value, or the name of a stack. */
  readonly key: Uint8Array;
  /** The key before which the entries end; null if they continue to the last. */
  readonly before: Uint8Array | null;
  /** Bytes of that value or stack; null for a range of entries. */
  readonly span: { readonly offset: number; readonly bytes: number } | null;
}

export interface RepairQuestion {
  readonly token: number;
  /** The ranges are wanted as they are after any entry from `first` to `last`. Null: any later one will do. */
  readonly first: number;
  readonly last: number | null;
  readonly ranges: readonly (ContentRange & { readonly store: string })[];
}

const STATES = ['ready', 'later', 'unable'] as const;
const ENDS = ['all', 'limit', 'unreadable', 'absent'] as const;

export interface RepairPiece {
  readonly content: Uint8Array;
  /** Why the content ends. `absent`: the sender has no such store, value or stack. */
  readonly end: (typeof ENDS)[number];
  /** What is left of the range, after `limit` and `unreadable`. */
  readonly rest: ContentRange | null;
  /** After `unreadable`, if only the value of the entry at `rest` is: what its leaf says about that entry. */
  readonly stub?: EntryStub;
  /** After `unreadable`, if the sender cannot open the page file, so that it may yet come back: its number. */
  readonly awaitedFile?: number;
}

export interface EntryStub {
  readonly head: Uint8Array;
  readonly valueBytes: number;
}

export interface RepairAnswer {
  readonly token: number;
  /** `later`: ask again. `unable`: the sender cannot get its state to any of those entries. */
  readonly state: (typeof STATES)[number];
  /** The entry after which the pieces were read. */
  readonly index: number;
  /** For the first ranges of the query. */
  readonly pieces: readonly RepairPiece[];
}

/** A command in the log: its entry, and the offset of its frame there. */
export interface LoggedCommand {
  readonly index: number;
  readonly offset: number;
}

/** Sent to all members again and again while a node cannot apply an entry, and once when that is over. */
export interface RepairNotice {
  /** That entry; 0 if there is none. */
  readonly index: number;
  /** The offset of the frame, if it needs data of which every other member has said that it cannot read it either. */
  readonly lostAt: number | null;
  /** The last committed entry in the node's log. Absent if it may ever have run a command after that of `lostAt`. */
  readonly unansweredThrough?: number;
  /** With `lostAt`: the last committed entry in the node's log that has the same term. */
  readonly termEnd?: number;
  /** With `lostAt`: set if the lost data is a value that the entry has not yet tried to do without. */
  readonly canSkip?: boolean;
  /** Set if the sender may have answered the frames of the entry that begin before this offset. */
  readonly answeredBefore?: number | undefined;
  /** Set instead of `lostAt` if no running member has the data, and the command may have been answered or a member is down. */
  readonly awaitsOperator?: boolean;
  /** The commands of the latest such entry that all members have agreed to refuse. */
  readonly refused: readonly LoggedCommand[];
}

export function encodeRepairQuestion({ token, first, last, ranges }: RepairQuestion): Uint8Array {
  const listed = ranges.map((range) => ({ store: range.store, ...fieldsOf(range) }));
  return mapFrame(PeerKind.repairQuestion, {
    token,
    first,
    last,
    ranges: listed,
  });
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeRepairQuestion(bytes: Uint8Array, start: number, end: number): RepairQuestion {
  const fields = decodeMap(bytes, start, end, 'repairQuestion', MAX_PEER_BODY_BYTES);
  return {
    token: fields.integer('token'),
    first: fields.integer('first'),
    last: fields.has('last') ? fields.integer('last') : null,
    ranges: fields
      .list('ranges', MAX_REPAIR_RANGES)
      .map((range) => ({ store: range.string('store', MAX_STORE_LENGTH), ...rangeOf(range) })),
  };
}

export function encodeRepairAnswer({ pieces, ...others }: RepairAnswer): Uint8Array {
  const listed = pieces.map(({ rest, ...piece }) => ({ ...piece, rest: rest && fieldsOf(rest) }));
  return mapFrame(PeerKind.repairAnswer, { ...others, pieces: listed });
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeRepairAnswer(bytes: Uint8Array, start: number, end: number): RepairAnswer {
  const fields = decodeMap(bytes, start, end, 'repairAnswer', MAX_PEER_BODY_BYTES);
  const pieces = fields.list('pieces', MAX_REPAIR_RANGES).map((piece) => {
    const [why, rest] = [oneOf(piece, 'end', ENDS), piece.fields('rest')];
    if ((rest === null) !== (why === 'all' || why === 'absent'))
      throw peerError('repairAnswer: the fields "rest" and "end" are inconsistent');
    const stub = piece.fields('stub');
    const entry = stub && {
      stub: { head: bytesOf(stub, 'head'), valueBytes: stub.integer('valueBytes', 1 << 30) },
    };
    return {
      content: bytesOf(piece, 'content'),
      end: why,
      rest: rest && rangeOf(rest),
      ...entry,
      ...(piece.has('awaitedFile') && { awaitedFile: piece.integer('awaitedFile') }),
    };
  });
  return {
    token: fields.integer('token'),
    state: oneOf(fields, 'state', STATES),
    index: fields.integer('index'),
    pieces,
  };
}

export function encodeRepairNotice(notice: RepairNotice): Uint8Array {
  return mapFrame(PeerKind.repairNotice, notice);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeRepairNotice(bytes: Uint8Array, start: number, end: number): RepairNotice {
  const fields = decodeMap(bytes, start, end, 'repairNotice');
  return {
    index: fields.integer('index'),
    lostAt: fields.has('lostAt') ? fields.integer('lostAt') : null,
    ...(fields.has('unansweredThrough') && { unansweredThrough: fields.integer('unansweredThrough') }),
    ...(fields.has('termEnd') && { termEnd: fields.integer('termEnd') }),
    ...(fields.get('canSkip') === true && { canSkip: true }),
    ...(fields.has('answeredBefore') && { answeredBefore: fields.integer('answeredBefore') }),
    ...(fields.get('awaitsOperator') === true && { awaitsOperator: true }),
    refused: fields
      .list('refused', MAX_REFUSED_COMMANDS)
      .map((command) => ({ index: command.integer('index'), offset: command.integer('offset') })),
  };
}

export const REFUSAL_BYTES = 12;

/** Encodes refused commands for an amendment or a backup: `| index u64 | offset u32 |` for each. */
export function encodeCommands(commands: readonly LoggedCommand[]): Uint8Array {
  const out = new ByteWriter();
  for (const { index, offset } of commands) out.u64(index).u32(offset);
  return out.take();
}

export function decodeCommands(bytes: Uint8Array): LoggedCommand[] {
  return Array.from({ length: bytes.length / REFUSAL_BYTES }, (_, i) => ({
    index: readU64(bytes, REFUSAL_BYTES * i),
    offset: readU32(bytes, REFUSAL_BYTES * i + 8),
  }));
}

function fieldsOf({ owner, key, before, span }: ContentRange): ContentRange {
  return { owner, key, before, span };
}

function rangeOf(fields: DecodedMap): ContentRange {
  const span = fields.fields('span');
  return {
    owner: fields.integer('owner'),
    key: bytesOf(fields, 'key'),
    before: fields.has('before') ? bytesOf(fields, 'before') : null,
    span: span && { offset: span.integer('offset'), bytes: span.integer('bytes', 1 << 20) },
  };
}

function bytesOf(fields: DecodedMap, name: string): Uint8Array {
  const bytes = fields.get(name);
  if (!(bytes instanceof Uint8Array)) throw peerError(`${name} is not binary`);
  return copyOf(bytes);
}
