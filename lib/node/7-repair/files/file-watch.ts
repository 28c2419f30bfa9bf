import { Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { isNeeded, type LogDamage, type StoredSnapshot } from '../../../log/log-store.ts';
import { pageFileNumber } from '../../../log/pages/page-directory.ts';
import { type Finding, problem } from '../../../util/finding.ts';
import { pause } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { waitUntil } from '../../0-base/loop/turn-loop.ts';
import type { Services } from '../../4-serve-requests/services/services.ts';
import type { Environment } from '../../0-base/opened/environment.ts';
import { type Causes, NO_CAUSE } from '../../0-base/loop/cause.ts';

/** The pause between two checks, in election timeouts. A stop waits at most as long for a check. */
const CHECK_EVERY = 2;
const MAX_PAUSE_MS = 2_000;
/** While nothing is written, so many pauses pass between two checks. */
const IDLE_PAUSES = 3;
/** How often a stop repeats a snapshot. A deletion may hit the very one that replaces deleted files. */
const STOP_RETRIES = 3;

export interface FileWatchDeps extends Pick<
  CommonDeps,
  'core' | 'electionTimeoutMs' | 'failed' | 'holds' | 'log' | 'logger' | 'loop' | 'runtime' | 'wake'
> {
  readonly environment: Pick<Environment, 'checkDirectory'>;
  readonly services: Pick<Services, 'checkFiles' | 'settleFiles'>;
  onDamage(damage: LogDamage): void;
}

/**
 * Notices that a file which the next start needs is gone. Small files are written again at once, and a snapshot replaces the
 * others. Until it has, the node takes no writes as a leader.
 */
export class FileWatch {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly #deps: FileWatchDeps;
  /** The files that the last check has found missing or damaged, and has not rewritten. */
  #gone: readonly LogDamage[] = [];
  /** The term, last log index and newest snapshot when the last check began. A change makes the next check due sooner. */
  #checked = { term: -1, index: -1, snapshot: null as StoredSnapshot | null };
  /** The findings for which a snapshot has been requested. */
  #reported = new Set<string>();
  #running: { readonly sinceMs: number; readonly done: Promise<void> } | null = null;
  #lost: Error | null = null;
  #missedSinceMs = 0;
  #pauses = 0;
  #cancel: (() => void) | null = null;
  #isLeaving = false;

  constructor(deps: FileWatchDeps) {
    this.#deps = deps;
    deps.holds.register({
      name: 'missing files',
      proposalRefusal: () => {
        const message = this.refusal;
        return message !== null ? { status: Status.busy, message } : null;
      },
      stopsLeading: () => this.isOverdue,
      stopsLastSnapshot: () => this.isDirectoryLost,
    });
  }

  get isActive(): boolean {
    return this.#deps.environment.checkDirectory !== undefined;
  }

  /** Whether a snapshot is needed to replace files. */
  get needsSnapshot(): boolean {
    return this.#gone.some((damage) => isNeeded(damage, this.#deps.log));
  }

  /** Why this node takes no writes; null if it does. */
  get refusal(): string | null {
    if (this.#gone.length === 0) return null;
    const missed = this.#missed();
    // The entries of such a segment were truncated, so no snapshot can cover it until the log grows back.
    // Refusing writes would prevent that.
    if (missed.length === 0 || missed.some(({ coveredBy = 0 }) => coveredBy > this.#deps.core.lastIndex))
      return null;
    return `${describe(missed)}, and this node has not yet rewritten its data to disk`;
  }

  /** Whether the refusal has lasted so long that another node should lead. */
  get isOverdue(): boolean {
    if (this.refusal === null) return false;
    return this.#deps.runtime.now() - this.#missedSinceMs >= this.#deps.electionTimeoutMs;
  }

  /** Whether the path may lead to another directory by now, so that nothing may be written there. */
  get isDirectoryLost(): boolean {
    return this.#lost !== null;
  }

  /** After the last check: why the next start will not find all data; null if it will. */
  get loss(): Error | null {
    const missed = this.#missed();
    if (this.#lost !== null || missed.length === 0) return this.#lost;
    const advice =
      'Put the files back before the next start. Otherwise the node must ' +
      'be repaired from the other nodes, or with `cordwood recover`';
    return new CordwoodError('LOG_FAILED', `${describe(missed)}, and could not be replaced. ${advice}`);
  }

  findings(): Finding[] {
    const missed = this.#missed();
    const text =
      'Keep the node running: it accepts no writes as the leader until it has rewritten its data to disk';
    return missed.length === 0 ? [] : [problem('disk', 'FILES_MISSING', `${describe(missed)}. ${text}`)];
  }

  nextVisitMs(): number {
    return this.#isCheckDue || this.#gone.length > 0 ? 0 : Infinity;
  }

  get #isCheckDue(): boolean {
    const { core, log } = this.#deps;
    return (
      this.isActive && (core.term !== this.#checked.term || log.snapshots.latest !== this.#checked.snapshot)
    );
  }

  /** A new term or snapshot is checked at once, because the check also records them in `pages/`. */
  turn(): void {
    if (!this.#isCheckDue || this.#running !== null || !this.#deps.core.hardStateDurable) return;
    if (this.#cancel === null) this.#checkLater();
    this.#begin(false);
  }

  /** Called when a stop begins. The other nodes may be stopping, too, and a snapshot needs the last entries committed. */
  async leave(): Promise<void> {
    const { electionTimeoutMs, loop } = this.#deps;
    this.#isLeaving = true;
    await this.checkNow(false, electionTimeoutMs / 4);
    if (this.#missed().length === 0) return;
    const limits = { deadlineMs: loop.now + CHECK_EVERY * electionTimeoutMs };
    await waitUntil(loop, () => this.#missed().length === 0, limits, '').catch(() => undefined);
  }

  /** Called before the services close. Checks all files, and again after each snapshot that a service writes. */
  async saveServices(): Promise<void> {
    await this.checkNow(true);
    for (let i = 0; i < STOP_RETRIES && this.#lost === null; i++) {
      if (!(await this.#deps.services.settleFiles())) return;
      await this.checkNow(true);
    }
  }

  /** Called after the last snapshot of a stop. Takes another while files are missing. */
  async saveState(takeSnapshot: () => Promise<void>): Promise<void> {
    await this.checkNow(false);
    for (let i = 0; i < STOP_RETRIES && this.#missed().length > 0; i++) {
      await takeSnapshot();
      await this.checkNow(false);
    }
  }

  /** Resolves after a check that began after this call, or when one has taken `limitMs`: the disk may hang, or be full. */
  async checkNow(
    allPages: boolean,
    limitMs: number = CHECK_EVERY * this.#deps.electionTimeoutMs,
  ): Promise<void> {
    await this.#awaitRunning(limitMs);
    this.#begin(allPages);
    await this.#awaitRunning(limitMs);
  }

  close(): void {
    this.#cancel?.();
  }

  /** Page files do not count: a start opens the others without them, and `PageRepair` reports what they held. */
  #missed(): LogDamage[] {
    return this.#gone.filter(
      (damage) => pageFileNumber(damage.file) === null && isNeeded(damage, this.#deps.log),
    );
  }

  async #awaitRunning(limitMs: number): Promise<void> {
    if (this.#running === null) return;
    const { runtime } = this.#deps;
    const ended = new AbortController();
    void this.#running.done.then(() => ended.abort());
    await pause(runtime, Math.max(0, this.#running.sinceMs + limitMs - runtime.now()), ended.signal);
  }

  #checkLater(): void {
    const { core, electionTimeoutMs, runtime } = this.#deps;
    const check = (): void => {
      this.#checkLater();
      if (core.lastIndex !== this.#checked.index || ++this.#pauses >= IDLE_PAUSES) this.#begin(false);
    };
    this.#cancel = runtime.timer(Math.min(CHECK_EVERY * electionTimeoutMs, MAX_PAUSE_MS), check, true);
  }

  #begin(allPages: boolean): void {
    if (this.#running !== null || this.#lost !== null) return;
    const { core, failed, log, runtime, wake } = this.#deps;
    this.#pauses = 0;
    this.#checked = { term: core.term, index: core.lastIndex, snapshot: log.snapshots.latest };
    const hadLoss = this.#gone.length > 0;
    const done = this.#check(allPages)
      .catch((error: unknown) => {
        [this.#lost, this.#gone] = [error as Error, []];
        if (!this.#isLeaving) failed(this.#lost);
      })
      .then(() => {
        this.#running = null;
        if (hadLoss || core.term !== this.#checked.term || log.snapshots.latest !== this.#checked.snapshot)
          wake();
      });
    this.#running = { sinceMs: runtime.now(), done };
  }

  async #check(allPages: boolean): Promise<void> {
    const { core, environment, log, logger, services } = this.#deps;
    // This comes first, or the log would create its files in whatever is at the path now.
    const small = await environment.checkDirectory!();
    const { gone, rewritten } = await log.checkFiles(Math.min(core.commitIndex, core.durableIndex), allPages);
    for (const file of [...small.rewritten, ...rewritten])
      logger.error({ code: 'FILES_MISSING', file }, 'a file was missing or damaged, and has been rewritten');
    if (this.#missed().length === 0) this.#missedSinceMs = this.#deps.runtime.now();
    this.#gone = [
      ...gone,
      ...small.gone.map((file) => ({ file, offset: 0, reason: 'the file cannot be written' })),
    ];
    // A snapshot may reuse the name of the one that it replaced, and be deleted too, so its key includes the
    // commit count.
    const keyOf = ({ file }: LogDamage): string =>
      file.endsWith('.snap') ? `${file} ${log.snapshots.commits}` : file;
    const news = gone.filter((damage) => !this.#reported.has(keyOf(damage)));
    this.#reported = new Set(gone.map(keyOf));
    if (news.length > 0) logger.error({ code: 'FILES_MISSING' }, describe(news));
    for (const damage of news) this.#deps.onDamage(damage);
    // A service reports the failure of its own store, and that must not hide what this check has found.
    await services.checkFiles().catch(() => undefined);
  }
}

function describe(missed: readonly LogDamage[]): string {
  return `${missed[0]!.file} is missing or damaged${missed.length > 1 ? ` (along with ${missed.length - 1} more)` : ''}`;
}
