import { Spool } from './spool.ts';

const PARTITIONS = 128;

/** How a line uses a key: it needs the key to be free and takes it, only needs it to be free, or takes it if it is free. */
export type KeyUse = 'holds' | 'needs' | 'waits';

/** Finds a key that a file uses twice. The keys are partitioned on disk, and only one partition is in memory at a time. */
export class UniqueKeys {
  readonly #partitions = Array.from({ length: PARTITIONS }, () => new Spool<[string, number, KeyUse]>());

  add(key: string, line: number, use: KeyUse = 'holds'): void {
    let hash = 0;
    for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x9e3779b1);
    this.#partitions[(hash >>> 16) % PARTITIONS]!.add([key, line, use]);
  }

  /** Returns the first line that needs a key which an earlier line holds. */
  firstRepeat(): { line: number; earlier: number } | null {
    let first: { line: number; earlier: number } | null = null;
    for (const partition of this.#partitions) {
      const holders = new Map<string, number>();
      for (const [key, line, use] of partition.items()) {
        const earlier = holders.get(key);
        if (earlier === undefined) {
          if (use !== 'needs') holders.set(key, line);
        } else if (use !== 'waits' && (first === null || line < first.line)) first = { line, earlier };
      }
    }
    return first;
  }

  close(): void {
    for (const partition of this.#partitions) partition.close();
  }
}
