import type { EntryId, Index, Term } from '../../lib/core/types.ts';
import { copyOf } from '../byte-writer.ts';
import { MAX_PEER_BODY_BYTES, PeerKind } from '../constants.ts';
import type { DecodedMap } from '../msgpack/msgpack.ts';
import { decodeMap, mapFrame, peerError } from './peer-frame.ts';

/* With these frames, a node gets from others what its log has lost. They are sent only to nodes with the feature `entries`. */

export const MAX_OFFERED_COPIES = 2048;

/** It is empty if `first` is `last + 1`. */
export interface EntryRange {
  readonly first: Index;
  readonly last: Index;
}

export interface EntriesQuestion extends EntryRange {
  readonly token: number;
  /** If the sender has asked for these in vain and knows no leader: the end of the logs that it would vote for. */
  readonly stuckAt: EntryId | null;
}

/** What a node has of an entry, whether or not that is committed, or still part of its log. */
export interface OfferedCopy extends EntryId {
  /** The term of the entry before it; 0 if it is not known. */
  readonly prevTerm: Term;
  /** Whether it is certain that this is an entry of the cluster. Otherwise it was found in a damaged block. */
  readonly isProven: boolean;
  /** It may be damaged, or empty. */
  readonly record: Uint8Array;
}

export interface EntriesOffer {
  /** The last entry of the sender's log; null if the sender has lost an unknown part of it. */
  readonly end: EntryId | null;
  /** Otherwise the log reached at least that far. */
  readonly isExact: boolean;
  /** From the entry after the range downwards, as many as fit. */
  readonly copies: readonly OfferedCopy[];
}

export interface EntriesAnswer extends EntriesOffer {
  readonly token: number;
  /** The sender's current term. */
  readonly term: Term;
}

export function encodeEntriesQuestion({ token, first, last, stuckAt }: EntriesQuestion): Uint8Array {
  return mapFrame(PeerKind.entriesQuestion, { token, first, last, stuckAt: fieldsOf(stuckAt) });
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeEntriesQuestion(bytes: Uint8Array, start: number, end: number): EntriesQuestion {
  const fields = decodeMap(bytes, start, end, 'entriesQuestion');
  return {
    token: fields.integer('token'),
    first: fields.integer('first'),
    last: fields.integer('last'),
    stuckAt: entryOf(fields.fields('stuckAt')),
  };
}

export function encodeEntriesAnswer({ token, term, end, isExact, copies }: EntriesAnswer): Uint8Array {
  return mapFrame(PeerKind.entriesAnswer, {
    token,
    term,
    end: fieldsOf(end),
    isExact,
    copies,
  });
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeEntriesAnswer(bytes: Uint8Array, start: number, end: number): EntriesAnswer {
  const fields = decodeMap(bytes, start, end, 'entriesAnswer', MAX_PEER_BODY_BYTES);
  const copies = fields.list('copies', MAX_OFFERED_COPIES).map((copy) => {
    const [index, term, prevTerm] = [copy.integer('index'), copy.integer('term'), copy.integer('prevTerm')];
    const record = copy.get('record');
    if (!(record instanceof Uint8Array) || term === 0 || prevTerm > term)
      throw peerError('entriesAnswer: a copy is malformed');
    return { index, term, prevTerm, isProven: copy.flag('isProven'), record: copyOf(record) };
  });
  return {
    token: fields.integer('token'),
    term: fields.integer('term'),
    end: entryOf(fields.fields('end')),
    isExact: fields.flag('isExact'),
    copies,
  };
}

function fieldsOf(entry: EntryId | null): EntryId | null {
  return entry && { index: entry.index, term: entry.term };
}

function entryOf(fields: DecodedMap | null): EntryId | null {
  return fields && { index: fields.integer('index'), term: fields.integer('term') };
}
