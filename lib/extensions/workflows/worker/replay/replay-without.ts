import { isDeepStrictEqual } from 'node:util';
import type { Definition } from '../../client/definition.ts';
import { parsePlace, type StepKind, type StepRecord } from '../../layout.ts';
import { hasLost, type Step } from '../steps/step.ts';
import type { EndedMap } from '../steps/unread-events.ts';
import { DryRun } from './dry-run.ts';
import type { Ending } from './ending.ts';
import type { StoredRun } from './stored-run.ts';

/** What a replay leaves out: an event, or the end of a map. */
export interface Withheld {
  /** The place of the event's wait. */
  readonly place?: string;
  /** If set, only the code that reads the wait's promise again does not get the event. */
  readonly isFromLaterReads?: true;
  readonly map?: EndedMap;
}

/** A dry run in which one wait or map never ends. It shows what the code does without it, and ends as `parked` if the code is blocked. */
export class ReplayWithout extends DryRun {
  readonly #withheld: Withheld | undefined;
  /** By the order of a result: the places of the steps that the code has begun in its turn. */
  readonly #begun = new Map<number, Set<string>>();
  /** By place: the stored records of the steps that the code has begun. */
  readonly #records = new Map<string, StepRecord | undefined>();

  /** @param withheld undefined to withhold nothing */
  constructor(definition: Definition, stored: StoredRun, withheld: Withheld | undefined) {
    super(definition, stored);
    this.#withheld = withheld;
    if (withheld?.isFromLaterReads) this.unread.onlyReadOnce = withheld.place;
  }

  /**
   * Whether the code has begun a step where it has left out one of the same kind that it begins in the `whole` replay. Steps without a name are
   * numbered, and a program may number its own. So that may be the same step under another number, because a loser has not used one up.
   */
  replacesStepOf(whole: ReplayWithout): boolean {
    // With no step open, only the event can block the code, whatever its steps are called.
    if (this.ending?.kind === 'parked' && this.deferred.every(({ step }) => hasLost(step))) return false;
    return this.#begun.keys().some((order) => this.#replacesAfter(order, whole));
  }

  /**
   * Returns the records of the steps that the code begins in the turn of this result in the `whole` replay, but not in this one. There are
   * none if it has replaced one of them, or if it has thrown before that turn was over.
   */
  omittedAfter(order: number, whole: ReplayWithout): StepRecord[] {
    if (this.#replacesAfter(order, whole) || (this.ending?.kind === 'held' && this.lastOrder <= order))
      return [];
    return [...this.#omitted(order, whole)].flatMap((place) => whole.#records.get(place) ?? []);
  }

  #omitted(order: number, whole: ReplayWithout): Iterable<string> {
    return whole.#begun.get(order)?.difference(this.#begun.get(order) ?? new Set()) ?? [];
  }

  #replacesAfter(order: number, whole: ReplayWithout): boolean {
    const omitted = kindsOf(this.#omitted(order, whole));
    return omitted.size > 0 && !omitted.isDisjointFrom(kindsOf(this.#begun.get(order) ?? []));
  }

  override endMap({ lastOrders }: EndedMap): boolean {
    return !isDeepStrictEqual(lastOrders, this.#withheld?.map?.lastOrders);
  }

  protected override noteBegun({ place, after, record }: Step): void {
    this.#records.set(place, record);
    this.#begun.set(after, (this.#begun.get(after) ?? new Set<string>()).add(place));
  }

  protected override handsOver({ place }: Step): boolean {
    const withheld = this.#withheld;
    if (withheld === undefined || withheld.isFromLaterReads) return true;
    return place !== withheld.place && this.ending === undefined;
  }

  /** The code may leave out the steps that followed from the event. */
  override conclude(ending: Ending): void {
    this.end(ending);
  }

  protected override whenBlocked(): void {
    this.end({ kind: 'parked', runAt: Infinity, unsaved: [] });
  }
}

function kindsOf(places: Iterable<string>): Set<StepKind> {
  return new Set(Array.from(places, (place) => parsePlace(place).kind));
}
