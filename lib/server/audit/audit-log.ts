import { oneLine } from '../../util/text.ts';
import { type FileHandle, open, rename, stat } from 'node:fs/promises';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';

export interface AuditOptions {
  readonly path: string;
  readonly node: number;
  /** Whether commands are counted by stack. */
  readonly writes: boolean;
  /** Whether admin requests and backups are refused while they cannot be recorded. */
  readonly strict: boolean;
  readonly onFault?: (fault: string | null) => void;
  /** Maximum size of the lines that wait for the disk. Default 8 MiB. */
  readonly maxWaitingBytes?: number;
  /** Default 64 MiB. */
  readonly maxFileBytes?: number;
  readonly retryMs?: number;
}

/** Tells a client that `--audit-strict` refuses its request. */
export const NOT_RECORDED =
  'this request must be recorded, and the audit log cannot be written: make room on its disk';

/** Number of files that are kept besides the current one. */
const KEPT = 10;
const RETRY_MS = 1_000;
/** A write that takes longer counts as a fault, because the disk hangs. */
const STALLED_MS = 5_000;
const MAX_TARGET_CHARS = 2_048;

/**
 * Records who did what, as lines of JSON. It never delays a request: lines wait in memory while the disk is slow or
 * full, and when there are too many, further ones are dropped and counted. Files are written on other threads.
 */
export class AuditLog {
  readonly writes: boolean;
  readonly #options: AuditOptions;
  readonly #file: AuditFile;
  readonly #counted = new CountedEvents((event) => this.record(event));
  #waiting: string[] = [];
  #waitingBytes = 0;
  #lastId = 0;
  #lost = 0;
  #lostSinceLine = 0;
  #fault: string | null = null;
  #writingSinceMs: number | null = null;
  #retry: NodeJS.Timeout | null = null;
  #writing: Promise<void> = Promise.resolve();

  constructor(options: AuditOptions) {
    this.#options = options;
    this.writes = options.writes;
    this.#file = new AuditFile(options.path, options.maxFileBytes ?? 64 << 20);
    this.record({ actor: null, action: 'start', outcome: 'ok' });
  }

  /** Number of lines that were dropped since the start. */
  get lost(): number {
    return this.#lost;
  }

  /** Why lines do not reach the file; null if they do. */
  get fault(): string | null {
    const isStalled = this.#writingSinceMs !== null && performance.now() - this.#writingSinceMs > STALLED_MS;
    return this.#fault ?? (isStalled ? `${this.#options.path}: the disk does not answer` : null);
  }

  /** Whether requests must be refused because they could not be recorded. */
  get isClosed(): boolean {
    return this.#options.strict && (this.fault !== null || this.#isFull);
  }

  record(event: AuditEvent): void {
    const { node } = this.#options;
    const { actor, action, target, ...rest } = event;
    this.#lastId++;
    if (this.#isFull) {
      this.#lost++;
      this.#lostSinceLine++;
      return;
    }
    const who = actor ?? { name: 'node', address: '', via: 'none', tls: false };
    const time = new Date().toISOString();
    this.#add({ time, node, id: this.#lastId, ...who, action, target: shortened(target), ...rest });
    if (this.#writingSinceMs === null && this.#retry === null) this.#write();
  }

  /**
   * Counts events that can happen thousands of times a second: they get one line for each second in which they
   * happened.
   */
  count(event: AuditEvent, times: number): void {
    this.#counted.add(event, times);
  }

  /** Writes the waiting lines, if the disk allows it. */
  async close(): Promise<void> {
    this.#counted.flush();
    this.#endRetry();
    if (this.#writingSinceMs === null) this.#write();
    await this.#writing;
    this.#endRetry();
    await this.#file.close().catch(() => undefined);
  }

  #endRetry(): void {
    if (this.#retry !== null) clearTimeout(this.#retry);
    this.#retry = null;
  }

  get #isFull(): boolean {
    return this.#waitingBytes >= (this.#options.maxWaitingBytes ?? 8 << 20);
  }

  #add(line: object): void {
    const text = `${oneLine(JSON.stringify(line))}\n`;
    this.#waiting.push(text);
    this.#waitingBytes += Buffer.byteLength(text);
  }

  #write(): void {
    if (this.#waiting.length === 0) return;
    this.#writingSinceMs = performance.now();
    // All other events of this turn go into the same write.
    this.#writing = new Promise(setImmediate).then(async () => {
      const lines = this.#waiting.splice(0);
      const bytes = Buffer.from(lines.join(''));
      try {
        await this.#file.append(bytes);
        this.#waitingBytes -= bytes.length;
        this.#setFault(null);
      } catch (error) {
        this.#waiting = [...lines, ...this.#waiting];
        this.#setFault(`${this.#options.path}: ${error instanceof Error ? error.message : String(error)}`);
      }
      this.#writingSinceMs = null;
      this.#writeMore();
    });
  }

  #writeMore(): void {
    if (this.#fault !== null) {
      this.#retry = setTimeout(() => {
        this.#retry = null;
        this.#write();
      }, this.#options.retryMs ?? RETRY_MS).unref();
      return;
    }
    if (this.#lostSinceLine > 0) {
      const lines = this.#lostSinceLine;
      this.#lostSinceLine = 0;
      this.record({ actor: null, action: 'audit.lost', target: { lines }, outcome: 'failed' });
    } else this.#write();
  }

  #setFault(fault: string | null): void {
    if (fault === this.#fault) return;
    this.#fault = fault;
    this.#options.onFault?.(fault);
  }
}

