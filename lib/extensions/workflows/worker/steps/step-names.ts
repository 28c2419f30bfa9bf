import { badArgument } from '../../../../../protocol/errors.ts';
import { parsePlace, placeOf, type StepKind, type StepRecord } from '../../layout.ts';
import { EmptyWaits } from './empty-waits.ts';
import type { Step } from './step.ts';

export interface AwaitedEvents {
  readonly names: readonly string[];
  readonly formerly: string | undefined;
  readonly hasTimeout: boolean;
  /** Whether the code names the option, if only as undefined. It is then prepared for a wait without an event. */
  readonly expectsTimeout: boolean;
}

/**
 * Gives the steps of one execution their places, and finds names that would not tell them apart.
 *
 * Steps with one name could only be known by the order in which they begin. If a deployment or a retry then skips the first
 * item of a loop, the second gets the stored result of the first `pay`, and is never paid. Only waits for the same events
 * may follow each other under one name: whatever the code, the second wait gets the second event.
 */
export class StepNames {
  readonly #round: number;
  readonly #counts = new Map<string, number>();
  /** By name: the events of the last wait, and that wait unless it is over. */
  readonly #waits = new Map<string, { readonly events: string; open: string | undefined }>();
  /** The places that the losers of decided races have used, and whether a loser of this code has asked for them. */
  readonly #lost = new Map<string, boolean>();
  readonly #empty: EmptyWaits;
  readonly #unasked: ReadonlyMap<string, StepRecord>;
  /** Maps the kind and the new name of each renamed step in the journal to the name in its place. */
  #renamed: Map<string, string> | undefined;

  constructor(round: number, unasked: ReadonlyMap<string, StepRecord>) {
    this.#empty = new EmptyWaits(unasked);
    this.#round = round;
    this.#unasked = unasked;
    for (const [place, { renamed }] of unasked) {
      if (renamed === undefined) continue;
      const { kind, name } = parsePlace(place);
      (this.#renamed ??= new Map()).set(`${kind}/${renamed}`, name);
    }
  }

  /**
   * Returns the name under which a step is stored. A renamed one keeps its old place, also in new runs: after a rollback, the
   * code would otherwise not find it. Its record has the new name, so `formerly` need not stay forever.
   */
  storedAs(kind: StepKind, name: string, formerly: string | undefined): string {
    if (formerly === undefined && this.#renamed === undefined) return name;
    const recordOf = (one: string): StepRecord | undefined =>
      this.#unasked.get(placeOf(this.#round, kind, 0, one));
    const own = this.#renamed?.get(`${kind}/${name}`);
    if (formerly === undefined) return recordOf(name) === undefined ? (own ?? name) : name;
    if (own !== undefined) return own;
    const old =
      recordOf(formerly) === undefined ? (this.#renamed?.get(`${kind}/${formerly}`) ?? formerly) : formerly;
    const record = recordOf(old);
    // If a step has become several, as in a loop, the first one has its place. Another must not get that result when a
    // deployment skips the first. The run is then held.
    const isOfAnother = record?.renamed !== undefined && record.renamed !== formerly;
    if (recordOf(name) !== undefined && (record === undefined || isOfAnother)) return name;
    const isTaken =
      this.#counts.has(`${kind}/${old}`) || this.isUsedByLoser(placeOf(this.#round, kind, 0, old));
    return isTaken || isOfAnother ? name : old;
  }

  /** Returns the place of a step that begins, and whether it could be taken for another one. */
  next(kind: StepKind, name: string, events?: AwaitedEvents): [place: string, isAmbiguous: boolean] {
    const counted = `${kind}/${name}`;
    if (events !== undefined) this.passEmptyWaits(name, events);
    const count = this.#counts.get(counted) ?? 0;
    const place = placeOf(this.#round, kind, count, name);
    this.#counts.set(counted, count + 1);
    if (events === undefined) return [place, count > 0];
    const [last, wait] = [this.#waits.get(name), { events: events.names.toSorted().join('\n'), open: place }];
    this.#waits.set(name, wait);
    return [place, last !== undefined && (last.open !== undefined || last.events !== wait.events)];
  }

  /** Returns the place that the next step with this name would get. */
  peek(kind: StepKind, name: string): string {
    return placeOf(this.#round, kind, this.#counts.get(`${kind}/${name}`) ?? 0, name);
  }

  /**
   * Lets the undoing of a run use the names of its steps again. Waits keep their counts, since each has had
   * its own event.
   */
  reopen(): void {
    this.#waits.clear();
    for (const key of this.#counts.keys()) if (!key.startsWith('event/')) this.#counts.delete(key);
  }

  /** Moves on to the first place that this wait can use. A loser stops at its `own`, as it did the first time. */
  passEmptyWaits(name: string, { expectsTimeout }: AwaitedEvents, own?: string): void {
    const counted = `event/${name}`;
    const end = own === undefined ? Infinity : parsePlace(own).count;
    let count = this.#counts.get(counted) ?? 0;
    for (; count < end; count++) {
      const place = placeOf(this.#round, 'event', count, name);
      if (!this.#lost.has(place) && !this.#empty.pass(place, expectsTimeout)) break;
    }
    this.#counts.set(counted, count);
  }

  /** Whether a record is accounted for, although no step has taken it. */
  isSpent(place: string): boolean {
    return this.isLost(place) || this.#empty.isPassed(place);
  }

  /** Called when the code has received the result of a step, or no longer waits for it. */
  close({ name, place }: Step): void {
    const wait = this.#waits.get(name);
    if (wait?.open === place) wait.open = undefined;
  }

  noteLost(place: string, isAsked: boolean): void {
    this.#lost.set(place, isAsked);
  }

  isLost(place: string): boolean {
    return this.#lost.has(place);
  }

  /** Whether a loser has the name. Otherwise a deployment has moved the step out of its branch. */
  isUsedByLoser(place: string): boolean {
    return this.#lost.get(place) === true;
  }
}

export function ambiguousName(kind: StepKind, name: string): Error {
  const shown = JSON.stringify(name);
  const message =
    kind === 'event'
      ? `two waits have the name ${shown}, at the same time or for different events, so one ` +
        'could get the event of the other. Await them sequentially, or give each its own ' +
        'name. Instead of a Promise.race, use timeoutMs or run.race'
      : `the name ${shown} is used twice, perhaps in a formerly option, so one step could get ` +
        'the stored result of the other. Include the item or the loop index in the name, as in ' +
        `\`${name} \${item.id}\`. Before you retry this run, make sure that its first such step ` +
        'keeps the old name: under a new name, it would run again';
  return badArgument(new TypeError(message));
}
