import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import type { SpaceNeeds } from '../../bytes/paging/page-device.ts';
import type { NamedPageFile } from '../../bytes/paging/page-record.ts';
import type { SnapshotMeta } from '../../core/types.ts';
import { SNAPSHOT_DIRECTORY } from '../directory-layout.ts';
import type {
  CheckedFiles,
  IncomingPages,
  LogDamage,
  NeededFiles,
  PagedSnapshotStore,
  SnapshotReader,
  SnapshotWriter,
  StoredSnapshot,
} from '../log-store.ts';
import { offsetOfDamage, placeOf } from '../pages/named-pages.ts';
import { pageFileName, pageFileNumber, pageFilePath } from '../pages/page-directory.ts';
import type { SnapshotFiles } from './snapshot-files.ts';
import { encodeSnapshotHeader, fileBytesOf } from './snapshot-format.ts';

/**
 * The number of page files that one check opens; a directory listing covers the rest. Appends wait for the
 * check, and a snapshot may name 60,000 files.
 */
const PAGES_PER_CHECK = 64;

type Method =
  | 'create'
  | 'write'
  | 'syncPages'
  | 'commit'
  | 'addParity'
  | 'removeLeftovers'
  | 'abort'
  | 'open'
  | 'read'
  | 'release';

/** A method of `SnapshotFiles` with its arguments, as it is sent to the thread or simulated disk that has the files. */
export type SnapshotCall = { [Name in Method]: readonly [Name, ...Parameters<SnapshotFiles[Name]>] }[Method];

export function performSnapshotCall(files: SnapshotFiles, [method, ...args]: SnapshotCall): unknown {
  return Reflect.apply(files[method], files, args);
}

/** Called when a snapshot does not verify as it is read. `pageFile` is set if the damage is in one of its page files. */
export type OnSnapshotDamage = (reason: string, pageFile?: number) => void;

export function snapshotDamage(dataPath: string, reason: string, pageFile: number | undefined): LogDamage {
  const file =
    pageFile === undefined ? `${dataPath}/${SNAPSHOT_DIRECTORY}` : pageFilePath(dataPath, pageFile);
  return { file, offset: offsetOfDamage(reason), reason };
}

/** A `SnapshotStore` whose files are handled elsewhere: by another thread, or later in virtual time. */
export class RemoteSnapshots implements PagedSnapshotStore {
  latest: StoredSnapshot | null = null;
  /** Size of the newest snapshot's file. */
  bytes = 0;
  commits = 0;
  parityFault: string | null = null;
  onParity: () => void = () => undefined;
  readonly #send: (call: SnapshotCall) => Promise<unknown>;
  readonly #onDamage: OnSnapshotDamage;
  #pinNumbers: ((numbers: readonly number[]) => () => void) | null = null;
  /** Unpins the page files of `latest`. */
  #unpinLatest: () => void = () => undefined;
  /** The same for snapshots that do not count, but that a start may choose until one with that index or a later one exists. */
  #inDoubt: { readonly index: number; readonly unpin: () => void }[] = [];
  readonly #reading = new Set<StoredSnapshot>();
  #endedCommits = 0;
  /** Where in the list of page files the next check begins; null if the last one has missed a file. */
  #nextPage: number | null = 0;

  constructor(send: (call: SnapshotCall) => Promise<unknown>, onDamage: OnSnapshotDamage) {
    this.#send = send;
    this.#onDamage = onDamage;
  }

