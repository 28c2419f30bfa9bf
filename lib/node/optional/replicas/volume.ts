import { createHash } from 'node:crypto';
import { type Address, formatAddress, isLoopback, parseAddress } from '../../../../protocol/address.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import type { Identity } from '../../../log/directory/identity.ts';
import { outerAddress, type OwnHost, ownHost } from '../auto-id/own-address.ts';
import type { SlotLock, VolumeFiles } from './volume-files.ts';

/** What the replica in a slot tells the others on its volume. A note may be lost or stale: no safety rule needs one. */
export interface Note {
  /** The directory that the note is about. Absent in an empty slot, and in the first format of notes. */
  readonly incarnation?: string | undefined;
  /** The address that the replica calls its own. Without a list, that is only a name. */
  readonly peerAddress?: string;
  /** See `ReplicaOptions.instance`. */
  readonly instance?: number | undefined;
  /** The name of its host. */
  readonly machine?: string;
  /**
   * The cluster name and list from the replica's settings, for `refuseOtherCluster`. A stored note may lack
   * the name; the list is absent with `voters`.
   */
  readonly clusterName?: string;
  readonly list?: readonly string[] | undefined;
  /** Where it listens now. Absent after it has stopped. */
  readonly listens?: string | undefined;
  /** Where it listened last, for messages. */
  readonly listened?: string | undefined;
  /** The id of its node, if that was closed in an orderly way. */
  readonly stopped?: NodeId | undefined;
  /** Why the last start with this directory failed, if that was because of its files. */
  readonly damage?: string | undefined;
  /** The voters of the configuration at `configIndex`. A voter of both halves of a joint one is named twice. */
  readonly voters?: readonly NodeId[];
  readonly configIndex?: Index;
}

/** One slot of a volume, at one moment. */
export interface SlotState {
  readonly slot: number;
  /** Null if the slot is empty or unreadable. */
  readonly identity: Identity | null;
  /** Why it is not known whose data is in the slot; null if that is known, or if there is none. */
  readonly unreadable: CordwoodError | null;
  readonly note: Note;
  /** Whether a running process has the slot. */
  readonly isHeld: boolean;
  /** Whether that process has written the note. */
  readonly isCurrent: boolean;
  /** How often the newest note of its cluster names its node as a voter. */
  readonly votes: number;
}

/** No slot has this number. Unlike a note, its lock cannot outlast a process that crashes while it borrows slots. */
const BORROWER_LOCK = 0;

/** A connection to port 0 fails at once, and asks no name server. */
const NOWHERE: Address = { host: '127.0.0.1', port: 0 };

/**
 * The `dataDir` of replicas, which any number of them may share. It has numbered slots, each with a data directory, a
 * lock and a note. The number of a slot means nothing: who a node is, is written in its directory.
 *
 * An address in a note counts only while the process that wrote it holds the lock. Notes are copied with a volume, but
 * locks are not, so replicas on a copy never learn where the original ones listen.
 */
export class Volume {
  readonly files: VolumeFiles;
  readonly #host: OwnHost;
  #notes = new Map<number, { readonly note: Note; readonly writtenMs: number }>();
  /** By name: where each replica listened when that was last verified. */
  readonly #listening = new Map<string, string>();
  #reading: Promise<void> | null = null;
  #writing: Promise<unknown> = Promise.resolve();

  constructor(files: VolumeFiles, host: OwnHost) {
    this.files = files;
    this.#host = host;
  }

