import { createHash } from 'node:crypto';
import { MapInTransaction } from '../../../maps/client/map-in-transaction.ts';
import type { Definition } from '../../client/definition.ts';
import { type RunStore, unlessLost } from '../../client/run-store.ts';
import { NAMES } from '../../layout.ts';

/** Names with an id in them would never end. */
const MAX_NAMES = 1000;
const HASH_LENGTH = 8;
const FLUSH_MS = 1000;
/** The name in a call of a step, where stripped types leave blanks. Of a template, the text before its first value, with the `${`. */
const LITERAL =
  /\b(?:step|transaction|child|sleep|sleepUntil|waitFor|waitForAny)\s*\(\s*(?:'([^'\n]+)'|"([^"\n]+)"|`([^`$\n]+(?:\$\{)?))/g;

/**
 * Stores which steps strict code has: those in the text of its function, and the names that it has used in any run. A
 * journal ends where its run waits, so only this tells a step that was moved before that wait from an added one.
 */
export class KnownNames {
  readonly #store: RunStore;
  readonly #key: string;
  readonly #names = new Set<string>();
  #storedCount = 0;

  constructor(store: RunStore, { code, stamp }: Definition) {
    this.#store = store;
    this.#key = NAMES + stamp!;
    for (const [, ...texts] of String(code).matchAll(LITERAL)) this.note(texts.join(''));
  }

  note(name: string): void {
    if (this.#names.size < MAX_NAMES) this.#names.add(name);
  }

  /** Writes only if it has names that no worker has stored yet. */
  async flush(): Promise<void> {
    const count = this.#names.size;
    if (count === this.#storedCount) return;
    const hashes = Array.from(this.#names, hashOf);
    await this.#store.commit(
      async (attempt) => {
        const map = new MapInTransaction<string[]>(attempt, this.#store.name);
        const stored = (await map.get(this.#key)) ?? [];
        const all = [...new Set([...stored, ...hashes])].slice(0, MAX_NAMES);
        if (all.length > stored.length) map.put(this.#key, all);
      },
      { timeoutMs: FLUSH_MS },
    );
    this.#storedCount = count;
  }
}

/** Resolves to a function that says whether the code with this stamp is known to have a step. */
export async function knownNamesOf(store: RunStore, stamp: string): Promise<(name: string) => boolean> {
  const { entries } = await store.page<string[]>(NAMES + stamp, undefined, 1).catch(unlessLost);
  const hashes = new Set(entries[0]?.value);
  const fitsTemplate = (name: string): boolean =>
    name.split('').some((_, length) => hashes.has(hashOf(`${name.slice(0, length)}\${`)));
  return (name) => hashes.has(hashOf(name)) || fitsTemplate(name);
}

/** A name may contain a user's data. */
function hashOf(name: string): string {
  return createHash('sha256').update(name).digest('base64url').slice(0, HASH_LENGTH);
}
