import { mkdtempSync, rmSync } from 'node:fs';
import fs from 'node:fs/promises';
import path from 'node:path';
import type { BackupStore } from '../../backup/stores/backup-store.ts';
import { removeOnSignal } from '../../command-line/stop-signals.ts';
import { makeDirectory } from '../../log/disk/node-disk.ts';
import { inheritOwner } from '../../log/disk/ownership.ts';

/** A restore may write this much between two downloads. */
const SPARE_BYTES = 256 << 20;

/** Keeps what is downloaded for the first directory of a new cluster, for the others. Objects stay encrypted. */
export class DownloadCache {
  readonly #files = new Map<string, string>();
  #directory: string | null = null;
  #count = 0;
  #bytes = 0;
  #forget: (() => void) | undefined;
  readonly remove = (): void => {
    this.#forget?.();
    if (this.#directory !== null) rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
    this.#directory = null;
  };

  /** Returns `store` with the cache in front of it, in a new folder of `parent`. */
  around(store: BackupStore, parent: string): BackupStore {
    try {
      makeDirectory(parent, 0o777);
      this.#directory = mkdtempSync(path.join(parent, 'download-'));
      inheritOwner(this.#directory);
    } catch {
      // Only the directories of the nodes may be writable.
      return store;
    }
    this.#forget = removeOnSignal(this.remove);
    return {
      put: store.put.bind(store),
      list: store.list.bind(store),
      delete: store.delete.bind(store),
      get: async (name, signal) => {
        const known = this.#files.get(name);
        const kept = known === undefined ? null : await fs.readFile(known).catch(() => null);
        const object = kept ?? (await store.get(name, signal));
        // The cache only saves time, so it gives way to the directories of the nodes.
        try {
          if (!(await this.#hasRoom())) this.remove();
          else if (kept === null && object !== null) await this.#keep(name, object);
        } catch {
          this.remove();
        }
        return object;
      },
    };
  }

  async #hasRoom(): Promise<boolean> {
    if (this.#directory === null) return false;
    const { bavail, frsize } = await fs.statfs(this.#directory);
    return bavail * frsize > this.#bytes + SPARE_BYTES;
  }

  async #keep(name: string, object: Uint8Array): Promise<void> {
    if (this.#directory === null) return;
    const file = path.join(this.#directory, String(this.#count++));
    this.#bytes += object.length;
    await fs.writeFile(file, object);
    this.#files.set(name, file);
  }
}
