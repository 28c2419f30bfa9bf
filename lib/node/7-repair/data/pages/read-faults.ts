import { addressOf } from '../../../../bytes/paging/page-record.ts';
import type { Pager } from '../../../../bytes/paging/pager.ts';
import { PAGE_DIRECTORY } from '../../../../log/directory-layout.ts';
import { NOT_DELIVERED } from '../../../../log/disk/disk-error.ts';
import { type Finding, warning } from '../../../../util/finding.ts';
import { counted } from '../../../../util/text.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import { ABSENCES } from '../../files/absent-files.ts';

/** How long a failed read is reported. An operator may look only minutes after the fault has ended. */
const REMEMBERED_MS = 600_000;
const NEXT_STEP =
  "check this node's disk, the kernel log, the permissions of the files in pages/ and the open file limit";

/** Returns why a page file is being replaced, given the position of the record that caused it. */
export function reasonOfDamage({ bad, files }: Pager, number: number, position: number): string {
  const file = files?.byNumber.get(number);
  const page = file && bad.at(addressOf(file.slot, position));
  return page?.isCorrupt === false && page.absence === null
    ? NOT_DELIVERED
    : 'a record is missing, cannot be read or does not verify';
}

/** Reports reads of page files that have failed, also after the disk has recovered. */
export class ReadFaults {
  readonly #deps: Pick<CommonDeps, 'options' | 'state'>;
  /** `BadPages.failedReads` before the present series of faults, and at the last look. */
  #before = 0;
  #seen = 0;
  #lastMs = -Infinity;

  constructor(deps: Pick<CommonDeps, 'options' | 'state'>) {
    this.#deps = deps;
  }

  look(now: number): void {
    const { failedReads } = this.#deps.state.pager.bad;
    if (failedReads === this.#seen) return;
    if (now - this.#lastMs > REMEMBERED_MS) {
      this.#before = this.#seen;
      this.#deps.options.logger.warn(
        {},
        `a read of a page file has failed, and will be retried: ${this.#advice}`,
      );
    }
    this.#seen = failedReads;
    this.#lastMs = now;
  }

  findings(): Finding[] {
    const agoMs = Math.round(this.#deps.options.runtime.now() - this.#lastMs);
    if (agoMs > REMEMBERED_MS) return [];
    const reads = this.#seen - this.#before;
    const text = `${counted(reads, 'read')} of page files failed, the last ${Math.round(agoMs / 1000)} s ago: ${this.#advice}`;
    return [warning('disk', 'DISK_ERRORS', text, { data: { reads, agoMs } })];
  }

  get #advice(): string {
    const { count, lastFailed } = this.#deps.state.pager.bad;
    if (!lastFailed?.absence) return NEXT_STEP;
    const { absence, file } = lastFailed;
    const name = `${PAGE_DIRECTORY}/${file.number}.pages`;
    if (absence === 'forbidden') return `${name} ${ABSENCES[absence]}`;
    const how = absence === 'cut' ? 'truncated' : 'missing';
    return (
      `${name} ${count > 0 ? `is ${how}` : `was ${how}, but no data is missing now`}. ` +
      'Find out what has happened to the file'
    );
  }
}
