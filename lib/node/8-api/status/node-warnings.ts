import { messageOf } from '../../../../protocol/errors.ts';
import type { NodeId } from '../../../core/types.ts';
import type { Finding } from '../../../util/finding.ts';
import { type Logger, loggerOf, loggerTo } from '../../../util/logger.ts';
import { RepeatLimiter } from '../../../util/repeat-limiter.ts';
import type { Runtime } from '../../../util/runtime.ts';
import { warnProcess } from '../../../util/warn-once.ts';
import { adviceFor } from './finding-advice.ts';
import { type Episode, FindingTracker } from './finding-tracker.ts';

const LOOK_MS = 5_000;
/** Findings about stacks, queues and workflows require reading data, so they are refreshed less often, and take at most 0.5 % of the time. */
const WORK_LOOK_MS = 15_000;
const WORK_REST_FACTOR = 200;
const MAX_WORK_LOOK_MS = 300_000;
const START_MS = 10_000;
const LINE_PAUSE_MS = 60_000;
/** Bounds the memory and the output of a node whose error messages keep changing. */
const MAX_ERROR_LINES = 20;

interface WatchedNode {
  readonly id: NodeId;
  readonly closed: Promise<void>;
  /** Empty once the node has stopped. With `onlyCheap`, the findings that require reading data are left out. */
  findings(onlyCheap: boolean): readonly Finding[];
}

/**
 * The one path by which a node's findings reach its operator: the program's logger if there is one, and otherwise a process
 * warning. Without a logger, two more things become warnings: a log line that is an error or has `needsOperator`, and a slow start.
 */
export class NodeWarnings {
  /** The logger for a node whose program has given it none. */
  readonly logger: Logger = loggerTo((level, fields, message) => this.#onLine(level, fields, message));
  readonly tracker: FindingTracker = new FindingTracker();
  readonly #runtime: Pick<Runtime, 'now' | 'timer'>;
  readonly #programLogger: Logger | undefined;
  readonly #lines = new RepeatLimiter(LINE_PAUSE_MS, MAX_ERROR_LINES);
  /** Separate, so that a flood of other errors cannot hide a line with a code. */
  readonly #codedLines = new RepeatLimiter(LINE_PAUSE_MS, MAX_ERROR_LINES);
  /** When a log line last became a warning, by its code. The finding that begins with that line is not announced a second time. */
  readonly #lineWarnedMs = new Map<string, number>();
  /** Infinity once the slow start has been announced. */
  #startDueMs: number;
  #workDueMs: number;
  #workFindings: readonly Finding[] = [];
  #node: WatchedNode | null = null;
  #lastLine: string | null = null;
  #cancel = (): void => undefined;

  /** Called when the start begins. */
  constructor(runtime: Pick<Runtime, 'now' | 'timer'>, programLogger?: Logger) {
    this.#runtime = runtime;
    this.#programLogger = programLogger;
    this.#startDueMs = runtime.now() + START_MS;
    this.#workDueMs = runtime.now() + WORK_LOOK_MS;
    this.#lookLater();
  }

  /** Called when the start has succeeded. */
  watch(node: WatchedNode): void {
    this.#node = node;
    void node.closed.then(() => this.close());
    this.look();
  }

  /** Runs at intervals. Call it before the node closes, too, because a short program may not last for one. */
  look(): void {
    const nowMs = this.#runtime.now();
    if (this.#node !== null)
      for (const episode of this.tracker.update(this.#findingsOf(this.#node, nowMs), nowMs))
        this.#announce(episode, this.#node.id);
    else if (this.#lastLine !== null && nowMs >= this.#startDueMs) {
      this.#startDueMs = Infinity;
      warnProcess('CORDWOOD_START_WAITS', `the node has not started yet: ${this.#lastLine}`);
    }
  }

  close(): void {
    this.#cancel();
  }

  #lookLater(): void {
    const look = (): void => {
      this.#lookLater();
      this.look();
    };
    this.#cancel = this.#runtime.timer(LOOK_MS, look, true);
  }

  #findingsOf(node: WatchedNode, nowMs: number): readonly Finding[] {
    if (nowMs >= this.#workDueMs) {
      try {
        this.#workFindings = node.findings(false).filter(({ topic }) => topic === 'work');
      } catch {
        // Data that cannot be read has a finding of its own, and must not crash the program from a timer.
      }
      const restMs = (this.#runtime.now() - nowMs) * WORK_REST_FACTOR;
      this.#workDueMs = nowMs + Math.min(Math.max(WORK_LOOK_MS, restMs), MAX_WORK_LOOK_MS);
    }
    return [...node.findings(true), ...this.#workFindings];
  }

  #announce({ finding, sinceMs }: Episode, id: NodeId): void {
    const { code, severity } = finding;
    const text = this.#withAdvice(finding);
    if (this.#programLogger !== undefined) loggerOf(this.#programLogger, id).warn({ code, severity }, text);
    else if ((this.#lineWarnedMs.get(code) ?? -Infinity) < sinceMs - 2 * LOOK_MS)
      warnProcess(`CORDWOOD_${code}`, text);
    this.#lineWarnedMs.delete(code);
  }

  #onLine(level: keyof Logger, fields: object, message: string): void {
    if (level === 'debug') return;
    const { code, err, file, needsOperator, reason } = fields as Record<string, unknown>;
    const details = [file, reason, err === undefined ? undefined : messageOf(err)].filter(
      (detail): detail is string => typeof detail === 'string' && !message.includes(detail),
    );
    const line = (this.#lastLine = [message, ...details].join(': '));
    if (level !== 'error' && needsOperator !== true) return;
    const nowMs = this.#runtime.now();
    if (typeof code === 'string') {
      if (this.tracker.isAnnounced(code) || !this.#codedLines.admits(code, nowMs)) return;
      this.#lineWarnedMs.set(code, nowMs);
      warnProcess(`CORDWOOD_${code}`, this.#withAdvice({ code, message: line }));
      return;
    }
    if (!this.#lines.admits(message.replace(/\d+/g, '').slice(0, 100), nowMs)) return;
    const step = file === undefined ? 'node.explain() says what is still wrong.' : 'Check the disk.';
    warnProcess('CORDWOOD_NODE_ERROR', this.#withSteps(line, [step]));
  }

  #withAdvice({ code, message, peer }: { code: string } & Pick<Finding, 'message' | 'peer'>): string {
    const node = this.#node?.id ?? 0;
    const { steps, command } = adviceFor({ code, message, node, about: peer ?? node, addresses: [] });
    // A replica that is still starting has no id.
    const own = steps.map((step) => step.replace(/\bnode 0\b/g, 'this node'));
    if (command !== undefined && !message.includes(command)) own.push(`The command is: ${command}`);
    return this.#withSteps(message, own);
  }

  #withSteps(message: string, steps: readonly string[]): string {
    const who = this.#node === null ? '' : `node ${this.#node.id}: `;
    return [`${who}${message.replace(/\.$/, '')}.`, ...steps].join(' ');
  }
}
