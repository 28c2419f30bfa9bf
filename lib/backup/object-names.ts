import { createHash } from 'node:crypto';
import { readU32 } from '../../protocol/byte-writer.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { recordIndex, recordTerm, recordTimeMs } from '../../protocol/record.ts';
import type { Index, Term } from '../core/types.ts';
import type { Repository } from './repository.ts';

/*
 * The names of objects (docs/internals/storage.md, "Continuous backup"). They hold all that is needed to plan
 * a restore, so planning only lists objects. They also identify the writer, so no object is ever overwritten
 * with other content.
 */

/** Identifies one entry of one log. Two clusters may have the same index and term, but not the same checksum as well. */
export interface Mark {
  readonly index: Index;
  readonly term: Term;
  readonly timeMs: number;
  /** The checksum of the record's header. */
  readonly crc: number;
}

/** One leader in one term. */
export interface Writer {
  /** The number of the latest claim (`claims.ts`); 0 if there has been none. A higher one voids what overlaps it. */
  readonly claim: number;
  /** Random. */
  readonly writer: number;
}

/** The entries from `first` up to the marked one, which follow the entry with the checksum `crcBefore`. */
export interface Piece extends Mark, Writer {
  readonly first: Index;
  readonly crcBefore: number;
  /** The size of its records. */
  readonly bytes: number;
  /** How many of its commands the cluster has refused for lost data. Default: 0. */
  readonly refusals?: number;
  /** The size of the digests of what a user's machine did with its commands. Default: 0. */
  readonly answerBytes?: number;
  /** The `takenMs` of the latest copy of the journal that was complete when it was cut. Default: 0, for none. */
  readonly journalMs?: number;
}

/** The state after the marked entry, as it was at `takenMs` on the cluster's clock. */
export interface Base extends Mark, Writer {
  readonly takenMs: number;
  readonly bytes: number;
  /** How many pages it lacks, because no node could read them. Default: 0. */
  readonly gaps?: number;
}

/**
 * Returns the bases that have fewer gaps than every later one, oldest first. So the first has the fewest
 * gaps.
 */
export function fullestOf(bases: readonly Base[]): Base[] {
  const fullest: Base[] = [];
  for (const base of bases.toReversed())
    if ((base.gaps ?? 0) < (fullest.length === 0 ? Infinity : (fullest[0]!.gaps ?? 0))) fullest.unshift(base);
  return fullest;
}

/** A copy of the data that is not in the log. */
export interface JournalCopy extends Writer {
  readonly takenMs: number;
  /** The `takenMs` of the copy before it. Default: 0, for the first and for that of a base. */
  readonly beforeMs?: number;
}

/** A folder with bases of one log, and the entries after them without a gap. */
export interface History {
  /** `<line>-<generation>-<random>` */
  readonly name: string;
  /** Histories that continue each other have the same line: the time when it began, and a random number. */
  readonly line: string;
  readonly generation: number;
  /** See `clusterTagOf`. */
  readonly cluster: string;
  readonly isEncrypted: boolean;
  /** What the names of its objects begin with. */
  readonly folder: string;
}

const HISTORIES = 'histories/';
const FOLDER =
  /^histories\/(((\d{8}T\d{6}Z-[0-9a-f]{4})-(\d+)-[0-9a-f]{8})\.([0-9a-f]{16})\.(plain|encrypted))\.v1\/$/;

export function markAt(records: Uint8Array, at: number): Mark {
  return {
    index: recordIndex(records, at),
    term: recordTerm(records, at),
    timeMs: recordTimeMs(records, at),
    crc: readU32(records, at + 4),
  };
}

/** Stands for a cluster's id in names. */
export function clusterTagOf(clusterId: string): string {
  return createHash('sha256').update(clusterId).digest('hex').slice(0, 16);
}

/** Names a new history. It continues the line of `after`, or begins one. */
export function newHistory(
  { cluster, isEncrypted }: Pick<History, 'cluster' | 'isEncrypted'>,
  after: Pick<History, 'line' | 'generation'> | null,
  nowMs: number,
  random: number,
): History {
  const time = new Date(nowMs).toISOString().replaceAll(/[-:]|\.\d+/g, '');
  const { line, generation } = after ?? { line: `${time}-${hex(random).slice(4)}`, generation: 0 };
  const name = `${line}-${generation + 1}-${hex(random)}`;
  return historyOf(`${HISTORIES}${name}.${cluster}.${isEncrypted ? 'encrypted' : 'plain'}.v1/`)!;
}

