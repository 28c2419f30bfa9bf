import { randomUUID } from 'node:crypto';
import { CordwoodError } from '../../../protocol/errors.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import type { Client } from '../../client/client.ts';
import { MapOp, Maps } from '../../data/maps/operations.ts';
import { type CopySource, encoded, itemsIn, itemsOn, type JobId, tryOn } from '../../operations/data-copy.ts';
import { NOTES_MAP } from '../../operations/restore-notes.ts';
import { hashOf } from './copy-progress.ts';
import { elementsOf, opIn } from '../replay/logged-commands.ts';
import { ifAuthorized } from '../source/await-shipped.ts';

type Item = Readonly<Record<'kind' | 'name' | 'as', string>>;

const KEEP_MS = 30 * 86_400_000;
const RESTORED = 'restored/';
/** A receipt in the first format. It does not say from which queue its jobs were copied, nor which were left out for their keys. */
const UNMARKED = /^jobs\/\w+\/[^/]+$/;

/** Yields the notes whose keys begin with `prefix`. */
export function notesOn(client: Client, prefix: string): AsyncGenerator<Result> {
  return itemsOn(client, Maps.list, { name: NOTES_MAP, prefix, withValues: true });
}

/** Resolves to whether the token permits reading and writing the notes. */
export async function mayKeepNotes(client: Client): Promise<boolean> {
  // Only a token with `only` is denied the status.
  if ((await ifAuthorized(client.status())) !== null) return true;
  // No key has this revision, so nothing is written.
  const put = {
    name: NOTES_MAP,
    key: RESTORED,
    value: encodeValue(true),
    ifRevision: Number.MAX_SAFE_INTEGER,
  };
  const probes = Promise.all([notesOn(client, RESTORED).next(), client.command(encoded(Maps.put, put))]);
  return (await ifAuthorized(probes)) !== null;
}

/** Identifies a queue in the notes of substitutes. It omits the cluster, because a restored cluster keeps the job IDs. */
export function queueMark(namespace: string, { kind, name }: Item): string {
  return hashOf([namespace, kind, name]);
}

/**
 * A note of substitutes: jobs that may do the work of the jobs `ids` under other IDs. A substitute is a copy under another name,
 * or a newer job with the same key.
 */
export interface Substitutes {
  /** Undefined if the note may be of any queue. */
  readonly mark: string | undefined;
  readonly ids: readonly JobId[];
}

/** Reads a logged change. Only the log has the later notes of all namespaces, dropped ones included. */
export function substitutesIn(change: Uint8Array): Substitutes[] {
  if (opIn(change) !== MapOp.put || !Buffer.from(change.subarray(0, 32)).includes(NOTES_MAP)) return [];
  const [, , key, ids] = elementsOf(change);
  return substitutesOf(key, ids);
}

/** Yields the notes that a namespace already has, because a job can be copied while it waits, long before its deletion. */
export function* substitutesAt(source: CopySource): Generator<Substitutes> {
  try {
    for (const { key, value } of itemsIn(source, Maps.list, { name: NOTES_MAP, withValues: true }))
      yield* substitutesOf(key, decodeValue(value as Uint8Array));
  } catch (error) {
    // A state machine without maps has no notes.
    if (!CordwoodError.is(error) || !['BAD_COMMAND', 'UNSUPPORTED'].includes(error.code)) throw error;
  }
}

function substitutesOf(key: unknown, ids: unknown): Substitutes[] {
  const [, mark] = /\/for-(\w+)\//.exec(String(key)) ?? [];
  return (mark !== undefined || UNMARKED.test(String(key))) && Array.isArray(ids)
    ? [{ mark, ids: ids as JobId[] }]
    : [];
}

/**
 * Records what restores have added to the cluster. Nothing else shows that a counter was restored, or a job
 * whose copy has since finished.
 */
export class Receipts {
  readonly #client: Client;
  readonly #origin: readonly [clusterId: string, namespace: string];
  readonly #isBeside: boolean;
  readonly #afterRevision: number;

  /**
   * The other parameters name the state that is restored. `revision` is 0 unless the running cluster continues that state,
   * because the revisions of unrelated clusters cannot be compared. `isBeside`: see `PlanFacts`.
   */
  constructor(client: Client, clusterId: string, namespace: string, revision: number, isBeside = false) {
    this.#client = client;
    this.#isBeside = isBeside;
    this.#origin = [clusterId, namespace];
    // Receipts up to this revision are ignored. Jobs keep their IDs, so a job in such a receipt had returned
    // before the restore point, and was removed again later.
    this.#afterRevision = revision;
  }

  /** Resolves to the old IDs of the jobs, each with the revision of its last receipt that proves a copy. */
  async read(item: Item, mayBeBlocked: (id: JobId) => boolean): Promise<Map<JobId, number>> {
    const ids = new Map<JobId, number>();
    for await (const { key, revision, value } of notesOn(this.#client, this.#prefixOf(item)))
      if ((revision as number) > this.#afterRevision)
        for (const id of decodeValue(value as Uint8Array) as JobId[])
          if (!mayBeBlocked(id) || !UNMARKED.test(key as string))
            ids.set(id, Math.max(revision as number, ids.get(id) ?? 0));
    return ids;
  }

  /** Returns the command that notes these jobs: as restored, or with `areBlocked` as left out for their keys. */
  commandFor(item: Item, ids: readonly JobId[], areBlocked: boolean): Uint8Array {
    const mark = areBlocked || this.#isBeside ? `for-${queueMark(this.#origin[1], item)}/` : 'added/';
    const key = (areBlocked ? 'blocked/' : this.#prefixOf(item)) + mark + randomUUID();
    return encoded(Maps.put, { name: NOTES_MAP, key, value: encodeValue(ids), ttlMs: KEEP_MS });
  }

  /** Notes the restore of an item under its own name; without one, that of the namespace. */
  async noteRestore(item?: Item): Promise<void> {
    const note = { name: NOTES_MAP, key: this.#keyOf(item), value: encodeValue(true), ttlMs: KEEP_MS };
    await tryOn(this.#client, Maps.put, note);
  }

  /** Resolves to a test of whether `noteRestore` has covered an item. */
  async restores(): Promise<(item: Item) => boolean> {
    const keys = new Set<unknown>();
    for await (const { key, revision } of notesOn(this.#client, RESTORED))
      if ((revision as number) > this.#afterRevision) keys.add(key);
    return (item) => keys.has(this.#keyOf()) || keys.has(this.#keyOf(item));
  }

  #keyOf(item?: Item): string {
    return RESTORED + hashOf([...this.#origin, item?.kind, item?.name]);
  }

  #prefixOf({ kind, name, as }: Item): string {
    return `jobs/${hashOf([...this.#origin, kind, name, as])}/`;
  }
}
