import type { Definition } from '../../client/definition.ts';
import type { StepRecord } from '../../layout.ts';
import type { Step } from '../steps/step.ts';
import { DryRun } from './dry-run.ts';
import type { Ending } from './ending.ts';
import type { StoredRun } from './stored-run.ts';

/** An event to leave out. */
export interface Withheld {
  /** The place of its wait. */
  readonly place: string;
  readonly order: number;
  /** The places of the steps that the code began because of it. */
  readonly followers: ReadonlySet<string>;
  /** If set, only the code that reads the wait's promise again does not get the event. */
  readonly isFromLaterReads?: true;
}

const PROVES_NOTHING: Ending = { kind: 'held', reason: 'the replay without the event proves nothing' };

/**
 * A dry run in which one wait never ends. It shows what the code does without that event: it ends as `parked` if the code is
 * blocked, and as `held` if it cannot tell.
 */
export class ReplayWithout extends DryRun {
  readonly #withheld: Withheld | undefined;

  /** @param withheld undefined to withhold nothing */
  constructor(definition: Definition, stored: StoredRun, withheld: Withheld | undefined) {
    super(definition, stored);
    this.#withheld = withheld;
    if (withheld?.isFromLaterReads) this.unread.onlyReadOnce = withheld.place;
  }

  /**
   * Steps without a name are numbered, and a program may number its own. So other code may take the place of a step that is left out
   * and get its result, or block at a place that has no record.
   */
  protected override noteBegun({ place, record }: Step): void {
    if (this.#withheld === undefined) return;
    const { followers, isFromLaterReads = false } = this.#withheld;
    const mayBeRenumbered = followers.size > 0 || isFromLaterReads;
    if (followers.has(place) || (mayBeRenumbered && record === undefined)) this.end(PROVES_NOTHING);
  }

  protected override handsOver({ place }: Step, { state, order }: StepRecord): boolean {
    const withheld = this.#withheld;
    if (withheld === undefined || withheld.isFromLaterReads) return true;
    // The code may catch this failure only once it has the event. The unhandled rejection would end the worker's process.
    if (state === 'failed' && order! > withheld.order) this.end(PROVES_NOTHING);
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
