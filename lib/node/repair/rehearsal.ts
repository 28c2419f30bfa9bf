import { readU32, readU64 } from '../../../protocol/byte-writer.ts';
import { Kind, RECORD_HEADER_BYTES, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import type { LoggedCommand } from '../../../protocol/peer/peer-repair.ts';
import { recordBodyBytes, recordKind, recordTimeMs } from '../../../protocol/record.ts';
import { EntryKind, type Index } from '../../core/types.ts';
import { DRAFT, type PartDraft } from '../../machine/abilities.ts';
import { type Askable, descend, endsOf } from '../../machine/router.ts';
import { DISCARD_KIND } from '../../machine/sessions/discard-frame.ts';
import { refusedIn } from '../../machine/sessions/refusals.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { ChangeMeta } from '../../machine/state-machine.ts';
import { isOfTick } from '../../machine/timer-pauses.ts';
import { commandStart } from '../loop/command-start.ts';

export interface LogRecord {
  readonly index: Index;
  readonly bytes: Uint8Array;
  readonly offset: number;
}

/** `isDoomed` is undefined if nobody can tell. */
type Verdict = LoggedCommand & { readonly isDoomed: boolean | undefined };

/**
 * Runs the log ahead on drafts of a user's parts, to find the commands that need lost data. Each sees the changes of those before
 * it, except the doomed ones, which the caller must refuse. A draft is given up as soon as it may differ from what its part will be.
 */
export class Rehearsal {
  readonly #state: ReplicatedState;
  readonly #drafts = new Map<Askable, PartDraft>();
  readonly #inNamespaces = new Set<Askable>();
  readonly #verdicts: Iterator<Verdict, void>;
  /** The sequence numbers and idempotency keys so far: a retry does not run again. */
  readonly #seen = new Set<string>();
  #timeMs: number;
  #revision: number;
  /** The ticks of other parts take revisions, too. */
  #knowsRevision = true;

  /** `records` begin with the next entry, whose commands at `culprits` are about to be refused. */
  constructor(state: ReplicatedState, records: Iterable<LogRecord>, culprits: readonly number[]) {
    this.#state = state;
    this.#timeMs = state.timeMs;
    this.#revision = state.revision;
    for (const { machine, namespace } of endsOf(state.machine, DRAFT, true)) {
      const draft = machine[DRAFT]?.();
      if (draft) this.#drafts.set(machine, draft);
      if (draft && namespace !== undefined) this.#inNamespaces.add(machine);
    }
    this.#verdicts = this.#run(records, culprits);
  }

  get isOver(): boolean {
    return this.#drafts.size === 0 || this.#state.pager.failure !== null;
  }

  /** Returns whether a command needs lost data; undefined if that is unknown. Ask in the order of the log. */
  isDoomed({ index, offset }: LoggedCommand): boolean | undefined {
    while (!this.isOver) {
      const next = this.#verdicts.next();
      if (next.done === true) this.#drafts.clear();
      else if (next.value.index === index && next.value.offset === offset) return next.value.isDoomed;
    }
    return undefined;
  }

  *#run(records: Iterable<LogRecord>, culprits: readonly number[]): Generator<Verdict, void> {
    let expected = this.#state.appliedIndex + 1;
    for (const { index, bytes, offset: record } of records) {
      // Other entries may begin a version, or a term.
      if (index !== expected++ || recordKind(bytes, record) !== EntryKind.batch) return;
      const refused = refusedIn(index, this.#state)?.map(({ offset }) => offset) ?? [];
      if ([...refused, ...culprits].some(isOfTick)) return;
      this.#timeMs = Math.max(this.#timeMs, recordTimeMs(bytes, record));
      this.#tick(index);
      const body = record + RECORD_HEADER_BYTES;
      const lastCulprit = Math.max(-1, ...culprits);
      for (let at = body, next: number; at < body + recordBodyBytes(bytes, record); at = next) {
        next = at + 4 + readU32(bytes, at);
        if (bytes[at + 4] === DISCARD_KIND) return;
        const [frame, offset] = [bytes.subarray(at, next), at - body];
        const isDoomed = this.#runFrame(frame, index, refused.includes(offset));
        // These outcomes are known, so they test the rehearsal.
        if (offset <= lastCulprit && isDoomed === !culprits.includes(offset)) return;
        yield { index, offset, isDoomed };
      }
      culprits = [];
    }
  }

  #tick(index: Index): void {
    const { dueMs, machine, pager, timerPauses } = this.#state;
    const isDue = (timeMs: number | null): boolean => timeMs !== null && timeMs <= this.#timeMs;
    const mayBePaused = timerPauses.list.length > 0;
    if (mayBePaused || (!this.#drafts.has(machine) && isDue(dueMs))) this.#knowsRevision = false;
    if (timerPauses.allUntilMs > this.#timeMs) return;
    const revision = this.#revision + 1;
    for (const [part, draft] of this.#drafts) {
      if (part !== machine && (timerPauses.parts?.get(part) ?? 0) > this.#timeMs) continue;
      try {
        pager.bad.strictly(() => {
          if (!isDue(draft.dueMs())) return;
          this.#revision = revision;
          // A namespace may have to wait for its turn.
          if (mayBePaused || this.#inNamespaces.has(part)) this.#drafts.delete(part);
          else draft.tick(this.#metaFor(part, index));
        });
      } catch {
        // The real tick will fail, too, and be dealt with then.
        this.#drafts.delete(part);
      }
      if (!this.#drafts.has(part)) this.#knowsRevision = false;
    }
  }

  #runFrame(frame: Uint8Array, index: Index, isRefused: boolean): boolean | undefined {
    const state = this.#state;
    const start = commandStart(frame, 0, frame.length);
    if (start < 0) return undefined;
    const to = { ...descend(state.machine, DRAFT, frame, start, frame.length, true) };
    // This may be the drop of a namespace.
    if (to.namespace === undefined && !this.#drafts.has(to.machine)) {
      for (const part of this.#inNamespaces) this.#drafts.delete(part);
      this.#inNamespaces.clear();
    }
    const isKeyed = frame[4] === Kind.keyedCommand;
    const key = isKeyed ? Buffer.from(frame.subarray(WRITE_HEADER_BYTES + 2, start)).toString() : null;
    // The key may have expired by then.
    if (key !== null && state.knowsKey(key)) this.#drafts.delete(to.machine);
    const draft = this.#drafts.get(to.machine);
    if (draft === undefined) {
      this.#knowsRevision = false;
      return undefined;
    }
    if (!this.#isNew(frame) || (key !== null && this.#seen.has(`key ${key}`))) return false;
    if (this.#revision > 0) this.#revision++;
    if (isRefused) return undefined;
    const page = draft.apply(frame, to.start, frame.length, this.#metaFor(to.machine, index));
    if (page === 'unknown' || (page !== null && page.missing?.isLost !== true))
      this.#drafts.delete(to.machine);
    if (page === null && key !== null) this.#seen.add(`key ${key}`);
    if (this.#drafts.has(to.machine)) return page !== null;
    this.#knowsRevision = false;
    return undefined;
  }

  #isNew(frame: Uint8Array): boolean {
    const session = readU64(frame, 16);
    if (session === 0) return true;
    const name = `${session} ${readU64(frame, 24)}`;
    if (this.#seen.has(name)) return false;
    this.#seen.add(name);
    return this.#state.nonceOf(session) !== null && !this.#state.isRepeat(frame, 0);
  }

  #metaFor(part: Askable, index: Index): ChangeMeta {
    const useRevision = (): number => {
      if (!this.#knowsRevision) this.#drafts.delete(part);
      return this.#revision;
    };
    return {
      index,
      timeMs: this.#timeMs,
      get revision() {
        return useRevision();
      },
    };
  }
}