function historyOf(folder: string): History | null {
  const [, , name, line, generation, cluster, cipher] = FOLDER.exec(folder) ?? [];
  if (name === undefined) return null;
  const isEncrypted = cipher === 'encrypted';
  return { name, line: line!, generation: Number(generation), cluster: cluster!, isEncrypted, folder };
}

/**
 * Lists the histories: the oldest line first, and each line in its order.
 *
 * @throws CordwoodError `INCOMPATIBLE_VERSION` if one has a later format, because it may be the one that counts
 */
export async function listHistories(repository: Repository): Promise<History[]> {
  const histories: History[] = [];
  for (let after = ''; ;) {
    const { value: name } = await repository.names(HISTORIES, after).next();
    if (name === undefined) break;
    const folder = name.slice(0, name.indexOf('/', HISTORIES.length) + 1);
    const history = historyOf(folder);
    if (history !== null) histories.push(history);
    else if (/\.v\d+\/$/.test(folder))
      throw new CordwoodError(
        'INCOMPATIBLE_VERSION',
        `a later version of Cordwood wrote ${folder}: use that version to read the backup`,
      );
    after = folder !== '' && `${folder}~` > name ? `${folder}~` : name;
  }
  return histories.sort((a, b) =>
    a.line === b.line ? a.generation - b.generation : a.line < b.line ? -1 : 1,
  );
}

/** One kind of object in a history. Its name is its numbers, joined by hyphens, and sorts by the first of them. */
export class ObjectKind<Fields extends Partial<Record<keyof Fields, number>>> {
  readonly #folder: string;
  readonly #fields: readonly (keyof Fields)[];
  /** Leading digits of the first number name folders, so that a directory never has very many files. */
  readonly #digits: readonly number[];
  /** Further numbers, of which zeros at the end are left out. */
  readonly #rare: readonly (keyof Fields)[];

  constructor(
    folder: string,
    fields: readonly (keyof Fields)[],
    digits: readonly number[],
    rare: readonly (keyof Fields)[] = [],
  ) {
    this.#rare = rare;
    this.#folder = folder;
    this.#fields = fields;
    this.#digits = digits;
  }

