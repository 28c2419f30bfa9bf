import { RECORD_HEADER_BYTES } from '../../../../protocol/constants.ts';
import { recordBodyBytes, recordKind } from '../../../../protocol/record.ts';
import type { BadPage } from '../../../bytes/paging/bad-pages.ts';
import { EntryKind, type Index } from '../../../core/types.ts';
import { Restoration, restorationIn } from '../../../machine/sessions/restoration.ts';
import type { CommonDeps } from '../../common-deps.ts';

export type InheritedLogDeps = Pick<CommonDeps, 'core' | 'log' | 'wake'>;

/**
 * Finds the entries that `recover` or a restore has copied from another cluster. They end before a term that no leader has
 * begun: its first entry is a configuration, or a restoration that a configuration follows (`firstEntries`).
 */
export class InheritedLog {
  readonly #deps: InheritedLogDeps;
  /** The flags of `Restoration` in the first entries of terms; null while the entry is being read. */
  readonly #flags = new Map<Index, number | null>();

  constructor(deps: InheritedLogDeps) {
    this.#deps = deps;
  }

  /**
   * Whether the operator who made this cluster has given up the commands of the entry `index` that need `page`. That holds for
   * the gaps of a backup, and for damage after a restoration without `isSettled`. It never holds for a file that is missing or
   * cut short. Null: ask again.
   */
  isGivenUp(index: Index, page: BadPage): boolean | null {
    const { core } = this.#deps;
    const isGap = page.file.number === 0;
    const beginsTerm = (at: Index): boolean => at > index && core.termAt(at) !== core.termAt(at - 1);
    if (!isGap && !page.isCorrupt) return false;
    for (const { index: at } of core.state.configs.all().toReversed()) {
      if (beginsTerm(at)) return isGap;
      const flags = beginsTerm(at - 1) ? this.#flagsOf(at - 1) : 0;
      if (flags === null) return null;
      if (flags !== 0 && flags !== Restoration.afterLoss)
        return isGap || (flags & Restoration.isSettled) === 0;
    }
    return false;
  }

  #flagsOf(index: Index): number | null {
    const known = this.#flags.get(index);
    if (known !== undefined) return known;
    const { core, log, wake } = this.#deps;
    if (index > core.durableIndex) return null;
    this.#flags.set(index, null);
    log.read(index, index, 1).then(
      ({ bytes }) => {
        const end = RECORD_HEADER_BYTES + recordBodyBytes(bytes, 0);
        const isEmpty = recordKind(bytes, 0) === EntryKind.noop;
        this.#flags.set(index, isEmpty ? restorationIn(bytes, RECORD_HEADER_BYTES, end) : 0);
        wake();
      },
      () => this.#flags.delete(index),
    );
    return null;
  }
}