/** Clients choose parts of a target, such as the address of a node, so its length must be limited. */
function shortened(target: unknown): unknown {
  const text = JSON.stringify(target) as string | undefined;
  return text === undefined || text.length <= MAX_TARGET_CHARS
    ? target
    : `${text.slice(0, MAX_TARGET_CHARS)}…`;
}

const EVERY_MS = 1_000;
/** Maximum number of kinds. All further kinds within a second are counted together. */
const MAX_KINDS = 10_000;

/** Adds up equal events, and reports each kind once a second. */
class CountedEvents {
  readonly #report: (event: AuditEvent) => void;
  readonly #counts = new Map<string, { event: AuditEvent; count: number }>();
  #timer: NodeJS.Timeout | null = null;

  constructor(report: (event: AuditEvent) => void) {
    this.#report = report;
  }

  add(event: AuditEvent, count: number): void {
    const { actor, action, target, outcome, code } = event;
    const key = JSON.stringify([actor?.name, actor?.address, action, target, outcome, code]);
    const known = this.#counts.get(key);
    if (known !== undefined) known.count += count;
    else if (this.#counts.size < MAX_KINDS) this.#counts.set(key, { event, count });
    else this.#addOther(event, count);
    this.#timer ??= setTimeout(() => this.flush(), EVERY_MS).unref();
  }

  #addOther({ action, outcome, code }: AuditEvent, count: number): void {
    const key = JSON.stringify([action, outcome, code]);
    const known = this.#counts.get(key);
    const event: AuditEvent = { actor: null, action, target: 'others', outcome, code };
    this.#counts.set(key, { event, count: count + (known?.count ?? 0) });
  }

  flush(): void {
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#timer = null;
    const counts = [...this.#counts.values()];
    this.#counts.clear();
    for (const { event, count } of counts) this.#report({ ...event, count });
  }
}

/**
 * A file of lines. When it reaches a certain size, it is renamed to `FILE.1`, `FILE.2` … Others may also rename or
 * remove it at any time: the next lines then begin a new one.
 */
class AuditFile {
  readonly #path: string;
  readonly #maxBytes: number;
  #file: FileHandle | null = null;
  #bytes = 0;

  constructor(path: string, maxBytes: number) {
    this.#path = path;
    this.#maxBytes = maxBytes;
  }

  /**
   * Appends whole lines. If it fails, none of them is in the file, unless the disk does not even allow the file to be
   * truncated.
   */
  async append(lines: Buffer): Promise<void> {
    const file = await this.#current();
    const before = (await file.stat()).size;
    try {
      for (let at = 0; at < lines.length;) at += (await file.write(lines, at)).bytesWritten;
    } catch (error) {
      // A part of the lines may have been written.
      await file.truncate(before).catch(() => undefined);
      throw error;
    }
    this.#bytes = before + lines.length;
  }

  async close(): Promise<void> {
    const file = this.#file;
    this.#file = null;
    await file?.close();
  }

  async #current(): Promise<FileHandle> {
    if (this.#file !== null && !(await this.#isInPlace(this.#file))) await this.close();
    if (this.#file !== null && this.#bytes >= this.#maxBytes) {
      await this.close();
      await this.#setAside();
    }
    if (this.#file === null) {
      this.#file = await open(this.#path, 'a', 0o600);
      this.#bytes = (await this.#file.stat()).size;
    }
    return this.#file;
  }

  async #isInPlace(file: FileHandle): Promise<boolean> {
    const [own, there] = await Promise.all([file.stat(), stat(this.#path).catch(() => null)]);
    return there !== null && there.ino === own.ino && there.dev === own.dev;
  }

  async #setAside(): Promise<void> {
    for (let number = KEPT - 1; number >= 0; number--) {
      const from = number === 0 ? this.#path : `${this.#path}.${number}`;
      await rename(from, `${this.#path}.${number + 1}`).catch((error: unknown) => {
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      });
    }
  }
}

/** Who did something, and from where. */
export interface AuditActor {
  readonly name: string;
  readonly address: string;
  /** How the client has proved its name. */
  readonly via: 'token' | 'certificate' | 'none';
  readonly tls: boolean;
}

export interface AuditEvent {
  /** Null if the node itself did it. */
  readonly actor: AuditActor | null;
  /** The action: `admin.remove`, `backup`, `login`, … */
  readonly action: string;
  /** The object of the action. It is never a value of a stack or a token. */
  readonly target?: unknown;
  readonly outcome: 'ok' | 'refused' | 'failed' | 'unknown';
  readonly code?: string | undefined;
  /** Index of the configuration after a change of members, for comparison with the leader's log. */
  readonly configIndex?: number | undefined;
  /** The steps of a change of members. */
  readonly plan?: readonly string[] | undefined;
  /** How often it happened within a second. */
  readonly count?: number;
}
