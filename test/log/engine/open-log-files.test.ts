// @shares-process
/** What a start does with each state of a directory. `npm run mutate` runs this file for the subject `opening`. */
import t from '../../support/tap.ts';
import { encodeConfig } from '../../../protocol/peer/config-codec.ts';
import { type Config, EntryKind } from '../../../lib/core/types.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { withFile } from '../../../lib/log/disk/disk.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import {
  type OpenedLogFiles,
  openLogFiles,
  type OpenOptions,
} from '../../../lib/log/engine/open-log-files.ts';
import { readDamaged, writeDamaged } from '../../../lib/log/pages/damage-file.ts';
import { ageMarkPath, writeAgeMark } from '../../../lib/log/recovery/age-mark.ts';
import { LOSS_OF_PEERS, MISSING, NO_COPY, VoteFile } from '../../../lib/log/recovery/vote-file.ts';
import { encodeRecord } from '../../../lib/log/segments/log-record.ts';
import { SnapshotFiles } from '../../../lib/log/snapshots/snapshot-files.ts';
import { config, entry, tinySizes, writeOf } from '../support/log-model.ts';

const OWNER = 7;
const PAGE_BYTES = 64;
const LOW_BYTES = 50_000;
const ALONE: Config = { ...config, voters: [1], members: config.members.slice(0, 1) };

/** The data directory `/d`. Files have short names here: `vote`, `page 3`, `snapshot 20`, `parity 20`, `segment 1`. */
class Directory {
  readonly disk = new MemoryDisk();
  options: OpenOptions = { sizes: tinySizes, owner: OWNER, random: (bytes) => bytes.fill(1) };
  mayCreate = true;

  constructor() {
    this.disk.mkdir('/d/pages');
    this.disk.mkdir('/d/snapshots');
  }

  /** Appends entries up to `last` in term 2, each in a block of its own. */
  log(last = 30, stop: 'closed' | 'killed' = 'closed', bodyBytes = 100): this {
    return this.run((engine) => {
      for (let index = engine.image.lastIndex + 1; index <= last; index++) {
        engine.write([
          writeOf(index, [entry(index, 2, 1, bodyBytes)], index === 1 ? { term: 2, vote: 1 } : null),
        ]);
        engine.sync();
      }
    }, stop);
  }

  run(action: (engine: OpenedLogFiles['engine']) => unknown, stop: 'closed' | 'killed' = 'closed'): this {
    const { engine } = openLogFiles(this.disk, '/d', this.options, true);
    action(engine);
    if (stop === 'closed') engine.close();
    return this;
  }

  /** Appends a configuration with three members. */
  members(): this {
    return this.run((engine) => {
      const index = engine.image.lastIndex + 1;
      const bytes = encodeRecord(EntryKind.config, 2, index, 0, encodeConfig(config));
      engine.write([writeOf(index, [{ index, term: 2, bytes }])]);
    });
  }

  compact(through: number): this {
    return this.run((engine) => {
      while (engine.compact(through));
    });
  }

  /** Adds a snapshot and the page files that it names. */
  snapshot(index: number, pages: number[] = [], term = 2): this {
    const files = new SnapshotFiles(this.pages(...pages).disk, '/d/snapshots', OWNER, null);
    const handle = files.create({ index, term, config: ALONE, configIndex: 0 });
    files.write(handle, new Uint8Array(100).fill(index));
    const named = pages.map((number, slot) => ({ number, slot, seed: 1, bytes: PAGE_BYTES }));
    files.commit(handle, undefined, named);
    return this;
  }

  pages(...numbers: number[]): this {
    for (const number of numbers) this.put(`/d/pages/${number}.pages`, new Uint8Array(PAGE_BYTES));
    return this;
  }

  mark(index: number, term = 2, owner = OWNER): this {
    writeAgeMark(this.disk, ageMarkPath('/d'), { owner, term, index });
    return this;
  }

  knownLoss(...pages: number[]): this {
    writeDamaged(this.disk, '/d', pages);
    return this;
  }

  /** The node knows that it has no peers. */
  alone(): this {
    return this.with({ peers: [] });
  }

  with(options: Partial<OpenOptions>): this {
    this.options = { ...this.options, ...options };
    return this;
  }

  /** Leaves so much free space. The disk counts as nearly full below `LOW_BYTES`. */
  leaving(freeBytes: number): this {
    this.disk.capacityBytes += freeBytes - this.disk.space().freeBytes;
    return this.with({ sizes: { ...tinySizes, lowSpaceBytes: LOW_BYTES } });
  }

