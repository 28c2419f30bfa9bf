import { copyOf } from '../../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { DEFAULT_NAMESPACE, isNamespace, NAMESPACE_FORM } from '../../../../protocol/namespaces.ts';
import type { SnapshotMeta } from '../../../core/types.ts';
import { journalSnapshotMeta } from '../../../log/journal-format.ts';
import { encodeBackupEnd, type LogTail, originOfTail } from '../../../log/snapshots/backup-file.ts';
import { SnapshotEncoder } from '../../../log/snapshots/snapshot-file.ts';
import type { SnapshotOrigin } from '../../../log/snapshots/snapshot-format.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import { discardViews, releaseAndWait } from '../../../machine/shared/release-views.ts';
import type { SnapshotView } from '../../../machine/state-machine.ts';
import { checkOptions, type Rules, signal, timeMs } from '../../../util/check-options.ts';
import { pause, throwIfAborted } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { STOPPING } from '../../0-base/loop/turn-loop.ts';
import type { ReadRouter } from '../../4-serve-requests/read-router.ts';
import type { Services } from '../../4-serve-requests/services/services.ts';
import { viewChunks } from './view-chunks.ts';

/** Options of `node.backup`. */
export interface BackupOptions {
  /**
   * How long to wait until a leader has confirmed a position in the log and this node has reached it. Default 5,000.
   */
  readonly timeoutMs?: number | undefined;
  /** Back up only this namespace. Such a backup has no sessions and no idempotency keys. Default: everything. */
  readonly namespace?: string | undefined;
  /** Ends the backup, even while it is being read. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * A backup in progress. Iterate over it to get the bytes of a backup file (docs/internals/storage.md) from the first to
 * the last. Each piece is yours to keep. A backup can be read once, and holds memory until all pieces are taken or it
 * is closed.
 */
export interface Backup extends AsyncIterable<Uint8Array> {
  /**
   * The backup holds the state after this entry, with everything that was acknowledged before the backup was requested.
   */
  readonly index: number;
  readonly origin: SnapshotOrigin;
  /**
   * Names the data that no node could read, as far as the backup has been read. The backup has everything else. In a
   * cluster that is restored from it, calls that need this data fail with `DATA_LOST`.
   */
  readonly lost?: readonly string[];
  /** Ends the backup. Idempotent. */
  close(): void;
}

const RULES: Rules<BackupOptions> = {
  timeoutMs: timeMs,
  signal,
  namespace: { form: `a name that ${NAMESPACE_FORM}`, fits: isNamespace },
};

/** The owner of a file that belongs to no data directory. */
const NO_OWNER = 0;
/** Pause between two attempts while no leader confirms the position. */
const RETRY_MS = 50;

export interface BackupsDeps extends Pick<
  CommonDeps,
  'id' | 'core' | 'state' | 'clusterId' | 'loop' | 'options' | 'registry'
> {
  readonly readRouter: Pick<ReadRouter, 'barrier'>;
  readonly services: Pick<Services, 'backup'>;
}

/** Makes backups of a node's state, one at a time, because data that changes during a backup is kept twice. */
export class Backups {
  readonly #deps: BackupsDeps;
  #running = false;

  constructor(deps: BackupsDeps) {
    this.#deps = deps;
  }

  /** See `RaftNode.backup`. */
  async open(options: BackupOptions = {}): Promise<Backup> {
    checkOptions(options, RULES);
    if (this.#running)
      throw new CordwoodError('BUSY', 'this node is already making a backup: try again later');
    this.#running = true;
    try {
      return await this.#freezeWhenCurrent(options);
    } catch (error) {
      this.#running = false;
      throw error;
    }
  }

  /** Returns a backup of the state as it is, for a node that is too far behind to confirm or repair it. */
  ofOwnState(tail: LogTail | null): Backup {
    return this.#freeze({}, true, tail);
  }

  /** Waits until this node has everything that was acknowledged before the call. */
  async #freezeWhenCurrent(options: BackupOptions): Promise<Backup> {
    const { timeoutMs = 5_000, signal: stop } = options;
    const { core, loop, state } = this.#deps;
    const deadlineMs = loop.now + timeoutMs;
    for (;;) {
      throwIfAborted(stop);
      if (loop.stopped) throw new CordwoodError('SHUTTING_DOWN', STOPPING);
      const { removal } = this.#deps.registry;
      if (removal !== null) throw new CordwoodError('NO_LEADER', removal);
      try {
        await this.#deps.readRouter.barrier({ deadlineMs, signal: stop });
        // In a cluster restored from this state, the pending refusals would apply to unrelated commands at
        // the same indexes.
        if ((state.refusals.recorded.commands.at(-1)?.index ?? 0) > state.appliedIndex)
          throw new CordwoodError(
            'BUSY',
            'the backup cannot start until this node has applied the log entries that contain refused commands: try again',
          );
        // While a leader's snapshot is replacing the state, there is no state to look at.
        if (!core.installing) return this.#freeze(options);
        if (loop.now >= deadlineMs)
          throw new CordwoodError(
            'TIMEOUT',
            'the backup timed out while this node was installing a snapshot: try again, or use another node',
          );
      } catch (error) {
        const again = CordwoodError.is(error) && (error.code === 'NO_LEADER' || error.code === 'BUSY');
        if (!again || loop.now >= deadlineMs) throw error;
      }
      await pause(loop.runtime, RETRY_MS);
    }
  }

