import { type FileHandle, open, stat } from 'node:fs/promises';
import { inheritOwnerInBackground } from '../../log/disk/ownership.ts';
import { renameWhenUnshared } from '../../log/disk/sharing.ts';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../../protocol/errors.ts';
import { oneLine } from '../../util/text.ts';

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
  'this request must be audited, but the audit log cannot be written: free up space on its disk';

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
  /** Lines stay here until they are in the file. */
  readonly #waiting: string[] = [];
  readonly #closing = new AbortController();
  #waitingBytes = 0;
  #lastId = 0;
  #lost = 0;
  #fault: string | null = null;
  /** When the current write began; Infinity if there is none. */
  #writingSinceMs = Infinity;
  /** The task that writes the waiting lines; null if there are none. */
  #writer: Promise<void> | null = null;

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
    const isStalled = performance.now() - this.#writingSinceMs > STALLED_MS;
    return this.#fault ?? (isStalled ? `${this.#options.path}: the disk is not responding` : null);
  }

  /** Whether requests must be refused because they could not be recorded. */
  get isClosed(): boolean {
    return this.#options.strict && (this.fault !== null || this.#isFull);
  }

  record(event: AuditEvent): void {
    if (this.#isFull) {
      this.#lastId++;
      this.#lost++;
    } else this.#add(event);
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
    this.#closing.abort();
    await this.#writer;
    await this.#file.close();
  }

  get #isFull(): boolean {
    return this.#waitingBytes >= (this.#options.maxWaitingBytes ?? 8 << 20);
  }

  #add({ actor, action, target, ...rest }: AuditEvent): void {
    const who = actor ?? { name: 'node', address: '', via: 'none', tls: false };
    const head = { time: new Date().toISOString(), node: this.#options.node, id: ++this.#lastId };
    const text = `${oneLine(JSON.stringify({ ...head, ...who, action, target: loggable(target), ...rest }))}\n`;
    this.#waiting.push(text);
    this.#waitingBytes += Buffer.byteLength(text);
    this.#writer ??= this.#writeAll();
  }

  async #writeAll(): Promise<void> {
    const { signal } = this.#closing;
    let lostBefore = this.#lost;
    while (this.#waiting.length > 0) {
      // All other events of this turn go into the same write.
      await nextTurn();
      await this.#write();
      if (this.#fault !== null) {
        if (signal.aborted) break;
        await sleep(this.#options.retryMs ?? RETRY_MS, null, { ref: false, signal }).catch(() => null);
      } else if (this.#lost > lostBefore) {
        // Even if the log is still full: nothing else would say how many lines are missing.
        const target = { lines: this.#lost - lostBefore };
        this.#add({ actor: null, action: 'audit.lost', target, outcome: 'failed' });
        lostBefore = this.#lost;
      }
    }
    this.#writer = null;
  }

  async #write(): Promise<void> {
    const lines = this.#waiting.length;
    const bytes = Buffer.from(this.#waiting.join(''));
    this.#writingSinceMs = performance.now();
    try {
      await this.#file.append(bytes);
      this.#waiting.splice(0, lines);
      this.#waitingBytes -= bytes.length;
      this.#setFault(null);
    } catch (error) {
      this.#setFault(`${this.#options.path}: ${messageOf(error)}`);
    }
    this.#writingSinceMs = Infinity;
    // A change of members may be answered and recorded after `close`, and has opened the file again.
    if (this.#closing.signal.aborted) await this.#file.close();
  }

  #setFault(fault: string | null): void {
    if (fault === this.#fault) return;
    this.#fault = fault;
    this.#options.onFault?.(fault);
  }
}

/**
 * Returns a target in a form that fits into a line. Clients choose parts of it, such as the fields of an admin request,
 * so it may be long, or contain what JSON cannot hold. The request must be recorded anyway.
 */
function loggable(target: unknown): unknown {
  if (target === undefined) return undefined;
  try {
    const text = JSON.stringify(target, (_, value: unknown) =>
      typeof value === 'bigint' ? String(value) : value,
    );
    return text.length <= MAX_TARGET_CHARS ? JSON.parse(text) : `${text.slice(0, MAX_TARGET_CHARS)}…`;
  } catch {
    return '(nested too deeply, or too large)';
  }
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
    const key = JSON.stringify([
      actor?.name,
      actor?.address,
      actor?.namespace,
      action,
      target,
      outcome,
      code,
    ]);
    if (this.#counts.has(key) || this.#counts.size < MAX_KINDS) this.#addTo(key, event, count);
    else {
      const others: AuditEvent = { actor: null, action, target: 'others', outcome, code };
      this.#addTo(JSON.stringify([action, outcome, code]), others, count);
    }
    this.#timer ??= setTimeout(() => this.flush(), EVERY_MS).unref();
  }

  #addTo(key: string, event: AuditEvent, count: number): void {
    const known = this.#counts.get(key);
    if (known === undefined) this.#counts.set(key, { event, count });
    else known.count += count;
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

  constructor(path: string, maxBytes: number) {
    this.#path = path;
    this.#maxBytes = maxBytes;
  }

  /**
   * Appends whole lines. If it fails, none of them is in the file, unless the disk does not even allow the file to be
   * truncated.
   */
  async append(lines: Buffer): Promise<void> {
    const [file, before] = await this.#current();
    try {
      for (let at = 0; at < lines.length;) at += (await file.write(lines, at)).bytesWritten;
    } catch (error) {
      // A part of the lines may have been written.
      await file.truncate(before).catch(() => undefined);
      throw error;
    }
  }

  async close(): Promise<void> {
    const file = this.#file;
    this.#file = null;
    await file?.close().catch(() => undefined);
  }

  /** Returns the file for the next lines, and its size. */
  async #current(): Promise<[file: FileHandle, bytes: number]> {
    if (this.#file !== null) {
      const [own, there] = await Promise.all([this.#file.stat(), stat(this.#path).catch(() => null)]);
      const isInPlace = there?.ino === own.ino && there.dev === own.dev;
      if (isInPlace && own.size < this.#maxBytes) return [this.#file, own.size];
      await this.close();
      if (isInPlace) await this.#setAside();
    }
    // A file that exists keeps its owner: logrotate may have created it for the group of a program that reads it.
    const created = await open(this.#path, 'ax', 0o600).catch(() => null);
    const file = (this.#file = created ?? (await open(this.#path, 'a', 0o600)));
    if (created !== null) await inheritOwnerInBackground(this.#path);
    return [file, (await file.stat()).size];
  }

  async #setAside(): Promise<void> {
    for (let number = KEPT - 1; number >= 0; number--) {
      const from = number === 0 ? this.#path : `${this.#path}.${number}`;
      await renameWhenUnshared(from, `${this.#path}.${number + 1}`).catch((error: unknown) => {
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
  /** The namespace that the client has chosen or is confined to. */
  readonly namespace?: string | undefined;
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
