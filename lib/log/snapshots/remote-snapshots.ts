import { CordwoodError } from '../../../protocol/errors.ts';
import type { SnapshotMeta } from '../../core/types.ts';
import type { SnapshotReader, SnapshotStore, SnapshotWriter, StoredSnapshot } from '../log-store.ts';
import type { SnapshotFiles } from './snapshot-files.ts';
import { encodeSnapshotHeader, fileBytesOf } from './snapshot-format.ts';

type Method = 'create' | 'write' | 'commit' | 'abort' | 'open' | 'read' | 'release';

/** A method of `SnapshotFiles` with its arguments, as it is sent to the thread or simulated disk that has the files. */
export type SnapshotCall = { [Name in Method]: readonly [Name, ...Parameters<SnapshotFiles[Name]>] }[Method];

export function performSnapshotCall(files: SnapshotFiles, [method, ...args]: SnapshotCall): unknown {
  return Reflect.apply(files[method], files, args);
}

/** A `SnapshotStore` whose files are handled elsewhere: by another thread, or later in virtual time. */
export class RemoteSnapshots implements SnapshotStore {
  latest: StoredSnapshot | null = null;
  /** Size of the newest snapshot's file. */
  bytes = 0;
  readonly #send: (call: SnapshotCall) => Promise<unknown>;
  readonly #onDamage: (reason: string) => void;

  constructor(send: (call: SnapshotCall) => Promise<unknown>, onDamage: (reason: string) => void) {
    this.#send = send;
    this.#onDamage = onDamage;
  }

  /** Takes note of a durable snapshot, which recovery has found or a writer has committed. */
  adopt(snapshot: StoredSnapshot | null): void {
    if (snapshot === null || snapshot.meta.index < (this.latest?.meta.index ?? 0)) return;
    this.latest = snapshot;
    this.bytes = fileBytesOf(encodeSnapshotHeader(snapshot.meta, 0).length, snapshot.sizeBytes);
  }

  async create(meta: SnapshotMeta): Promise<SnapshotWriter> {
    const handle = await this.#call('create', meta);
    return {
      write: async (content) => await this.#call('write', handle, content),
      commit: async (expectedDigest) => {
        const snapshot = await this.#call('commit', handle, expectedDigest);
        this.adopt(snapshot);
        return snapshot;
      },
      abort: async () => await this.#call('abort', handle),
    };
  }

  async open({ meta }: StoredSnapshot): Promise<SnapshotReader> {
    const { handle, snapshot } = await this.#call('open', meta);
    return {
      snapshot,
      read: async (offset, maxBytes) => await this.#call('read', handle, offset, maxBytes),
      close: async () => await this.#call('release', handle),
    };
  }

  async #call<Name extends Method>(
    ...call: [Name, ...Parameters<SnapshotFiles[Name]>]
  ): Promise<ReturnType<SnapshotFiles[Name]>> {
    try {
      return (await this.#send(call as unknown as SnapshotCall)) as ReturnType<SnapshotFiles[Name]>;
    } catch (error) {
      const reads = call[0] === 'open' || call[0] === 'read';
      if (reads && CordwoodError.is(error) && error.code === 'SNAPSHOT_DAMAGED')
        this.#onDamage(error.message);
      throw error;
    }
  }
}