  failSpaceCheck(): this {
    this.disk.space = () => {
      throw systemError('EIO', 'EIO');
    };
    return this;
  }

  mustHaveLog(): this {
    this.mayCreate = false;
    return this;
  }

  put(path: string, bytes: Uint8Array = new Uint8Array(0), position = 0): this {
    const { disk } = this;
    withFile(disk, disk.open(path, disk.exists(path) ? 'write' : 'create'), (fd) =>
      disk.write(fd, [bytes], position),
    );
    return this;
  }

  /** Removes the files of these names, or of these kinds. */
  remove(...names: string[]): this {
    for (const path of this.#pathsOf(...names)) this.disk.unlink(path);
    return this;
  }

  /** Overwrites whole files. */
  destroy(...names: string[]): this {
    for (const path of this.#pathsOf(...names)) this.put(path, this.disk.content(path).fill(0xee));
    return this;
  }

  flip(name: string, ...offsets: number[]): this {
    for (const offset of offsets) this.disk.corrupt(this.#pathsOf(name)[0]!, offset, 1);
    return this;
  }

  /** Flips bits in the body of an entry. One bit can be corrected. */
  rot(index: number, mask = 0xff, bodyBytes = 100): this {
    const record = Buffer.from(entry(index, 2, 1, bodyBytes).bytes);
    for (const path of this.#pathsOf('segment')) {
      const at = Buffer.from(this.disk.content(path)).indexOf(record);
      if (at >= 0) this.disk.corrupt(path, at + record.length - 50, mask);
    }
    return this;
  }

  /** Runs `action`, and then puts back the files of these names as they were before. */
  keeping(names: string[], action: () => unknown): this {
    const saved = this.#pathsOf(...names).map((path) => [path, this.disk.content(path)] as const);
    action();
    this.remove(...names);
    for (const [path, bytes] of saved) this.put(path, bytes);
    return this;
  }

  fail(operation: string, name: string): this {
    this.disk.onCall = (call) => {
      if (call.operation === operation && nameOf(call.path) === name) throw systemError('EIO', 'EIO');
      return undefined;
    };
    return this;
  }

  /** Once the engine has rewritten the last block, its segment cannot be read any more. */
  failOnceOpened(): this {
    this.disk.onCall = ({ operation, path }) => {
      if (operation === 'datasync') this.fail('read', nameOf(path));
      return undefined;
    };
    return this;
  }

  #pathsOf(...names: string[]): string[] {
    return this.disk
      .files()
      .filter((path) => names.some((name) => `${nameOf(path)} `.startsWith(`${name} `)));
  }
}

function nameOf(path: string): string {
  const number = Number(/\/(\d+)[^/]*$/.exec(path)?.[1]);
  const kinds = { pages: 'page', snap: 'snapshot', parity: 'parity', log: 'segment' };
  const kind = Object.entries(kinds).find(([suffix]) => path.endsWith(`.${suffix}`))?.[1];
  return kind === undefined ? path.slice('/d/'.length) : `${kind} ${number}`;
}

/** Opens the directory, and lists everything that differs from the start of a whole directory, which changes nothing. */
function outcomeOf({ disk, mayCreate, options }: Directory): string[] {
  const before = disk.files();
  const missing = (): string[] => before.filter((path) => !disk.exists(path)).map(nameOf);
  let early: string[] = [];
  let facts: string[];
  try {
    facts = factsOf(
      openLogFiles(disk, '/d', options, mayCreate, () => (early = missing())),
      disk,
    );
  } catch (error) {
    const { code, message } = error as { code: string; message: string };
    facts = [`${code}: ${message.replace(/[.,:] .*/, '')}`];
  }
  const late = missing().filter((name) => !early.includes(name));
  const list = (label: string, names: string[]): string[] =>
    names.length === 0
      ? []
      : [`${label} ${names.join(', ').replace(/(segment \d+), .*segment (\d+)/, '$1-$2')}`];
  return [...facts, ...list('deletes first', early), ...list('deletes', late)];
}

function factsOf({ engine, rebuilder, recovery }: OpenedLogFiles, disk: MemoryDisk): string[] {
  const { committed, covered, damage, doubt, doubtfulPages, ending, hardState, corrections, repaired } =
    recovery;
  const votes = VoteFile.open(disk, '/d', OWNER);
  const reason = engine.quarantine;
  const flags = ['isOutdated', 'isUnread', 'lacksOnlyVotes', 'lacksOnlyPeers'] as const;
  const facts = {
    log: `${recovery.prevIndex + 1}-${recovery.lastIndex}`,
    term: hardState.term !== 2 && hardState.term,
    damaged: damage && nameOf(damage.file),
    'engine names instead':
      engine.damage !== damage && (engine.damage ? nameOf(engine.damage.file) : 'nothing'),
    'offers entries': damage && rebuilder.offer({ first: 1, last: 99 }).copies.length > 0,
    ending: ending?.index,
    'ignores damage in': covered && nameOf(covered.file),
    repaired: [...(repaired ?? []), ...(corrections ?? []).map(({ file }) => file)].map(nameOf).join(', '),
    configs: recovery.configs.map(({ index }) => index).join(', '),
    'has an empty optional field':
      [corrections, repaired, doubtfulPages].some((list) => list?.length === 0) ||
      flags.some((flag) => recovery[flag] === false) ||
      Object.values(recovery).includes(undefined),
    doubt: doubt !== null,
    quarantine: reason && ([MISSING, NO_COPY, LOSS_OF_PEERS].includes(reason) ? reason : true),
    'no valid vote file': typeof votes === 'string',
    'term unknown': !recovery.hardStateKnown,
    'reached term': recovery.reachedTerm,
    committed: committed === undefined ? null : committed.index,
    'keeps pages': doubtfulPages?.join(', '),
    'lacks pages': recovery.shortPages?.numbers.join(', '),
    'notes lost pages': disk.exists('/d/damaged') && lostPagesIn(disk),
    'last missing page': recovery.lastMissingPage,
    ...Object.fromEntries(flags.map((flag) => [flag, recovery[flag]])),
  };
  return Object.entries(facts)
    .filter(([, value]) => value || value === 0)
    .map(([name, value]) => (value === true ? name : `${name} ${value}`));
}

function lostPagesIn(disk: MemoryDisk): string {
  return disk.content('/d/damaged').length === 0 ? '' : readDamaged(disk, '/d').join(', ');
}

/** Entries 1 to 30, and a snapshot of entry 20 with the page files 1 to 3. */
const paged = (d: Directory): Directory => d.log().snapshot(20, [1, 2, 3]);
/** The same, but the log no longer has its beginning, so it cannot replace the snapshot. */
const compacted = (d: Directory): Directory => paged(d).compact(20);

const ROWS: [state: string, arrange: (d: Directory) => unknown, outcome: string][] = [
  // New and whole directories.
  ['an empty directory gets a log', (d) => d, 'log 1-0; term 0'],
  [
    'an empty directory that must have a log',
    (d) => d.mustHaveLog(),
    'log 1-0; term 0; damaged log; no valid vote file; term unknown',
  ],
  ['the first start ended before the vote file', (d) => d.log(0).remove('vote'), 'log 1-0; term 0'],
  ['the first start left an unreadable vote file', (d) => d.log(0).destroy('vote'), 'log 1-0; term 0'],
  [
    'an empty log that this start may not create, without votes',
    (d) => d.log(0).remove('vote').mustHaveLog(),
    'log 1-0; term 0; doubt; quarantine the file is missing; lacksOnlyVotes',
  ],
  [
    'an empty log with a term, without votes',
    (d) => d.run((engine) => engine.write([writeOf(1, [], { term: 2, vote: 1 })])).remove('vote'),
    'log 1-0; doubt; quarantine the file is missing; lacksOnlyVotes',
  ],
  [
    'entries without a term, and without votes',
    (d) => d.run((engine) => engine.write([writeOf(1, [entry(1, 0, 1)])])).remove('vote'),
    'log 1-1; term 0; doubt; quarantine the file is missing; lacksOnlyVotes',
  ],
  ['a whole log', (d) => d.log(), 'log 1-30'],
  ['a whole log of a single node', (d) => compacted(d).mark(30).alone(), 'log 18-30'],
  ['a configuration in the log', (d) => d.log().members(), 'log 1-31; configs 31'],
  ['a killed process', (d) => d.log(30, 'killed'), 'log 1-30'],
  [
    'a note of a committed entry',
    (d) => d.log().run((engine) => engine.votes!.noteCommitted({ index: 9, term: 2 })),
    'log 1-30; committed 9',
  ],
  [
    'unfinished files',
    (d) => d.log().put('/d/snapshots/1.tmp').put('/d/log/repair.tmp'),
    'log 1-30; deletes first snapshots/1.tmp; deletes log/repair.tmp',
  ],

  // Snapshots.
  [
    'a received snapshot beyond the log',
    (d) => d.log().members().snapshot(40),
    'log 41-40; deletes segment 1-9',
  ],
  [
    'a received snapshot that conflicts with the log',
    (d) => d.log().members().snapshot(20, [], 1),
    'log 21-20; deletes segment 1-9',
  ],
  [
    'a snapshot beyond the log of a single node',
    (d) => d.log().snapshot(40).alone(),
    'LOG_DAMAGED: /d/log is older than the snapshot',
  ],
  [
    'a snapshot that its parity repairs',
    (d) => d.log().snapshot(20).flip('snapshot', 100),
    'log 1-30; repaired snapshot 20',
  ],
  [
    'an unreadable snapshot that the log replaces',
    (d) => paged(d).destroy('snapshot', 'parity'),
    'log 1-30; deletes page 1, page 2, page 3, snapshot 20, parity 20',
  ],
  [
    'an unreadable snapshot that is needed',
    (d) => compacted(d).destroy('snapshot', 'parity'),
    'log 18-30; damaged snapshot 20; offers entries; ending 30; keeps pages 1, 2, 3; isOutdated',
  ],
  [
    'a snapshot that the disk fails to read',
    (d) => compacted(d).remove('parity').fail('read', 'snapshot 20'),
    'log 18-30; damaged snapshot 20; offers entries; ending 30; keeps pages 1, 2, 3; isOutdated; isUnread',
  ],
  [
    'a missing snapshot that is needed',
    (d) => compacted(d).remove('snapshot', 'parity'),
    'log 18-30; damaged segment 6; offers entries; ending 30; keeps pages 1, 2, 3; isOutdated',
  ],
  ['a snapshot without page files keeps the old log', (d) => d.log().snapshot(20), 'log 1-30'],
  ['a snapshot with page files skips the old log', (d) => paged(d), 'log 14-30; deletes segment 1-4'],
  ['the old log stays after a loss of pages', (d) => paged(d).knownLoss(1), 'log 1-30; notes lost pages 1'],

  // Page files.
  ['page files that no snapshot names', (d) => compacted(d).pages(9), 'log 18-30; deletes page 9'],
  [
    'unnamed page files on a full disk',
    (d) => compacted(d).pages(9).leaving(0),
    'log 18-30; deletes first page 9',
  ],
  [
    'unnamed page files on a disk without room for a restore',
    (d) =>
      compacted(d)
        .pages(9)
        .leaving(LOW_BYTES + 100),
    'log 18-30; deletes first page 9',
  ],
  [
    "unnamed page files on a disk without room for the page files of a leader's snapshot",
    (d) =>
      d
        .log()
        .snapshot(20, [1, 2, 3, 4, 5, 6, 7, 8, 10, 11, 12, 13])
        .compact(20)
        .pages(9)
        .leaving(LOW_BYTES + 1000),
    'log 18-30; deletes first page 9',
  ],
  [
    'unnamed page files on a disk with room for a restore',
    (d) =>
      compacted(d)
        .pages(9)
        .leaving(LOW_BYTES + 1000),
    'log 18-30; deletes page 9',
  ],
  [
    'unnamed page files on a disk of unknown size',
    (d) => compacted(d).pages(9).failSpaceCheck(),
    'log 18-30; deletes first page 9',
  ],
  [
    'unnamed page files, and a log that is older than the vote file',
    (d) =>
      d
        .log(25)
        .snapshot(20, [1])
        .keeping(['segment'], () => d.log(30))
        .pages(9),
    'log 1-25; damaged segment 7; offers entries; ending 30; keeps pages 9',
  ],
  [
    'a nearly full disk with unnamed page files, and a missing vote file',
    (d) => compacted(d).pages(9).remove('vote').leaving(LOW_BYTES),
    'log 18-30; doubt; quarantine the file is missing; lacksOnlyVotes; deletes page 9',
  ],
  [
    'a full disk with unnamed page files, and a newer mark',
    (d) => compacted(d).pages(9).mark(31).leaving(0),
    'log 18-30; damaged pages/owner; keeps pages 9; isOutdated',
  ],
  [
    'a full disk with the page files of an unreadable snapshot',
    (d) => paged(d).destroy('snapshot', 'parity').leaving(0),
    'log 1-30; deletes page 1, page 2, page 3, snapshot 20, parity 20',
  ],
  [
    'a full disk with the page files of a missing snapshot',
    (d) => compacted(d).remove('snapshot', 'parity').leaving(0),
    'log 18-30; damaged segment 6; offers entries; ending 30; keeps pages 1, 2, 3; isOutdated',
  ],
  [
    'unnamed page files, and a missing vote file',
    (d) => compacted(d).pages(9).remove('vote'),
    'log 18-30; doubt; quarantine the file is missing; lacksOnlyVotes; deletes page 9',
  ],
  [
    'unnamed page files, and a newer mark',
    (d) => compacted(d).pages(9).mark(31),
    'log 18-30; damaged pages/owner; keeps pages 9; isOutdated',
  ],
  [
    'unnamed page files, and no log',
    (d) => compacted(d).pages(9).remove('segment'),
    'log 1-0; damaged log; offers entries; ending 30; keeps pages 9',
  ],
  [
    'a missing page file',
    (d) => paged(d).pages(9).remove('page 1'),
    'log 1-30; keeps pages 9; lacks pages 1',
  ],
  [
    'a missing page file of a single node',
    (d) => compacted(d).pages(9).remove('page 1').alone(),
    'LOG_DAMAGED: the snapshot cannot be used',
  ],
  [
    'a page file that is known to be lost',
    (d) => compacted(d).knownLoss(1).pages(9).remove('page 1').alone(),
    'log 18-30; lacks pages 1; notes lost pages 1; deletes page 9',
  ],
  [
    'all page files are missing, although that is known',
    (d) => compacted(d).knownLoss(1, 2, 3).remove('page').pages(9),
    'log 18-30; keeps pages 9; lacks pages 1, 2, 3; notes lost pages 1, 2, 3',
  ],
  [
    'an operator gives up a missing page file',
    (d) => compacted(d).pages(9).remove('page 1').put('/d/pages-gone').alone(),
    'log 18-30; lacks pages 1; notes lost pages 1; deletes first pages-gone; deletes page 9',
  ],
  [
    'a page file is given up, and the list of losses is unreadable',
    (d) => compacted(d).remove('page 1').put('/d/pages-gone').put('/d/damaged'),
    'log 18-30; lacks pages 1; notes lost pages 1, 2, 3; deletes first pages-gone',
  ],
  [
    'an operator gives up page files, but none is missing',
    (d) => compacted(d).put('/d/pages-gone').put('/d/damaged'),
    'log 18-30; deletes first pages-gone',
  ],
  [
    'most page files are missing, and the log replaces them',
    (d) => paged(d).remove('page 1', 'page 2'),
    'log 1-30; last missing page 2; deletes page 3, snapshot 20, parity 20',
  ],
  [
    'most page files are missing, and the log is damaged',
    (d) => paged(d).remove('page 1', 'page 2').destroy('segment 5'),
    'log 18-30; ignores damage in segment 5; lacks pages 1, 2; deletes segment 1-5',
  ],
  [
    'most page files are missing, and the log is too short',
    (d) => d.log(10).snapshot(20, [1, 2, 3]).remove('page 1', 'page 2'),
    'log 21-20; lacks pages 1, 2; deletes segment 1-4',
  ],
  [
    'later page files replace those of a single node',
    (d) => paged(d).remove('page').pages(9).alone(),
    'LOG_DAMAGED: the snapshot cannot be used',
  ],
  [
    'later page files, and a mark from before the snapshot',
    (d) => paged(d).remove('page').pages(9).mark(19).alone(),
    'LOG_DAMAGED: the snapshot cannot be used',
  ],
  [
    'later page files, and a mark that dates them',
    (d) => paged(d).remove('page').pages(9).mark(20).alone(),
    'log 1-30; last missing page 3; deletes page 9, snapshot 20, parity 20',
  ],
  [
    'later page files replace those that are known to be lost',
    (d) => paged(d).remove('page').pages(9).knownLoss(1, 2, 3).alone(),
    'log 1-30; notes lost pages 1, 2, 3; last missing page 3; deletes page 9, snapshot 20, parity 20',
  ],
  [
    'a single node has only earlier page files left',
    (d) => paged(d).remove('page 2', 'page 3').alone(),
    'log 1-30; last missing page 3; deletes page 1, snapshot 20, parity 20',
  ],

  // Age marks.
  [
    'the page files of another node',
    (d) => compacted(d).mark(30, 2, OWNER + 1),
    'LOG_DAMAGED: /d/pages belongs to another node',
  ],
  [
    'the mark of another node, without page files',
    (d) => d.log().mark(99, 9, OWNER + 1),
    'log 1-30; deletes first pages/owner',
  ],
  ['a mark of a later entry', (d) => paged(d).mark(31), 'log 1-30; damaged pages/owner; isOutdated'],
  [
    'a mark of a later term',
    (d) => d.log().mark(30, 3),
    'log 1-30; damaged pages/owner; reached term 3; isOutdated',
  ],
  [
    'a newer mark on a single node',
    (d) => compacted(d).pages(9).mark(31).alone(),
    'LOG_DAMAGED: /d/pages/owner is newer than /d/log',
  ],
  [
    'a newer mark, and a configuration with peers',
    (d) => d.log().members().mark(32).alone(),
    'log 1-31; damaged pages/owner; configs 31; isOutdated',
  ],
  [
    'a newer mark, and peers that the node has met',
    (d) =>
      d
        .log()
        .mark(31)
        .with({ peers: [2] }),
    'log 1-30; damaged pages/owner; isOutdated',
  ],
  [
    'a newer mark, and a damaged log',
    (d) => d.log().snapshot(20).rot(3).mark(31),
    'log 1-2; damaged pages/owner; engine names instead segment 2; isOutdated',
  ],
  [
    'only a mark is left',
    (d) => d.mark(30),
    'log 1-0; term 0; damaged pages/owner; engine names instead log; no valid vote file; term unknown; reached term 2; isOutdated',
  ],
  [
    'a newer mark, and a new log without votes',
    (d) => d.log(0).remove('vote').mark(30),
    'log 1-0; term 0; damaged pages/owner; quarantine; reached term 2; isOutdated',
  ],

  // The vote file.
  [
    'a missing vote file',
    (d) => d.log().remove('vote'),
    'log 1-30; doubt; quarantine the file is missing; lacksOnlyVotes',
  ],
  [
    'a missing vote file after a kill of a single node',
    (d) => d.log(30, 'killed').remove('vote').alone(),
    'LOG_DAMAGED: /d/vote is missing',
  ],
  [
    'an unreadable vote file',
    (d) => d.log().destroy('vote'),
    'log 1-30; doubt; quarantine neither of its copies verifies; no valid vote file; lacksOnlyVotes',
  ],
  [
    'an unreadable vote file of a journal',
    (d) => d.log().destroy('vote').with({ isJournal: true }),
    'log 1-30; doubt; quarantine neither of its copies verifies; lacksOnlyVotes',
  ],
  [
    'a flipped bit in both copies of the votes',
    (d) => d.log().flip('vote', 24, 4096 + 24),
    'log 1-30; repaired vote',
  ],
  [
    'a quarantine for the file of peers',
    (d) => d.log().run((engine) => engine.setQuarantine(LOSS_OF_PEERS)),
    'log 1-30; doubt; quarantine the file peers was damaged; lacksOnlyPeers',
  ],
  [
    'a quarantine for the file of peers, and a damaged log',
    (d) =>
      d
        .log()
        .run((engine) => engine.setQuarantine(LOSS_OF_PEERS))
        .rot(25),
    'log 1-24; damaged segment 7; offers entries; quarantine the file peers was damaged',
  ],
  [
    'a quarantine for lost votes, and a damaged log',
    (d) =>
      d
        .log()
        .run((engine) => engine.setQuarantine(MISSING))
        .rot(25),
    'log 1-24; damaged segment 7; offers entries; quarantine the file is missing',
  ],
  [
    'a quarantine for lost entries',
    (d) => d.log().run((engine) => engine.setQuarantine('lost')),
    'log 1-30; doubt; quarantine',
  ],
  ['only the vote file is left', (d) => d.log().remove('segment'), 'log 1-0; damaged log; ending 30'],

  // Damage in the log.
  ['a flipped bit', (d) => d.log().rot(25, 1), 'log 1-30; repaired segment 7'],
  [
    'a flipped bit in the last block, which is not noted',
    (d) =>
      d
        .log(29, 'killed')
        .keeping(['vote'], () => d.log(31, 'killed'))
        .rot(31, 1),
    'log 1-31; repaired segment 9',
  ],
  [
    'a torn last block',
    (d) =>
      d
        .log(29, 'killed')
        .keeping(['vote'], () => d.log(31, 'killed'))
        .rot(31),
    'log 1-30',
  ],
  [
    'a flipped bit, and a snapshot that is not needed',
    (d) => d.log().snapshot(20).destroy('snapshot', 'parity').rot(25, 1),
    'log 1-30; repaired segment 7; deletes snapshot 20, parity 20',
  ],
  [
    'a torn last block that can be read only once, and a snapshot that is not needed',
    (d) =>
      d
        .log(29, 'killed')
        .run((engine) => {
          engine.write([writeOf(1, [entry(30, 2, 1)])]);
          engine.sync();
          engine.write([writeOf(2, [entry(31, 2, 1, 100)])]);
        }, 'killed')
        .rot(31)
        .snapshot(20)
        .destroy('snapshot', 'parity')
        .failOnceOpened(),
    'log 1-30; deletes snapshot 20, parity 20',
  ],
  [
    'a large last block that is torn or has a flipped bit',
    (d) =>
      d
        .with({ sizes: { ...tinySizes, minSegmentBytes: 4096, maxSegmentBytes: 4096 } })
        .log(1, 'killed')
        .keeping(['vote'], () => d.log(3, 'killed', 600))
        .rot(3, 1, 600),
    'log 1-2; damaged segment 2; offers entries; ending 2',
  ],
  [
    'damage in a segment that the snapshot covers',
    (d) => d.log().snapshot(20).rot(3),
    'log 18-30; ignores damage in segment 2; deletes segment 1-5',
  ],
  [
    'damage in a covered segment, without a vote file',
    (d) => d.log().snapshot(20).rot(3).remove('vote'),
    'log 1-2; damaged segment 2; offers entries; no valid vote file; term unknown',
  ],
  [
    'damage in a covered entry beside needed ones',
    (d) => d.log().snapshot(20).rot(20),
    'log 21-30; repaired segment 6; deletes segment 1-9',
  ],
  [
    'damage in a covered entry, after a power failure',
    (d) =>
      d
        .log(25, 'killed')
        .keeping(['vote'], () => d.log(30, 'killed'))
        .snapshot(20)
        .rot(20),
    'log 21-30; repaired segment 6; deletes segment 1-9',
  ],
  [
    'damage in a covered entry, on a full disk',
    (d) => {
      d.log().snapshot(20).rot(20).disk.capacityBytes = 0;
    },
    'log 1-19; damaged segment 6; offers entries',
  ],
  [
    'damage in an entry that is needed',
    (d) => compacted(d).rot(25),
    'log 18-24; damaged segment 7; offers entries; ending 30',
  ],
  [
    'a damaged log, and an unreadable vote file',
    (d) => d.log().rot(25).destroy('vote'),
    'log 1-24; damaged segment 7; offers entries; no valid vote file; term unknown',
  ],
  [
    'a damaged log, and a vote file that lacks the last term',
    (d) =>
      d
        .log(0)
        .keeping(['vote'], () => d.log())
        .destroy('segment 1', 'segment 2'),
    'log 1-0; damaged segment 1; offers entries; ending 30',
  ],
  [
    'a segment that the disk fails to read',
    (d) => d.log().fail('read', 'segment 2'),
    'log 1-1; damaged segment 2; offers entries; ending 30; isUnread',
  ],
  [
    'an older copy of the log lacks needed entries',
    (d) => d.log(25).keeping(['segment'], () => d.log()),
    'log 1-25; damaged segment 7; offers entries; ending 30',
  ],
  [
    'an older copy of the log, after a kill',
    (d) =>
      d
        .log(25)
        .keeping(['segment'], () => d.log(30, 'killed'))
        .snapshot(30),
    'log 1-25; damaged segment 7; offers entries; ending 30',
  ],
  [
    'an older copy of the log, after a clean stop',
    (d) =>
      d
        .log(25)
        .keeping(['segment'], () => d.log())
        .snapshot(30),
    'log 31-30; repaired segment 7; deletes segment 1-7',
  ],
];

for (const [state, arrange, outcome] of ROWS)
  t.test(state, async (t) => {
    const directory = new Directory();
    arrange(directory);
    t.equal(outcomeOf(directory).join('; '), outcome);
  });
