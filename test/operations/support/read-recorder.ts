import assert from 'node:assert/strict';
import { encode } from '@msgpack/msgpack';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import type { Address } from '../../../lib/bytes/paging/page-record.ts';
import type { Place } from '../../../lib/bytes/paging/pool-content.ts';
import { supportedFeatures } from '../../../lib/machine/features.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { forecast } from '../../../lib/node/7-repair/data/loss/forecast.ts';
import { storesOf } from '../../../lib/node/7-repair/data/stores.ts';
import { PagedDisk, SMALL_FILES } from '../../bytes/paging/paged-disk.ts';
import { type Answer, applyOne } from '../../machine/support/run-machine.ts';

/** The clock stands still, so that no timer fires, and each command runs at the time that its prediction assumes. */
export const NOW_MS = 1_000_000;

/** A page of keys, or a slab of a value. `part` names the part that owns it. */
export interface Page extends Place {
  readonly part: string;
}

export interface RecordedReads {
  readonly answer: Answer;
  readonly predicted: ReadonlySet<Page>;
  readonly real: ReadonlySet<Page>;
}

/** The built-in machine with page files. It records which pages the leader's prediction reads, and which `apply` reads. */
export class ReadRecorder {
  readonly #state = new ReplicatedState(builtInMachine());
  /** Gets the same commands, but makes no predictions. */
  readonly #twin = new ReplicatedState(builtInMachine());
  readonly #disk = new PagedDisk();
  #onRead: (address: Address) => void = () => undefined;

  constructor() {
    const { pager } = this.#state;
    this.#state.startPaging(this.#disk.device, Infinity, SMALL_FILES);
    for (const state of [this.#state, this.#twin])
      state.applyConfig({ index: 1, timeMs: NOW_MS }, supportedFeatures(state.machine));
    const read = pager.read.bind(pager);
    pager.read = (pool, slab) => {
      this.#onRead(pool.addressOf(slab));
      return read(pool, slab);
    };
  }

  /** Whether the predictions have left the state as it would be without them. */
  get isUndisturbed(): boolean {
    return this.#state.hash() === this.#twin.hash();
  }

  run(...body: unknown[]): Answer {
    const answer = applyOne(this.#state, { body }, NOW_MS);
    assert.deepEqual(answer, applyOne(this.#twin, { body }, NOW_MS));
    return answer;
  }

  /** Predicts and then applies a command, each time with an empty cache. `parts` are those whose pages it may need. */
  record(
    body: readonly unknown[],
    parts: readonly string[],
    stage: 'new' | 'in the log' = 'new',
  ): RecordedReads {
    const { machine, pager } = this.#state;
    const pages = this.#pagesOf(parts);
    const [predicted, real] = [new Set<Page>(), new Set<Page>()];

    this.#startRecording(pages, predicted);
    // A forecast runs only while some page is bad, and looks up each page that a prefetch wants.
    const bad = { count: 1, at: (address: Address) => this.#onRead(address) };
    const prefetch = pager.prefetch.bind(pager);
    const damaged = { machine, pager: { bad, failure: null, prefetch } } as unknown as ReplicatedState;
    forecast(damaged, encode(body), stage === 'new' ? () => [] : undefined);

    this.#startRecording(pages, real);
    // A prefetch would load the predicted pages, whether or not the command needs them.
    pager.prefetch = () => undefined;
    const answer = this.run(...body);
    pager.prefetch = prefetch;
    this.#onRead = () => undefined;
    return { answer, predicted, real };
  }

  /** Each page comes with a function that returns its address, which changes when the page is written or moved. */
  #pagesOf(parts: readonly string[]): Map<Page, () => Address> {
    const pages = new Map<Page, () => Address>();
    for (const { content, part, pool } of storesOf(this.#state.machine)) {
      const name = part.machine.name ?? 'stack';
      if (!parts.includes(name)) continue;
      const found = (slab: number, place: Place): void =>
        void pages.set({ ...place, part: name }, () => pool.addressOf(slab));
      Array.from(content.search(new Set(Array(pool.numbers).keys()), found, false));
    }
    return pages;
  }

  #startRecording(pages: ReadonlyMap<Page, () => Address>, reads: Set<Page>): void {
    const { pager } = this.#state;
    this.#onRead = () => undefined;
    // A node asks for this in each turn, so the first timer is known before a command runs.
    assert.ok((this.#state.dueMs ?? Infinity) >= 0);
    pager.budgetBytes = 0;
    this.#disk.settle(pager);
    // A prefetch does not descend through pages that are not written yet.
    pager.flush();
    this.#disk.settle(pager);
    pager.budgetBytes = Infinity;
    const byAddress = new Map(Array.from(pages, ([page, addressOf]) => [addressOf(), page]));
    this.#onRead = (address) =>
      void reads.add(byAddress.get(address) ?? assert.fail('a page of another part'));
  }
}
