import { messageOf } from '../../../protocol/errors.ts';
import type { NodeId } from '../../core/types.ts';
import type { Finding } from '../../util/finding.ts';
import { type Logger, loggerTo } from '../../util/logger.ts';
import type { Runtime } from '../../util/runtime.ts';
import { warnProcess } from '../../util/warn-once.ts';
import { adviceFor } from './finding-advice.ts';

const LOOK_MS = 5_000;
/** An election or a slow sync is over sooner. */
const PROBLEM_MS = 5_000;
/** The restart of another node is over sooner. */
const WARNING_MS = 60_000;
const START_MS = 10_000;
/** Bounds the memory and the noise of a node that fails in ever new words. */
const MAX_ERROR_LINES = 20;
/** These findings end by themselves, or accompany another one. */
const NEED_NOBODY: ReadonlySet<Finding['code']> = new Set([
  'CATCHING_UP',
  'CLOCK_WAS_SET',
  'INSTALLING',
  'MERGED_OLDER',
  'PAGES_UNVERIFIED',
  'PROCESS_STALLS',
  'SATURATED',
]);

interface WatchedNode {
  readonly id: NodeId;
  readonly closed: Promise<void>;
  /** Empty once the node has stopped. */
  findings(): readonly Finding[];
}

/**
 * Tells a program that has given its node no logger what endangers data or needs a person. Three things become a process
 * warning, each once: a line of the log that is an error or has `needsOperator`, a finding that lasts, and a start that waits.
 */
export class NodeWarnings {
  readonly logger: Logger = loggerTo((level, fields, message) => this.#onLine(level, fields, message));
  readonly #runtime: Pick<Runtime, 'now' | 'timer'>;
  readonly #startedMs: number;
  readonly #toldCodes = new Set<string>();
  readonly #toldLines = new Set<string>();
  /** When each of the present findings was first seen, by its code. */
  #sinceMs = new Map<string, number>();
  #node: WatchedNode | null = null;
  #lastLine: string | null = null;
  #cancel = (): void => undefined;

  /** Called when the start begins. */
  constructor(runtime: Pick<Runtime, 'now' | 'timer'>) {
    this.#runtime = runtime;
    this.#startedMs = runtime.now();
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
    if (this.#node === null) {
      if (this.#lastLine !== null && nowMs - this.#startedMs >= START_MS)
        this.#tell('CORDWOOD_START_WAITS', `the node has not started yet: ${this.#lastLine}`);
      return;
    }
    const findings = this.#node
      .findings()
      .filter(({ code, severity }) => severity !== 'info' && !NEED_NOBODY.has(code));
    this.#sinceMs = new Map(findings.map(({ code }) => [code, this.#sinceMs.get(code) ?? nowMs]));
    for (const finding of findings)
      if (nowMs - this.#sinceMs.get(finding.code)! >= graceMsOf(finding)) this.#tellFinding(finding);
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

  #onLine(level: keyof Logger, fields: object, message: string): void {
    if (level === 'debug') return;
    const { code, err, file, needsOperator, reason } = fields as Record<string, unknown>;
    const details = [file, reason, err === undefined ? undefined : messageOf(err)].filter(
      (detail): detail is string => typeof detail === 'string' && !message.includes(detail),
    );
    const line = (this.#lastLine = [message, ...details].join(': '));
    if (level !== 'error' && needsOperator !== true) return;
    if (typeof code === 'string') {
      this.#tellFinding({ code, message: line });
      return;
    }
    const kind = message.replace(/\d+/g, '').slice(0, 100);
    if (this.#toldLines.has(kind) || this.#toldLines.size >= MAX_ERROR_LINES) return;
    this.#toldLines.add(kind);
    const step = file === undefined ? 'node.explain() says what is still wrong.' : 'Check the disk.';
    warnProcess('CORDWOOD_NODE_ERROR', this.#withSteps(line, [step]));
  }

  #tellFinding({ code, message, peer }: { code: string } & Pick<Finding, 'message' | 'peer'>): void {
    const node = this.#node?.id ?? 0;
    const { steps } = adviceFor({ code, message, node, about: peer ?? node, addresses: [] });
    // A replica that is still starting has no id.
    const own = steps.map((step) => step.replace(/\bnode 0\b/g, 'this node'));
    this.#tell(`CORDWOOD_${code}`, this.#withSteps(message, own));
  }

  #withSteps(message: string, steps: readonly string[]): string {
    const who = this.#node === null ? '' : `node ${this.#node.id}: `;
    return [`${who}${message.replace(/\.$/, '')}.`, ...steps].join(' ');
  }

  #tell(code: string, message: string): void {
    if (this.#toldCodes.has(code)) return;
    this.#toldCodes.add(code);
    warnProcess(code, message);
  }
}

/** Returns how long a finding must last. What is wrong with stored data does not pass, so it is told at once. */
function graceMsOf({ code, severity, topic }: Finding): number {
  if ((topic === 'disk' || topic === 'backup') && code !== 'DISK_STALLED') return 0;
  return severity === 'problem' ? PROBLEM_MS : WARNING_MS;
}
