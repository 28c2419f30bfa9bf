import type { LoggedCommand } from '../../../protocol/peer/peer-repair.ts';
import { afterRefusal, NO_REFUSALS, type Refusals, unionOf } from './refusals.ts';

/**
 * Tracks which commands of an entry are refused because of lost data, and remembers past refusals. All
 * replicas must refuse the same commands.
 */
export class RefusalLists {
  /** The commands that the members have agreed to refuse, in log order. */
  agreed: readonly LoggedCommand[] = [];
  /** The commands that amendments in the log refuse, by entry index. */
  amended: ReadonlyMap<number, readonly LoggedCommand[]> = new Map();
  /** The refusals that are stored in snapshots. */
  recorded: Refusals = NO_REFUSALS;
  /**
   * The refusals that were applied below `REFUSALS_LEVEL`. Snapshots omit them, so only this process
   * remembers them.
   */
  unsaved: Refusals = NO_REFUSALS;
  /** The refused commands of the entry that is being applied; null if there are none. */
  current: readonly LoggedCommand[] | null = null;

  /** Called before an entry is applied. Returns `current`. */
  enter(index: number): readonly LoggedCommand[] | null {
    const { agreed, amended, recorded } = this;
    const isAgreed = agreed[0]?.index === index;
    this.current = null;
    if (!isAgreed && !amended.has(index) && (recorded.commands.at(-1)?.index ?? 0) < index) return null;
    const known = [...recorded.commands, ...(isAgreed ? agreed : [])].filter((one) => one.index === index);
    const all = unionOf(known, amended.get(index) ?? []);
    if (all.length > 0) this.current = all;
    return this.current;
  }

  /**
   * Called after an entry with refused commands. `keeps` is true from `REFUSALS_LEVEL` on, when snapshots
   * store past refusals.
   */
  leave(index: number, keeps: boolean): void {
    const refused = this.current!;
    // The agreement may also refuse commands of later entries. They are recorded now, so that a node that
    // restarts from this entry's snapshot still refuses them.
    const agreed = this.agreed[0]?.index === index ? this.agreed : [];
    this.recorded = afterRefusal(this.recorded, index, [...refused, ...agreed], keeps);
    if (!keeps) this.unsaved = afterRefusal(this.unsaved, index, refused, true);
  }
}