  nameOf(history: History, object: Fields): string {
    const [first, ...rest] = this.#fields.map((field): number => object[field]!);
    const rare = this.#rare.map((field): number => object[field] ?? 0);
    rest.push(...rare.slice(0, rare.findLastIndex((number) => number !== 0) + 1));
    return [this.#start(history, first!), ...rest].join('-');
  }

  /** Yields those whose first number is at least `from`, in the order of that number. */
  async *list(repository: Repository, history: History, from = 0): AsyncGenerator<Fields, void, undefined> {
    const prefix = `${history.folder}${this.#folder}/`;
    for await (const name of repository.names(prefix, from > 0 ? this.#start(history, from) : '')) {
      const numbers = name.slice(name.lastIndexOf('/') + 1).split('-');
      const rare = this.#rare.slice(0, Math.max(0, numbers.length - this.#fields.length));
      const object = Object.fromEntries(
        [...this.#fields, ...rare].map((field, i) => [field, Number(numbers[i])]),
      ) as Fields;
      // Skip foreign files, such as those that file managers and copy tools leave.
      if (this.nameOf(history, object) === name && !name.includes('NaN')) yield object;
    }
  }

  /** Yields the names of all objects in the folder, also of the parts of pieces, whose first numbers are in this range. */
  async *names(
    repository: Repository,
    history: History,
    from: number,
    before: number,
  ): AsyncGenerator<string, void, undefined> {
    const end = this.#start(history, before);
    for await (const name of repository.names(
      `${history.folder}${this.#folder}/`,
      from > 0 ? this.#start(history, from) : '',
    )) {
      if (name >= end) return;
      yield name;
    }
  }

  async all(repository: Repository, history: History, from = 0): Promise<Fields[]> {
    const objects: Fields[] = [];
    for await (const object of this.list(repository, history, from)) objects.push(object);
    return objects;
  }

  #start({ folder }: History, first: number): string {
    const digits = String(first).padStart(16, '0');
    const folders = this.#digits.map((end, i) => digits.slice(this.#digits[i - 1] ?? 0, end));
    return [folder + this.#folder, ...folders, digits].join('/');
  }
}

const MARK = ['index', 'term', 'timeMs', 'crc'] as const;
const WRITER = ['claim', 'writer'] as const;

export const Pieces: ObjectKind<Piece> = new ObjectKind<Piece>(
  'log',
  [...MARK, 'first', 'crcBefore', 'bytes', ...WRITER],
  [8, 12],
  ['refusals', 'answerBytes', 'journalMs'],
);
export const Bases: ObjectKind<Base> = new ObjectKind<Base>(
  'bases',
  [...MARK, 'takenMs', 'bytes', ...WRITER],
  [],
  ['gaps'],
);
export const Journals: ObjectKind<JournalCopy> = new ObjectKind<JournalCopy>(
  'journals',
  ['takenMs', ...WRITER],
  [9],
  ['beforeMs'],
);

/** A part of a base (`kind` 1) or of a journal (2) that is too large for one object. */
export interface Part {
  readonly takenMs: number;
  readonly writer: number;
  readonly kind: number;
  readonly number: number;
}
export const Parts: ObjectKind<Part> = new ObjectKind<Part>(
  'parts',
  ['takenMs', 'writer', 'kind', 'number'],
  [16],
);

/** Says that the node with the incarnation of this checksum has written from the directory with this file number. */
export interface Source {
  readonly incarnation: number;
  readonly place: number;
}
export const Sources: ObjectKind<Source> = new ObjectKind<Source>('sources', ['incarnation', 'place'], []);

/** Records the name of a history's cluster. The highest `number` counts, `tag` is a hash of the name, and the content is the name. */
export interface NameRecord {
  readonly number: number;
  readonly tag: number;
}
export const Names: ObjectKind<NameRecord> = new ObjectKind<NameRecord>('names', ['number', 'tag'], []);

/**
 * Records that the cluster was running at `timeMs`, when it had nothing to ship. `rests` is 1 if it keeps
 * running without writing further signs, and 0 if its leader has stopped or stepped down.
 */
export interface Sign {
  readonly timeMs: number;
  readonly rests: number;
}
export const Signs: ObjectKind<Sign> = new ObjectKind<Sign>('signs', ['timeMs', 'rests'], [9]);

/** How a history relates to another that existed when it began. */
export const Relation = {
  /** It began with data of that one. */
  descends: 1,
  /** It takes the place of that one, which is an earlier ancestor, or was passed over by a restore. */
  replaces: 2,
  /** Its cluster began without the data of any history. */
  lacks: 3,
  unrelated: 4,
} as const;

/** Records a `Relation` to the history with the `numberOf` `other`, whose cluster had last been seen at `seenMs`. */
export interface Origin {
  readonly other: number;
  readonly relation: number;
  readonly seenMs: number;
}
export const Origins: ObjectKind<Origin> = new ObjectKind<Origin>(
  'origins',
  ['other', 'relation', 'seenMs'],
  [],
);

export function numberOf({ name }: Pick<History, 'name'>): number {
  return createHash('sha256').update(name).digest().readUIntBE(0, 6);
}

/** Says what the wall clocks showed at `timeMs` on the cluster's clock. Before the first reading, the two agreed. */
export interface ClockReading {
  readonly timeMs: number;
  readonly wallMs: number;
}
export const Clocks: ObjectKind<ClockReading> = new ObjectKind<ClockReading>(
  'clocks',
  ['timeMs', 'wallMs'],
  [],
);

export function writeSign(repository: Repository, history: History, sign: Sign): Promise<void> {
  return repository.put(Signs.nameOf(history, sign), new Uint8Array(0));
}

function hex(number: number): string {
  return (number >>> 0).toString(16).padStart(8, '0');
}
