import { PeerKind } from '../constants.ts';
import { decodeMap, mapFrame, peerError } from './peer-frame.ts';

/* Two nodes whose answers differ exchange these frames to find the command and the key, and to repair the state. */

/** What one command, or one call of `tick`, has done. */
export interface ChangeEffect {
  /** Covers its answer and all its writes. */
  readonly digest: number;
  /** Words for people, such as `the command "order"`. Empty if the machine does not name its commands. */
  readonly name: string;
  /** The first keys that it wrote, in words for people, each with a checksum of the value. */
  readonly writes: readonly (readonly [key: string, value: number])[];
}

/** The digests of consecutive entries, from index `first` on. */
export interface EffectsQuestion {
  readonly first: number;
  readonly digests: readonly number[];
  /** The indexes of those whose answers clients have got as they are here. */
  readonly answered?: readonly number[] | undefined;
  /** The sender has given up its own state, and only passes on what the node that answered has done. */
  readonly isWitness?: boolean | undefined;
  /** The id of that node. */
  readonly answerer?: number | undefined;
  /** In place of `digests`: the sum of its answers up to entry `first`, if it went silent before it could say more. */
  readonly sum?: number | undefined;
  /** The sender applies nothing until it knows which of the two is right, so their sums may never meet. */
  readonly isPaused?: boolean | undefined;
  /** The sender has answered entry `first` otherwise than the receiver's snapshot has it, and is about to stop. */
  readonly refusesSnapshot?: boolean | undefined;
}

/**
 * What speaks for the sender's result of an entry.
 *
 * - `confirmed`: a leader that has answered clients had the same.
 * - `unconfirmed`: nothing.
 * - `allDiffer`: the sender knows that no two nodes agree.
 */
export type Standing = (typeof STANDINGS)[number];
const STANDINGS = ['confirmed', 'unconfirmed', 'allDiffer'] as const;

/** The first entry of a query that differs. */
export interface EffectsAnswer {
  /** 0 if there is none among those that the sender remembers. */
  readonly index: number;
  /** Whether the sender, as the leader, has given the entry's answers to clients. */
  readonly isAnswered: boolean;
  readonly changes: readonly ChangeEffect[];
  /** The entry's digest; 0 with index 0. */
  readonly digest: number;
  /** Whether the sender has answered any entry that differs. With index 0: any since the two nodes last agreed. */
  readonly senderHasAnswered: boolean;
  /** Whether an entry that differs is among the `answered` of the query. */
  readonly askerHasAnswered: boolean;
  /** The sender has given up its state, and has compared nothing. */
  readonly abstains?: boolean | undefined;
  /** Absent with index 0. */
  readonly standing?: Standing | undefined;
  /** The nodes that have led since the entry was made. Absent if the sender does not know them all. */
  readonly leaders?: readonly number[] | undefined;
}

export function encodeEffectsQuestion(query: EffectsQuestion): Uint8Array {
  return mapFrame(PeerKind.effectsQuestion, query);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeEffectsQuestion(bytes: Uint8Array, start: number, end: number): EffectsQuestion {
  const fields = decodeMap(bytes, start, end, 'effectsQuestion');
  const digests = fields.get('digests');
  if (!Array.isArray(digests) || !digests.every(Number.isInteger)) throw peerError('digests are not numbers');
  const answered = fields.get('answered') ?? [];
  if (!Array.isArray(answered) || !answered.every(Number.isInteger))
    throw peerError('indexes are not numbers');
  return {
    first: fields.integer('first'),
    digests: digests as number[],
    answered: fields.has('answered') ? (answered as number[]) : undefined,
    isWitness: fields.get('isWitness') === true || undefined,
    answerer: fields.has('answerer') ? fields.integer('answerer') : undefined,
    sum: fields.has('sum') ? fields.integer('sum') : undefined,
    isPaused: fields.get('isPaused') === true || undefined,
    ...(fields.get('refusesSnapshot') === true && { refusesSnapshot: true }),
  };
}

export function encodeEffectsAnswer(answer: EffectsAnswer): Uint8Array {
  return mapFrame(PeerKind.effectsAnswer, answer);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeEffectsAnswer(bytes: Uint8Array, start: number, end: number): EffectsAnswer {
  const fields = decodeMap(bytes, start, end, 'effectsAnswer');
  const changes = fields.get('changes');
  if (!Array.isArray(changes) || !changes.every(isChange)) throw peerError('changes are malformed');
  const [digest, leaders] = [fields.get('digest'), fields.get('leaders')];
  if (typeof digest !== 'number') throw peerError('the digest is not a number');
  return {
    index: fields.integer('index'),
    isAnswered: fields.flag('isAnswered'),
    changes,
    digest,
    senderHasAnswered: fields.flag('senderHasAnswered'),
    askerHasAnswered: fields.flag('askerHasAnswered'),
    abstains: fields.get('abstains') === true || undefined,
    standing: STANDINGS.find((standing) => standing === fields.get('standing')),
    leaders: Array.isArray(leaders) && leaders.every(Number.isInteger) ? (leaders as number[]) : undefined,
  };
}

/** `index` is the lowest that the snapshot may have. */
export function encodeSnapshotWanted(index: number): Uint8Array {
  return mapFrame(PeerKind.snapshotWanted, { index });
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeSnapshotWanted(bytes: Uint8Array, start: number, end: number): number {
  return decodeMap(bytes, start, end, 'snapshotWanted').integer('index');
}

function isChange(given: unknown): given is ChangeEffect {
  const { digest, name, writes } = (given ?? {}) as Record<string, unknown>;
  const isWrite = (write: unknown): boolean =>
    Array.isArray(write) && typeof write[0] === 'string' && typeof write[1] === 'number';
  return (
    typeof digest === 'number' && typeof name === 'string' && Array.isArray(writes) && writes.every(isWrite)
  );
}
