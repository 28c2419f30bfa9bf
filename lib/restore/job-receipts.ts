import { randomUUID } from 'node:crypto';
import { decodeValue, encodeValue } from '../../protocol/msgpack/msgpack.ts';
import type { Result } from '../../protocol/operations/operation.ts';
import type { Client } from '../client/client.ts';
import { Maps } from '../data/maps/operations.ts';
import { type JobId, tryOn } from '../operations/data-copy.ts';
import { NOTES_MAP } from '../operations/restore-notes.ts';
import { hashOf } from './copy-progress.ts';
import type { Item } from './copy-sender.ts';

const KEEP_MS = 30 * 86_400_000;
const IDS_IN_NOTE = 2000;

/** Yields the entries of the notes in the client's namespace whose keys begin with `prefix`. */
export async function* notesOn(client: Client, prefix: string): AsyncGenerator<Result> {
  for (let after: unknown; ;) {
    const page = await tryOn(client, Maps.list, {
      name: NOTES_MAP,
      prefix,
      after,
      limit: 100,
      withValues: true,
    });
    const entries = (page?.['entries'] ?? []) as Result[];
    if (entries.length === 0) return;
    yield* entries;
    after = entries.at(-1)!['key'];
  }
}

/** The old ids of the jobs that restores have brought back. Once its copy has finished, nothing else shows that of a job. */
export class JobReceipts {
  readonly #client: Client;
  readonly #origin: readonly string[];
  readonly #afterRevision: number;

  /** The other parameters name the state that is restored. */
  constructor(client: Client, clusterId: string, namespace: string, revision: number) {
    this.#client = client;
    this.#origin = [clusterId, namespace];
    // BullMQ's jobs keep their ids. One that an earlier receipt names was back in that state, and has been removed anew.
    this.#afterRevision = clusterId === client.clusterId ? revision : 0;
  }

  async read(item: Item): Promise<Set<JobId>> {
    const ids = new Set<JobId>();
    for await (const { revision, value } of notesOn(this.#client, this.#prefixOf(item)))
      if ((revision as number) > this.#afterRevision)
        for (const id of decodeValue(value as Uint8Array) as JobId[]) ids.add(id);
    return ids;
  }

  async write(items: readonly Item[]): Promise<void> {
    for (const item of items) {
      const ids = item.jobs?.copied ?? [];
      for (let at = 0; at < ids.length; at += IDS_IN_NOTE) {
        const value = encodeValue(ids.slice(at, at + IDS_IN_NOTE));
        await tryOn(this.#client, Maps.put, {
          name: NOTES_MAP,
          key: this.#prefixOf(item) + randomUUID(),
          value,
          ttlMs: KEEP_MS,
        });
      }
    }
  }

  #prefixOf({ kind, name, as }: Item): string {
    return `jobs/${hashOf([...this.#origin, kind, name, as])}/`;
  }
}
