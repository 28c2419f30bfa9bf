import type { LoggedCommand } from '../../../protocol/peer/peer-repair.ts';
import { afterRefusal, NO_REFUSALS, type Refusals, unionOf } from './refusals.ts';

/** Says which commands of an entry are refused for lost data, and remembers those that were. All replicas must refuse the same. */
export class RefusalLists {
  /** What the members have agreed to refuse, in the order of the log. */
  agreed: readonly LoggedCommand[] = [];
  /** What amendments in the log refuse, by entry. */
  amended: ReadonlyMap<number, readonly LoggedCommand[]> = new Map();
  /** What snapshots keep. */
  recorded: Refusals = NO_REFUSALS;
  /** Those from before `REFUSALS_LEVEL`, which only this process remembers. */
  unsaved: Refusals = NO_REFUSALS;
  /** What is refused of the entry that is being applied; null if nothing is. */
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

  /** Called after an entry of which something was refused. `keeps`: see `REFUSALS_LEVEL`. */
  leave(index: number, keeps: boolean): void {
    const refused = this.current!;
    // With those of later entries, which the snapshot of this one must have.
    const agreed = this.agreed[0]?.index === index ? this.agreed : [];
    this.recorded = afterRefusal(this.recorded, index, [...refused, ...agreed], keeps);
    if (!keeps) this.unsaved = afterRefusal(this.unsaved, index, refused, true);
  }
}
