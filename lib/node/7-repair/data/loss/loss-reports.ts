import type { BadPage } from '../../../../bytes/paging/bad-pages.ts';
import { PAGE_DIRECTORY } from '../../../../log/directory-layout.ts';
import { wordsFor } from '../../../../machine/paged-parts.ts';
import { type Finding, problem, warning } from '../../../../util/finding.ts';
import { counted } from '../../../../util/text.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import { ABSENCES } from '../../files/absent-files.ts';
import type { PageJob } from '../pages/page-job.ts';
import { describePlace } from '../stores.ts';

const MAX_FINDINGS = 10;
const TOLD_ONE_BY_ONE = 10;
const NAMES_IN_A_LINE = 100;

const RESTORE_FIRST = ' Before you overwrite or discard map keys, try cordwood restore BACKUP --lost.';
const CHECK_FILE =
  'check the disk, and that the path is a file which the node may read and write; the read will be retried';

/** Puts into words which pages no node has supplied, and why. */
export class LossReports {
  readonly #deps: Pick<CommonDeps, 'options'>;
  /** Pages that have been given up, and have not been reported to the logger yet. */
  readonly #untold: { readonly page: BadPage; readonly what: string; readonly text: string }[] = [];

  constructor(deps: Pick<CommonDeps, 'options'>) {
    this.#deps = deps;
  }

  /**
   * Returns the message for a page, and queues it for `tell` if it is new. `others` describes the peers'
   * copies, and is null while the fault may be transient.
   */
  note({ isHidden, page, place, store }: PageJob, others: string | null): string {
    const { id } = this.#deps.options;
    const what = store ? describePlace(store, place) : 'a page of the state machine';
    const file = `${PAGE_DIRECTORY}/${page.file.number}.pages of node ${id}`;
    const text =
      others === null && page.absence === null
        ? `Cannot read ${what}: the disk of node ${id} fails to return the data. The ` +
          `read will be retried: check the disk, and the permissions of ${file}.`
        : `Cannot read ${what}: ${causeOf(page, file)}. ${others ?? 'The read will be retried'}.`;
    if (text !== page.missing?.text && !isHidden) this.#untold.push({ page, what, text });
    return text;
  }

  /**
   * Logs the queued messages. A truncated file loses thousands of pages at once, which are reported as one
   * error and a list.
   */
  tell(): void {
    const { logger } = this.#deps.options;
    const all = this.#untold.splice(0);
    for (const { page, text } of all.slice(0, all.length > TOLD_ONE_BY_ONE ? 1 : TOLD_ONE_BY_ONE)) {
      const more = all.length > TOLD_ONE_BY_ONE ? ` ${all.length - 1} more pages cannot be read.` : '';
      logger.error({ file: page.file.number, position: page.position }, text + more);
    }
    for (let at = 1; all.length > TOLD_ONE_BY_ONE && at < all.length; at += NAMES_IN_A_LINE)
      logger.warn(
        {},
        `Also unreadable: ${all
          .slice(at, at + NAMES_IN_A_LINE)
          .map(({ what }) => what)
          .join('; ')}`,
      );
  }
}

function causeOf({ absence, file, isCorrupt, position }: BadPage, name: string): string {
  if (file.number === 0)
    return 'the value was missing from the backup or node from which its key was restored';
  if (isCorrupt) return `${name} is damaged at byte ${position}`;
  return absence === null
    ? `${name} cannot be read at byte ${position} (${CHECK_FILE})`
    : `${name} ${ABSENCES[absence]}`;
}

/** See `PageFetch`. */
interface Outcomes {
  readonly hasFailed: boolean;
  isHidden(page: BadPage): boolean;
}

/**
 * Returns what `explain` says about bad pages, and about the timers that wait for them. Damage is a warning until a repair has
 * failed. From then on it is a problem, because calls fail although the data may not count as lost yet.
 */
export function damageFindings(state: CommonDeps['state'], fetch: Outcomes): Finding[] {
  // A hidden page is part of the loss above it, or is left over from a page that has been repaired.
  const pages = [...state.pager.bad.all()].filter((page) => page.missing === null || !fetch.isHidden(page));
  const missing = pages.flatMap((page) => page.missing ?? []);
  const firstLost = missing.findIndex(({ isLost }) => isLost);
  const findings = missing
    .slice(0, MAX_FINDINGS)
    .map(({ text, isLost }, i) =>
      isLost
        ? problem('disk', 'DATA_LOST', i === firstLost ? text + RESTORE_FIRST : text)
        : problem('disk', 'PAGES_DAMAGED', text),
    );
  if (missing.length > MAX_FINDINGS)
    findings.push(
      warning(
        'disk',
        'DATA_LOST',
        `${missing.length - MAX_FINDINGS} more pages cannot be read; the node's log output ` +
          `lists them${state.pager.bad.isFull ? '. Further pages are not listed' : ''}`,
      ),
    );
  const unread = `${counted(pages.length - missing.length, 'page')} cannot be read`;
  if (pages.length > missing.length)
    findings.push(
      fetch.hasFailed && missing.length === 0
        ? problem('disk', 'PAGES_DAMAGED', `${unread}. The last repair has failed, and will be retried`)
        : warning('disk', 'PAGES_DAMAGED', `${unread}, and a repair is under way`),
    );
  const paused = state.timerPauses.owners.slice(0, MAX_FINDINGS).join(', ');
  if (paused !== '') {
    const text =
      `the timers of ${paused} are suspended, because one of them needs data that no node can read. ` +
      'They are retried at increasing intervals: remove that data, or run cordwood discard';
    findings.unshift(problem('disk', 'DATA_LOST', text));
  }
  for (const { part, ranges } of state.timerPauses.ofParts())
    if (ranges !== undefined && findings.length < 2 * MAX_FINDINGS) {
      const text =
        `the timers of the lost keys of ${wordsFor(part)} are suspended ` +
        'until you remove those keys, or run cordwood discard';
      findings.push(warning('disk', 'DATA_LOST', text));
    }
  return findings;
}
