import { CordwoodError } from '../../protocol/errors.ts';
import { type History, type NameRecord, Names, numberOf } from './object-names.ts';
import type { Repository } from './repository.ts';

/**
 * The name of the cluster that writes a history. Its hash is in the name of an object, so that a node without the key of the
 * backup can compare it.
 */
export class HistoryName {
  readonly #repository: Repository;
  readonly #history: History;
  readonly #record: NameRecord;

  private constructor(repository: Repository, history: History, record: NameRecord) {
    this.#repository = repository;
    this.#history = history;
    this.#record = record;
  }

  /** Resolves to the name of the latest of `histories` that has one. Versions before 0.15.0 record none. */
  static async latestOf(repository: Repository, histories: readonly History[]): Promise<HistoryName | null> {
    for (const history of histories.toReversed()) {
      const record = (await Names.all(repository, history)).at(-1);
      if (record !== undefined) return new HistoryName(repository, history, record);
    }
    return null;
  }

  /** Records `name` for a history, unless that is its name already. */
  static async record(repository: Repository, history: History, name: string): Promise<void> {
    const latest = (await Names.all(repository, history)).at(-1);
    const record = { number: (latest?.number ?? 0) + 1, tag: numberOf({ name }) };
    if (latest?.tag !== record.tag) await repository.put(Names.nameOf(history, record), Buffer.from(name));
  }

  is(name: string): boolean {
    return this.#record.tag === numberOf({ name });
  }

  /** Resolves to the name; to undefined if its object is damaged, or needs another key. */
  async read(): Promise<string | undefined> {
    if (this.is('')) return '';
    try {
      return Buffer.from(await this.#repository.get(Names.nameOf(this.#history, this.#record))).toString();
    } catch (error) {
      if (CordwoodError.is(error) && (error.code === 'WRONG_KEY' || error.code === 'BACKUP_DAMAGED'))
        return undefined;
      throw error;
    }
  }
}
