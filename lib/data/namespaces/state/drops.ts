import { MAX_NAMESPACES } from '../../../../protocol/namespaces.ts';

interface Drop {
  readonly revision: number;
  /** The highest id that the namespace has given; 0 if it was dropped before ids were kept. */
  readonly lastId: number;
}

/** What a namespace that is made again must know of its predecessor. */
export class Drops {
  /** The latest drops, the oldest first. */
  readonly #byName = new Map<string, Drop>();
  /**
   * The highest `lastId` of the forgotten drops. It applies to every new namespace, because the dropped names
   * are no longer known.
   */
  #forgottenId = 0;

  revisionOf(name: string): number {
    return this.#byName.get(name)?.revision ?? 0;
  }

  idFloorOf(name: string): number {
    return Math.max(this.#byName.get(name)?.lastId ?? 0, this.#forgottenId);
  }

  add(name: string, drop: Drop): void {
    if (this.#byName.set(name, drop).size <= MAX_NAMESPACES) return;
    const [oldest, { lastId }] = this.#byName.entries().next().value!;
    this.#byName.delete(oldest);
    this.#forgottenId = Math.max(this.#forgottenId, lastId);
  }

  delete(name: string): void {
    this.#byName.delete(name);
  }

  /** Returns `-NAME REVISION [LAST_ID]` for each drop, and `=ID` if ids were forgotten. */
  lines(): string[] {
    return [
      ...Array.from(this.#byName, ([name, { revision, lastId }]) => withId(`-${name} ${revision}`, lastId)),
      ...(this.#forgottenId > 0 ? [`=${this.#forgottenId}`] : []),
    ];
  }

  /** Reads one of `lines`. */
  load(line: string): void {
    const [first, revision, lastId = 0] = line.slice(1).split(' ');
    if (line.startsWith('=')) this.#forgottenId = Number(first);
    else this.#byName.set(first!, { revision: Number(revision), lastId: Number(lastId) });
  }
}

/**
 * Appends the ID only if there is one, so that the snapshot line keeps the format from before
 * `KEPT_IDS_LEVEL`.
 */
export function withId(line: string, id: number): string {
  return id > 0 ? `${line} ${id}` : line;
}
