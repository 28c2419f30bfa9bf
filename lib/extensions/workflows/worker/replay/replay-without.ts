import type { Definition } from '../../client/definition.ts';
import { DryRun } from './dry-run.ts';
import type { Ending } from './ending.ts';
import type { StoredRun } from './stored-run.ts';

/** A dry run in which one wait never ends. It shows what the code does without that event, and ends as `parked` if it is blocked. */
export class ReplayWithout extends DryRun {
  /** @param place that of the wait; undefined to withhold nothing */
  constructor(definition: Definition, stored: StoredRun, place: string | undefined) {
    super(definition, stored);
    this.withheld = place;
  }

  /** The code may leave out the steps that followed from the event. */
  override conclude(ending: Ending): void {
    this.end(ending);
  }

  protected override whenBlocked(): void {
    this.end({ kind: 'parked', runAt: Infinity, unsaved: [] });
  }
}