  /** Reads the state of all slots that were ever used. */
  async survey(): Promise<SlotState[]> {
    await this.refresh();
    const slots = (await this.files.slots()).sort((a, b) => a - b);
    const states = await Promise.all(slots.map((slot) => this.#stateOf(slot)));
    for (const { isCurrent, note } of states)
      if (isCurrent && this.#isReachable(note)) this.#listening.set(note.peerAddress!, note.listens!);
    return states.map((state) => ({ ...state, votes: votesOf(state.identity, states) }));
  }

  /**
   * Tells starting replicas that some slots are only borrowed, until the result is released. Resolves to null if that is
   * not possible, as on a full volume: the cluster must regain its quorum even then.
   */
  announceBorrowing(): Promise<SlotLock | null> {
    return this.files.lock(BORROWER_LOCK).catch(() => null);
  }

  /** Whether a running replica is borrowing slots for its stand-ins, and will give them back. */
  async hasBorrower(): Promise<boolean> {
    return (await this.files.lockedSinceMs(BORROWER_LOCK)) !== null;
  }

  /** Resolves to the paths of the directories whose nodes the cluster has removed. */
  async unusedDirectories(clusterId: string, retired: readonly NodeId[]): Promise<string[]> {
    const { files } = this;
    const slots = (await files.slots()).filter((slot) => {
      const identity = files.contentOf(slot);
      if (identity === null || CordwoodError.is(identity)) return false;
      return identity.clusterId === clusterId && retired.includes(identity.nodeId);
    });
    return [...slots.map((slot) => files.directoryOf(slot)), ...(await files.setAsideDirectories())];
  }

  /** Replaces the note of a slot that this process has. */
  write(slot: number, note: Note): Promise<void> {
    const written = this.#writing.then(() => this.files.writeNote(slot, JSON.stringify(note)));
    this.#writing = written.catch(() => undefined);
    return written;
  }

  /**
   * Returns the names with which the cluster on this volume began, or would begin. Replicas without a list have no
   * lasting addresses, so the members know them by names, and `find` says where a name is now. The random part keeps
   * two clusters apart whose replicas get each other's addresses.
   */
  async initialNames(count: number, random: string): Promise<readonly string[]> {
    const first = (await this.survey()).find(({ identity }) => identity !== null && identity.joined !== true);
    if (first !== undefined) return first.identity!.members.map(({ peerAddress }) => peerAddress);
    const namesIn = (domain: string): string[] =>
      Array.from({ length: count }, (_, i) => nameOf(i + 1, domain));
    const agreed = await this.files.agreeOn(`${namesIn(domainOf(random)).join('\n')}\n`);
    // Even a damaged file gives all replicas the same names.
    return namesIn(/^replica-1\.([\da-f]{8})\.invalid:1$/m.exec(agreed)?.[1] ?? domainOf(agreed));
  }

  /** Whether a replica on this volume calls that address its own. */
  has(peerAddress: string): boolean {
    return [...this.#notes.values()].some(({ note }) => note.peerAddress === peerAddress);
  }

  /** Whether the node with this id was closed in an orderly way, and has not been started since. */
  hasStopped(id: NodeId): boolean {
    return [...this.#notes.values()].some(({ note }) => note.stopped === id);
  }

  /** Resolves to the addresses of the replicas that run on this volume. */
  async running(): Promise<string[]> {
    await this.refresh();
    const notes = await Promise.all([...this.#notes.keys()].map((slot) => this.#currentNote(slot)));
    return notes.flatMap((note) => note?.peerAddress ?? []);
  }

  /** Returns where the replica of that name listened lately. A connection that fails is made again, with newer notes. */
  locate(name: string): Address {
    this.find(name).catch(() => undefined);
    const listens = this.#listening.get(name);
    return listens === undefined ? NOWHERE : parseAddress(listens);
  }

  /**
   * Resolves to where the replica of that name listens now.
   *
   * @throws CordwoodError `UNREACHABLE`
   */
  async find(name: string): Promise<string> {
    await this.refresh();
    const slots = this.#slotsOf(name).filter((slot) => this.#notes.get(slot)!.note.listens !== undefined);
    const notes = await Promise.all(slots.map((slot) => this.#currentNote(slot)));
    const note = notes.find((one) => one !== null);
    if (note !== undefined && this.#isReachable(note)) {
      this.#listening.set(name, note.listens!);
      return note.listens!;
    }
    this.#listening.delete(name);
    const why =
      note === undefined
        ? `is not running on ${this.files.path}`
        : `listens on the loopback interface of ${note.machine!}: give all replicas a peerListen that the others can reach`;
    const listened = this.describe(name);
    const who = listened === undefined ? name.replace(/\..*\.invalid:1$/, '') : `the replica at ${listened}`;
    throw new CordwoodError('UNREACHABLE', `${who} ${why}`);
  }

  /** Returns where the replica of that name listens or last listened, for people; undefined if that is not known. */
  describe(name: string): string | undefined {
    const notes = this.#slotsOf(name).map((slot) => this.#notes.get(slot)!.note);
    return notes.map(({ listens, listened }) => listens ?? listened).find((one) => one !== undefined);
  }

  #slotsOf(name: string): number[] {
    return [...this.#notes].flatMap(([slot, { note }]) => (note.peerAddress === name ? [slot] : []));
  }

  #isReachable({ listens, machine }: Note): boolean {
    return listens !== undefined && (machine === this.#host.name || !isLoopback(parseAddress(listens).host));
  }

  async #stateOf(slot: number): Promise<Omit<SlotState, 'votes'>> {
    const sinceMs = await this.files.lockedSinceMs(slot);
    const content = this.files.contentOf(slot);
    const [identity, unreadable] = CordwoodError.is(content) ? [null, content] : [content, null];
    const { note = {}, writtenMs = -Infinity } = this.#notes.get(slot) ?? {};
    const isCurrent = sinceMs !== null && writtenMs >= sinceMs;
    // Ignore a note that describes another directory. Operators replace the directories in slots, for example
    // after `cordwood recover`.
    const isOwn = isCurrent || note.incarnation === undefined || note.incarnation === identity?.incarnation;
    // If the directory is gone, the replica that takes the slot warns of that.
    const left = content === null ? { incarnation: note.incarnation } : {};
    return { slot, identity, unreadable, note: isOwn ? note : left, isHeld: sinceMs !== null, isCurrent };
  }

  /** Resolves to the note of a slot if its writer still runs there; otherwise to null. */
  async #currentNote(slot: number): Promise<Note | null> {
    const { note, writtenMs } = this.#notes.get(slot)!;
    const sinceMs = await this.files.lockedSinceMs(slot).catch(() => null);
    return sinceMs !== null && writtenMs >= sinceMs ? note : null;
  }

  /** Reads the notes again. Never rejects. */
  refresh(): Promise<void> {
    this.#reading ??= (async () => {
      const slots = await this.files.slots().catch(() => [...this.#notes.keys()]);
      const read = await Promise.all(slots.map((slot) => this.#read(slot)));
      this.#notes = new Map(read.flatMap((one, i) => (one === undefined ? [] : [[slots[i]!, one]])));
      this.#reading = null;
    })();
    return this.#reading;
  }

  async #read(slot: number): Promise<{ note: Note; writtenMs: number } | undefined> {
    try {
      const file = await this.files.readNote(slot);
      return file === null ? undefined : { note: parseNote(file.text), writtenMs: file.writtenMs };
    } catch {
      // The note was torn by a power cut, or is damaged. The replica in that slot rewrites it at each start.
      return this.#notes.get(slot);
    }
  }
}

/** Throws if the text is not a usable note. */
function parseNote(text: string): Note {
  const note = JSON.parse(text) as Note;
  for (const address of [note.peerAddress, note.listens, note.listened])
    if (address !== undefined) parseAddress(address);
  return {
    ...note,
    list: Array.isArray(note.list) ? note.list : undefined,
    voters: Array.isArray(note.voters) ? note.voters : [],
  };
}

function votesOf(identity: Identity | null, all: readonly Pick<SlotState, 'identity' | 'note'>[]): number {
  if (identity === null) return 0;
  const notes = all.flatMap((other) =>
    other.identity?.clusterId === identity.clusterId ? [other.note] : [],
  );
  const [newest] = notes.sort((a, b) => (b.configIndex ?? -1) - (a.configIndex ?? -1));
  return newest?.voters?.filter((voter) => voter === identity.nodeId).length ?? 0;
}

/** Returns a name that no other slot and no other cluster has. */
export function nameOfSlot(slot: number, initialNames: readonly string[]): string {
  return nameOf(slot, domainOf(initialNames.join()));
}

function nameOf(slot: number, domain: string): string {
  return `replica-${slot}.${domain}.invalid:1`;
}

function domainOf(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 8);
}

/** Returns the fields of a note that say where this process listens. */
export function listeningAt({ host, port }: Address, own: OwnHost = ownHost): Note {
  const listens = formatAddress(host === '0.0.0.0' || host === '::' ? outerAddress(host, own) : host, port);
  return { listens, listened: listens };
}
