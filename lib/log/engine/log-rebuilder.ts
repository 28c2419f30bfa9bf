import { randomFillSync } from 'node:crypto';
import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import type { EntriesOffer, EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import { endToReport, laterOf } from '../../core/recovery/log-ends.ts';
import type { EntryId } from '../../core/types.ts';
import { isDiskFull } from '../disk/disk-error.ts';
import type { Disk } from '../disk/disk.ts';
import type { LogHelp, RebuildProgress, Recovery } from '../log-store.ts';
import { findLog, type RecoveredLog } from '../recovery/log-recovery.ts';
import { isLossOfVotes } from '../recovery/vote-file.ts';
import { copyOfOffer } from '../repair/entry-copies.ts';
import { LogAssembly } from '../repair/log-assembly.ts';
import type { LogRemains } from '../repair/log-remains.ts';
import { offerOfImage, offerOfRemains } from '../repair/offer-copies.ts';
import { rewriteLog } from '../repair/rewrite-log.ts';
import type { EngineOptions, LogEngine } from './log-engine.ts';

/**
 * Fetched entries stay in memory until the log is complete. If more than this is lost, only a leader can
 * replace the log.
 */
const MAX_FETCHED_BYTES = 256 << 20;

export interface RebuilderDeps extends Pick<EngineOptions, 'owner' | 'random'> {
  readonly disk: Disk;
  readonly directory: string;
  readonly engine: LogEngine;
  /** The last entry of the snapshot. */
  readonly base: EntryId;
  /** Returns what a start would report about the repaired log. */
  readonly describe: (recovered: RecoveredLog) => Recovery;
}

/** Completes a damaged log with the copies of other nodes, and supplies copies to them. */
export class LogRebuilder {
  readonly #deps: RebuilderDeps;
  #remains: LogRemains | null;
  #assembly: LogAssembly | null = null;
  /** The entry from which `#assembly` goes back. */
  #end: EntryId | null = null;
  #fetchedBytes = 0;
  #refusal: string | null = null;

  /** `remains` is null if the log is whole. */
  constructor(deps: RebuilderDeps, remains: LogRemains | null) {
    this.#deps = deps;
    this.#remains = remains;
  }

  /** Releases what was read of the damaged log, once that log has been replaced. */
  release(): void {
    if (this.#deps.engine.damage === null) this.#remains = this.#assembly = null;
  }

  offer(range: EntryRange): EntriesOffer {
    const { base, disk, engine } = this.#deps;
    const { image, quarantine } = engine;
    const remains = this.#remains;
    const isDamaged = engine.damage !== null;
    const report = endToReport({
      mark: quarantine === null ? 'none' : isLossOfVotes(quarantine) ? 'votes' : 'entries',
      isDamaged,
      last: isDamaged ? base : { index: image.lastIndex, term: image.lastTerm },
      ending: remains?.ending ?? null,
    });
    if (!isDamaged) return { ...report, copies: offerOfImage(disk, image, range) };
    return { ...report, copies: remains?.isUnderstood === true ? offerOfRemains(remains.copies, range) : [] };
  }

  /** Adds `help` to what is known, and replaces the log if that completes it. An error leaves the log unusable. */
  rebuild({ from = 0, copies = [], end, lastResortFrom = Infinity }: LogHelp): RebuildProgress {
    const { base, engine } = this.#deps;
    const remains = this.#remains;
    const progress = {
      wanted: null,
      recovery: null,
      refusal: this.#refusal,
      guessed: [],
      entries: 0,
      bytes: 0,
    };
    if (engine.damage === null || remains === null || remains.ending === null)
      return { ...progress, refusal: 'it is not known where the log ended' };
    if (this.#refusal !== null) return progress;
    remains.copies.lastResortFrom = lastResortFrom;
    for (const copy of copies)
      if (remains.copies.add(copyOfOffer(copy, from))) this.#fetchedBytes += copy.record.length;
    if (this.#fetchedBytes > MAX_FETCHED_BYTES) return this.#refuse(progress, 'too much of the log is lost');
    const last = end === undefined ? remains.ending : laterOf(remains.ending, end);
    // An entry must not be stored before its term is in the hard state.
    if ((end === undefined && !remains.ending.isExact) || last.term > engine.hardState.term) return progress;
    if (this.#assembly === null || last.index !== this.#end?.index || last.term !== this.#end.term)
      this.#assembly = new LogAssembly(remains.copies, base, (this.#end = last));
    const wanted = this.#assembly.advance();
    return wanted === null ? this.#replaceLog(remains, this.#assembly, progress) : { ...progress, wanted };
  }

  #replaceLog(remains: LogRemains, assembly: LogAssembly, progress: RebuildProgress): RebuildProgress {
    const { disk, directory, engine, owner, random = randomFillSync, describe } = this.#deps;
    const { prev, entries } = assembly.finish();
    const nonce = new Uint8Array(8);
    random(nonce);
    const firstBlock = Math.max(remains.lastBlock, engine.lastBlock) + 1;
    try {
      rewriteLog(disk, directory, { owner, nonce, firstBlock, hardState: engine.hardState, prev, entries });
    } catch (error) {
      const isHarmless = isDiskFull(error) || (CordwoodError.is(error) && error.code === 'LOG_DAMAGED');
      if (!isHarmless || findLog(disk, directory, owner).image.segments[0]?.header.firstBlock === firstBlock)
        throw error;
      return this.#refuse(progress, `the repaired log cannot be written: ${messageOf(error)}`);
    }
    const recovered = findLog(disk, directory, owner);
    if (recovered.damage !== null)
      throw new CordwoodError(
        'LOG_FAILED',
        `the repaired log failed verification: ${recovered.damage.reason}`,
      );
    engine.adopt(recovered);
    this.release();
    const guessed = entries.flatMap(({ index, size, doubt }) =>
      doubt === undefined ? [] : [{ index, size, doubt }],
    );
    const restored = entries.filter(({ witness, doubt }) => witness !== 0 && doubt === undefined);
    const bytes = restored.reduce((sum, { size }) => sum + size, 0);
    return { ...progress, recovery: describe(recovered), guessed, entries: restored.length, bytes };
  }

  #refuse(progress: RebuildProgress, refusal: string): RebuildProgress {
    this.#refusal = refusal;
    return { ...progress, refusal };
  }
}
