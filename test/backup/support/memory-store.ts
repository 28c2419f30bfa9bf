import { parseKeys } from '../../../lib/backup/backup-keys.ts';
import { Repository } from '../../../lib/backup/repository.ts';
import type { RestorePoint } from '../../../lib/backup/restore-point.ts';
import type { BackupPage, BackupStore } from '../../../lib/backup/stores/backup-store.ts';
import { recordsIn } from '../../../protocol/record.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { applyRecord } from '../../../lib/node/3-apply-writes/apply/applier.ts';

export const KEY: string = '1f'.repeat(32);
export const OTHER_KEY: string = '2e'.repeat(32);
const PAGE_NAMES = 50;

/** A store in memory, with short pages, whose calls a test can delay and fail. */
export class MemoryStore implements BackupStore {
  readonly objects: Map<string, Uint8Array>;
  requests = 0;
  /** Awaited before each call takes effect, and after it. */
  before: (method: string, name: string) => Promise<void> | void = () => undefined;
  after: (method: string, name: string) => Promise<void> | void = () => undefined;

  /** Several stores may share their objects, as several nodes share a bucket. */
  constructor(objects: Map<string, Uint8Array> = new Map()) {
    this.objects = objects;
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    return this.#call('put', name, () => void this.objects.set(name, Uint8Array.from(bytes)));
  }

  create(name: string, bytes: Uint8Array): Promise<boolean> {
    return this.#call(
      'create',
      name,
      () => !this.objects.has(name) && this.objects.set(name, bytes).has(name),
    );
  }

  get(name: string): Promise<Uint8Array | null> {
    return this.#call('get', name, () => this.objects.get(name) ?? null);
  }

  list(prefix: string, after: string): Promise<BackupPage> {
    return this.#call('list', prefix, () => {
      const names = [...this.objects.keys()].filter((name) => name.startsWith(prefix) && name > after).sort();
      return { names: names.slice(0, PAGE_NAMES), hasMore: names.length > PAGE_NAMES };
    });
  }

  delete(name: string): Promise<void> {
    return this.#call('delete', name, () => void this.objects.delete(name));
  }

  /** Returns the names in the folders of this name, in order. */
  namesIn(folder: string): string[] {
    return [...this.objects.keys()].filter((name) => name.includes(`/${folder}/`)).sort();
  }

  /** Returns a reader of the same objects, without the faults. */
  repository(keys = ''): Repository {
    const store = new MemoryStore(this.objects);
    return new Repository({ store, shown: 'memory', keys: keys === '' ? [] : parseKeys(keys, 'the keys') });
  }

  async #call<T>(method: string, name: string, run: () => T): Promise<T> {
    this.requests++;
    await this.before(method, name);
    const result = run();
    await this.after(method, name);
    return result;
  }
}

/** Computes the state of a restore point, as a restored node does. */
export async function stateAt(point: RestorePoint): Promise<ReplicatedState> {
  const state = new ReplicatedState(builtInMachine());
  await state.restore(point.base.content());
  for await (const { bytes } of point.entries())
    for (const at of recordsIn(bytes)) applyRecord(state, state.appliedIndex + 1, bytes, at, []);
  return state;
}
