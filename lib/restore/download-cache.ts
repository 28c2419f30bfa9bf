import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import fs from 'node:fs/promises';
import path from 'node:path';
import type { BackupStore } from '../backup/stores/backup-store.ts';
import { removeOnSignal } from '../command-line/stop-signals.ts';

/** Keeps what is downloaded for the first directory of a new cluster, for the others. Objects stay encrypted. */
export class DownloadCache {
  readonly #files = new Map<string, string>();
  #directory: string | null = null;
  #count = 0;
  #forget: (() => void) | undefined;
  readonly remove = (): void => {
    this.#forget?.();
    if (this.#directory !== null) rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
    this.#directory = null;
  };

  /** Returns `store` with the cache in front of it, in a new folder of `parent`. */
  around(store: BackupStore, parent: string): BackupStore {
    try {
      mkdirSync(parent, { recursive: true });
      this.#directory = mkdtempSync(path.join(parent, 'download-'));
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
        if (known !== undefined) return fs.readFile(known);
        const object = await store.get(name, signal);
        if (object === null || this.#directory === null) return object;
        const file = path.join(this.#directory, String(this.#count++));
        await fs.writeFile(file, object);
        this.#files.set(name, file);
        return object;
      },
    };
  }
}