  get keepsOlder(): boolean {
    return [...this.#reading].some(({ meta }) => meta.index < (this.latest?.meta.index ?? 0));
  }

  /** Takes note of a durable snapshot, which recovery has found or a writer has committed. */
  adopt(snapshot: StoredSnapshot | null): void {
    if (snapshot === null || snapshot.meta.index < (this.latest?.meta.index ?? 0)) return;
    this.latest = snapshot;
    const unpinOld = this.#unpinLatest;
    this.#unpinLatest = this.#pin(snapshot.pages);
    unpinOld();
    this.bytes = fileBytesOf(encodeSnapshotHeader(snapshot.meta, 0).length, snapshot.sizeBytes);
    this.#noteParity(snapshot.parityFault ?? null);
  }

  /** Lets `check` look for the newest snapshot, too, unless that is being replaced. `listPages` returns the names in `pages/`. */
  async checkWith(
    check: (needed: Omit<NeededFiles, 'committedIndex'>) => Promise<CheckedFiles>,
    allPages: boolean,
    listPages: () => Promise<readonly string[]>,
  ): Promise<CheckedFiles> {
    const needsList = !allPages && (this.latest?.pages?.length ?? 0) > PAGES_PER_CHECK;
    // The list only chooses files for `check`, so it may be out of date, or missing.
    const names = needsList
      ? await listPages().then(
          (list) => new Set(list),
          () => null,
        )
      : null;
    const { commits, latest } = this;
    if (latest === null || commits > this.#endedCommits) return check({ snapshot: null, pages: [] });
    const { digest, meta, pages = [] } = latest;
    const first = allPages ? null : this.#nextPage;
    const end = first === null ? Infinity : first + PAGES_PER_CHECK;
    const snapshot = { index: meta.index, term: meta.term, digest };
    const isDue = ({ number }: NamedPageFile, at: number): boolean =>
      (at >= (first ?? 0) && at < end) || names?.has(pageFileName(number)) === false;
    const found = await check({ snapshot, pages: pages.filter(isDue) });
    if (this.commits !== commits)
      return { ...found, gone: found.gone.filter(({ coveredBy }) => coveredBy !== undefined) };
    // Files are seldom deleted alone, so the next check looks for all.
    if (found.gone.some(({ file }) => pageFileNumber(file) !== null)) this.#nextPage = null;
    else this.#nextPage = end < pages.length ? end : 0;
    if (found.lacksParity && this.parityFault === null) await this.addParity();
    return found;
  }

  async addParity(): Promise<void> {
    const { latest } = this;
    const fault = await this.#call('addParity').catch(messageOf);
    if (this.latest === latest) this.#noteParity(fault);
  }

  async removeLeftovers(firstPageFile: number): Promise<void> {
    await this.#call('removeLeftovers', firstPageFile);
  }

  pinWith(pin: (numbers: readonly number[]) => () => void): void {
    this.#pinNumbers = pin;
    this.#unpinLatest = this.#pin(this.latest?.pages);
  }

  pinUntilNext(numbers: readonly number[]): void {
    if (this.#pinNumbers !== null) this.#inDoubt.push({ index: 0, unpin: this.#pinNumbers(numbers) });
  }

  async create(meta: SnapshotMeta, incoming?: IncomingPages): Promise<SnapshotWriter> {
    const handle = await this.#call('create', meta, incoming);
    let unpin = this.#pin(incoming?.pages);
    return {
      write: async (content) => await this.#call('write', handle, content),
      commit: async (expectedDigest, pages) => {
        if (pages !== undefined) unpin = this.#pin(pages);
        this.commits++;
        try {
          const snapshot = await this.#call('commit', handle, expectedDigest, pages);
          this.adopt(snapshot);
          unpin();
          this.#endDoubts();
          return snapshot;
        } catch (error) {
          // The file may have its name already, or get it with a crash.
          if (await this.#call('abort', handle).catch(() => false)) unpin();
          else this.#inDoubt.push({ index: meta.index, unpin });
          unpin = () => undefined;
          throw error;
        } finally {
          this.#endedCommits++;
        }
      },
      abort: async () => {
        await this.#call('abort', handle).finally(unpin);
      },
    };
  }

  async syncPages(file: NamedPageFile, from: number, needs: SpaceNeeds): Promise<void> {
    await this.#call('syncPages', file, from, needs);
  }

  async open({ meta }: StoredSnapshot, damagedSlots: readonly number[] = []): Promise<SnapshotReader> {
    const { handle, snapshot } = await this.#call('open', meta, damagedSlots).catch((error: unknown) =>
      this.#report(error),
    );
    // Answers come in order, so a snapshot that replaces this one has not been adopted yet.
    const unpin = this.#pin(snapshot.pages);
    this.#reading.add(snapshot);
    const { pages = [], sizeBytes } = snapshot;
    return {
      snapshot,
      read: (offset, maxBytes, into) =>
        this.#call('read', handle, offset, maxBytes, into).catch((error: unknown) =>
          this.#report(
            error,
            offset < sizeBytes ? undefined : placeOf(pages, offset - sizeBytes)?.file.number,
          ),
        ),
      close: async () =>
        await this.#call('release', handle).finally(() => {
          this.#reading.delete(snapshot);
          unpin();
        }),
    };
  }

  #noteParity(fault: string | null): void {
    this.parityFault = fault;
    this.onParity();
  }

  #pin(pages: readonly NamedPageFile[] = []): () => void {
    if (pages.length === 0 || this.#pinNumbers === null) return () => undefined;
    return this.#pinNumbers(pages.map(({ number }) => number));
  }

  #endDoubts(): void {
    const { index } = this.latest!.meta;
    for (const doubt of this.#inDoubt) if (doubt.index <= index) doubt.unpin();
    this.#inDoubt = this.#inDoubt.filter((doubt) => doubt.index > index);
  }

  #report(error: unknown, pageFile?: number): never {
    if (CordwoodError.is(error) && error.code === 'SNAPSHOT_DAMAGED') this.#onDamage(error.message, pageFile);
    throw error;
  }

  async #call<Name extends Method>(
    ...call: [Name, ...Parameters<SnapshotFiles[Name]>]
  ): Promise<ReturnType<SnapshotFiles[Name]>> {
    return (await this.#send(call as unknown as SnapshotCall)) as ReturnType<SnapshotFiles[Name]>;
  }
}
