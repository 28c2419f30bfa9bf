import { CordwoodError } from '../../../../protocol/errors.ts';
import { isVoter } from '../../../core/quorum.ts';
import { type Finding, problem, warning } from '../../../util/finding.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { GrowthDetector } from '../../1-sensors/disk-space/growth-detector.ts';
import { LOW_FILL, MemoryGauge, type MemoryGaugeDeps } from './memory-gauge.ts';
import type { ProcessMemory } from '../../0-base/process-memory/process-memory.ts';
import { Cause, type Causes } from '../../0-base/loop/cause.ts';

const MIB = 1 << 20;
/** Once the memory is full, growth is refused until it is below this. */
const ROOMY_FILL = 0.97;
/** From this fill on, cache writes are refused, until it is below `CACHE_RESUME_FILL`. */
const CACHE_FILL = 0.9;
const CACHE_RESUME_FILL = 0.87;
/** Up to here, commands that make room may also add some data, such as the result of a job. */
const RESERVE_FILL = 1.05;
/** Growth below this size may be code that V8 has compiled, and not data. */
const NOISE_BYTES = MIB;
/** An upper bound for the growth rate of any machine. It determines the time until the next measurement. */
const BYTES_PER_MS = 2 * MIB;

/** How full the memory of a node's process is. Sizes in bytes. */
export interface MemoryStatus {
  /** The size at which the process would be ended: that of its container or host, or `maxMemoryBytes`. */
  readonly limitBytes: number;
  /** What the process holds, including garbage. */
  readonly heldBytes: number;
  /**
   * The share of the limit that the node needs for what it cannot move to disk, with its reserves. From 1 on, it refuses to
   * let the data grow.
   */
  readonly fill: number;
  readonly full: boolean;
}

type MemoryGuardDeps = MemoryGaugeDeps &
  Pick<CommonDeps, 'core' | 'reports' | 'connected' | 'failed' | 'loop' | 'wake'>;

/**
 * Keeps the data that cannot be paged within the memory. All nodes hold the same data, so all would be killed together, and
 * again at every start. Instead, commands that add data are refused, like those for a full disk.
 */
export class MemoryGuard {
  readonly wakesOn: Causes = Cause.state;
  /** Whether this node has no memory for cache writes. */
  refusesCaches = false;
  readonly #deps: MemoryGuardDeps;
  readonly #memory: ProcessMemory | undefined;
  readonly #gauge: MemoryGauge | undefined;
  #status: MemoryStatus | undefined;
  #dueMs = 0;
  /** What a simulation had imposed at the last look. */
  #imposedFill: number | undefined;
  #kernelDueMs = Infinity;
  /** Exists while the memory is full and commands arrive of which the machine does not say whether they add data. */
  #detector: GrowthDetector | null = null;

  /** Without `memory`, only the reports of other nodes count. */
  constructor(deps: MemoryGuardDeps, memory: ProcessMemory | undefined) {
    this.#deps = deps;
    this.#memory = memory;
    this.#gauge = memory && new MemoryGauge(deps, memory);
  }

  get status(): MemoryStatus | undefined {
    return this.#status;
  }

  get limitBytes(): number {
    return this.#deps.options.maxMemoryBytes ?? this.#memory?.limitBytes() ?? Infinity;
  }

  get full(): boolean {
    return this.#status?.full === true;
  }