  #freeze({ namespace, signal }: BackupOptions, isBehind = false, tail: LogTail | null = null): Backup {
    const { id: nodeId, core, state, loop, clusterId } = this.#deps;
    throwIfAborted(signal);
    const index = state.appliedIndex;
    // CRDTs exist only in the default namespace, and the decisions about them have their names.
    // No snapshot replaces them, so a node that is behind need not save them.
    const hasJournal = !isBehind && (namespace ?? DEFAULT_NAMESPACE) === DEFAULT_NAMESPACE;
    const whole = core.snapshotMetaAt(index);
    const { decisions: _, ...config } = whole.config;
    const meta = hasJournal ? whole : { ...whole, config };
    const { name: machine, version: machineVersion } = state.machine;
    const origin = {
      clusterId,
      clusterName: this.#deps.options.clusterName,
      nodeId,
      createdMs: Math.floor(loop.runtime.wallNow()),
      machine,
      machineVersion,
      ...(namespace !== undefined && { namespace }),
    };
    const journal = hasJournal ? this.#deps.services.backup() : null;
    let view: SnapshotView;
    try {
      view = isBehind ? viewOf(state, namespace) : usualViewOf(state, namespace);
    } catch (error) {
      journal?.release();
      throw error;
    }
    let isOpen = true;
    let hasBegun = false;

    /** Ends the backup, and returns the views that have not been released yet. */
    const end = (): (SnapshotView | null)[] => {
      if (!isOpen) return [];
      isOpen = false;
      if (!isBehind) this.#running = false;
      signal?.removeEventListener('abort', close);
      return [view, journal];
    };
    const close = (): void => discardViews(end());
    // A caller that gave up may never ask for the next piece.
    signal?.addEventListener('abort', close);

    /** The views must not be read once they are released, which can happen at any `yield`. */
    const check = (): void => {
      throwIfAborted(signal);
      if (!isOpen) throw new CordwoodError('CLOSED', 'the backup is closed');
      if (loop.stopped) throw new CordwoodError('SHUTTING_DOWN', STOPPING);
    };
    const lost: string[] = [];
    const contentOf = (content: SnapshotView): Pieces =>
      viewChunks(this.#deps, content, check, lost, isBehind);
    const file = (about: SnapshotMeta, content: SnapshotView): Pieces =>
      snapshotFile(new SnapshotEncoder(about, NO_OWNER, origin), contentOf(content), check);

    /** The state, followed by the tail of the log or the journal's section. */
    async function* pieces(): Pieces {
      try {
        let secondAt = 0;
        for await (const piece of file(meta, view)) {
          secondAt += piece.length;
          yield piece;
        }
        if (tail !== null) {
          const encoder = new SnapshotEncoder(tail.end, NO_OWNER, originOfTail(origin, tail));
          yield* snapshotFile(encoder, tail.records, check);
          yield encodeBackupEnd(secondAt, 'tail');
        } else if (journal !== null) {
          yield* file(journalSnapshotMeta(1), journal);
          yield encodeBackupEnd(secondAt, 'journal');
        }
        if (lost.length > 0) yield encodeBackupEnd(lost.length, 'gaps');
        await releaseAndWait(end(), loop.runtime);
      } finally {
        close();
      }
    }

    const iterate = (): AsyncIterator<Uint8Array, void, undefined> => {
      // A second reader would find nothing left, and write an empty file.
      if (hasBegun) throw new CordwoodError('CLOSED', 'a backup can be read only once');
      hasBegun = true;
      const all = pieces();
      // A generator that has not begun ends without reaching its `finally`.
      return { next: () => all.next(), return: () => all.return().finally(close) };
    };
    return { index, origin, lost, close, [Symbol.asyncIterator]: iterate };
  }
}

type Pieces = AsyncGenerator<Uint8Array, void, undefined>;

/** Yields the bytes of a snapshot file. `check` is called after each piece. */
async function* snapshotFile(encoder: SnapshotEncoder, contents: Pieces, check: () => void): Pieces {
  check();
  yield encoder.header;
  for await (const content of contents)
    for (const chunk of encoder.add(content)) {
      yield copyOf(chunk);
      check();
    }
  for (const rest of encoder.finish().bytes) yield copyOf(rest);
}

/**
 * Returns a view, or fails with `BUSY` if a damaged page may still be repaired. The locks can skip such a
 * page by using a special format, but that is allowed only once the page is lost.
 */
function usualViewOf(state: ReplicatedState, namespace: string | undefined): SnapshotView {
  const [view, missed] = state.pager.bad.watch(() => viewOf(state, namespace));
  if (missed === null || missed.missing?.isLost === true) return view;
  discardViews([view]);
  throw new CordwoodError('BUSY', 'this node is repairing a page: try again, or ask another node');
}

/** Returns a view of the state. This fails if the machine holds something that it cannot save. */
function viewOf(state: ReplicatedState, namespace: string | undefined): SnapshotView {
  try {
    return namespace === undefined ? state.snapshot() : state.snapshotOfNamespace(namespace);
  } catch (cause) {
    if (CordwoodError.is(cause)) throw cause;
    const { name } = state.machine;
    throw new CordwoodError('MACHINE_FAILED', `machine "${name}" cannot be saved: ${String(cause)}`, {
      cause,
    });
  }
}