  /** Whether this node's memory is nearly full, or a voter's is full. */
  get isShort(): boolean {
    return (this.#status?.fill ?? 0) >= LOW_FILL || this.#fullVoter() !== undefined;
  }

  /** Whether this node or a connected voter has no memory for caches. */
  get lacksCacheRoom(): boolean {
    const { connected, core, reports } = this.#deps;
    if (this.refusesCaches) return true;
    return (
      reports.someRefuseCaches &&
      core.config.voters.some((id) => connected.has(id) && reports.of(id)?.room.memoryRefusesCaches === true)
    );
  }

  /** Whether this node can still take a little more data, although it may be full. */
  get hasReserve(): boolean {
    return (this.#status?.fill ?? 0) < RESERVE_FILL;
  }

  /**
   * Why data must not grow now; null if it may. One full voter is enough: it would be the first to be killed. No write
   * needs a learner, so a small one must not stop the cluster.
   */
  get refusal(): string | null {
    const { runtime } = this.#deps.options;
    // A client that has just made room need not wait for the next look.
    if (this.full && this.#gauge!.isChanged(runtime.now())) {
      this.#look(runtime.now());
      this.#deps.loop.notice();
    }
    if (this.full) return 'the memory of this node is full';
    const peer = this.#fullVoter();
    if (peer !== undefined) return `the memory of node ${peer} is full`;
    this.#detector = null;
    return null;
  }

  /** While there is a `refusal`: whether to run a command of which the machine does not say whether it adds data. */
  admitsUnknown(bytes: Uint8Array, start: number, end: number): boolean {
    // Growth cannot be measured in a simulation.
    if (this.#gauge === undefined || this.#memory!.imposedFill !== undefined) return false;
    const { options, state } = this.#deps;
    const nowMs = options.runtime.now();
    this.#detector ??= new GrowthDetector(this.#gauge, NOISE_BYTES, nowMs);
    this.#detector.observe(state.appliedIndex, this.hasReserve, nowMs);
    return this.#detector.admits(bytes, start, end);
  }

  /** Called after entries have been applied. */
  turn(nowMs: number): void {
    if (nowMs >= this.nextVisitMs() || nowMs >= this.#kernelDueMs) this.#look(nowMs);
  }

  nextVisitMs(): number {
    return this.#memory?.imposedFill === this.#imposedFill ? this.#dueMs : 0;
  }

  nextTurnMs(): number {
    return this.#kernelDueMs;
  }

  findings(): Finding[] {
    const { refusal } = this;
    const advice = 'remove data, or give all nodes more memory';
    if (refusal !== null) {
      const message = this.#isLearner
        ? `${refusal}. This learner stops if its own data no longer fits: give it more memory`
        : `${refusal}, so commands that add data are refused: ${advice}`;
      return [problem('node', 'MEMORY_FULL', message)];
    }
    if (this.#status === undefined || this.#status.fill < LOW_FILL) return [];
    const { fill, limitBytes } = this.#status;
    const message =
      `including headroom for snapshots, this node needs ${Math.floor(100 * fill)} % of its memory ` +
      `limit of ${Math.round(limitBytes / MIB)} MiB, and refuses more data at 100 %: ${advice}`;
    return [warning('node', 'MEMORY_LOW', message, { data: { fill, limitBytes } })];
  }

  get #isLearner(): boolean {
    const { core, options } = this.#deps;
    return this.full && core.role !== 'leader' && !isVoter(core.config, options.id);
  }

  #fullVoter(): number | undefined {
    const { connected, core, reports } = this.#deps;
    return reports.fullOfData.find((id) => connected.has(id) && isVoter(core.config, id));
  }

  #look(nowMs: number): void {
    const gauge = this.#gauge;
    if (gauge === undefined) {
      this.#dueMs = Infinity;
      return;
    }
    const { logger } = this.#deps.options;
    const fullFrom = this.full ? ROOMY_FILL : 1;
    const { held, fill, bareFill } = gauge.read(fullFrom, this.full, nowMs);
    const { limitBytes } = gauge;
    if (this.#deps.state.pager.memory.hasClosing) this.#deps.wake();
    const full = fill >= fullFrom;
    this.refusesCaches = fill >= (this.refusesCaches ? CACHE_RESUME_FILL : CACHE_FILL);
    if (full && !this.full)
      logger.error({ limitBytes }, 'the memory is full: commands that add data are refused');
    if (!full && this.full) logger.info({ limitBytes }, 'there is enough memory again');
    const heldBytes = held.heap + held.buffers;
    this.#status = { limitBytes, heldBytes, fill, full };
    // The cluster does not wait for a learner. Stopping says why, and spares the program around it the kernel's kill.
    if (bareFill >= 1 && this.#isLearner && gauge.collect(nowMs).bareFill >= 1)
      this.#deps.failed(tooSmall(limitBytes));
    const { heapLimitBytes, imposedFill } = this.#memory!;
    const roomBytes = Math.min((1 - fill) * Math.min(limitBytes, heapLimitBytes), limitBytes - heldBytes);
    const pauseMs = Math.min(Math.max(roomBytes / BYTES_PER_MS, 2), 1000);
    this.#kernelDueMs = gauge.kernelDueMs;
    this.#dueMs = nowMs + pauseMs;
    this.#imposedFill = imposedFill;
  }
}

function tooSmall(limitBytes: number): CordwoodError {
  const message =
    `The cluster's data does not fit into this learner's memory of ${Math.round(limitBytes / MIB)} MiB. Give it as much ` +
    'memory as the voters have, or remove it.';
  return new CordwoodError('MEMORY_FULL', message);
}
