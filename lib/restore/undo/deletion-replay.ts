import { Status } from '../../../protocol/constants.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import type { Answer } from '../../client/client-core.ts';
import { Maps } from '../../data/maps/operations.ts';
import type { ApplyMeta } from '../../machine/state-machine.ts';
import { type Capture, type CopySource, itemsIn, runOn, type Stash } from '../../operations/data-copy.ts';
import type { LoggedDeletion } from '../replay/destructive-commands.ts';
import { commandOf, elementsOf, opIn, readChange } from '../replay/logged-commands.ts';
import type { PastState, ReplayWatcher } from '../replay/past-state.ts';

/** A client that has sent no further piece for this long has given up. */
const NEXT_PIECE_MS = 600_000;

export interface ReplayDeps {
  readonly past: PastState;
  /** An empty state, for what is captured. */
  readonly scratch: PastState;
  readonly onLeft: (what: string) => void;
}

/** Finds out what one deletion removed. It stops the replay right before a drop, and captures the pieces of anything else. */
export class DeletionReplay implements ReplayWatcher {
  readonly index: number;
  readonly capture: Capture | undefined;
  readonly stash: CopySource;
  isDone = false;
  /**
   * The revision of the first piece; null if the cluster did not apply that piece, for example because it was
   * a duplicate.
   */
  revision: number | null = null;
  readonly #deletion: LoggedDeletion;
  readonly #deps: ReplayDeps;
  #isNext: ReturnType<Capture['piece']> = null;
  #pieceMs = 0;

  constructor(deletion: LoggedDeletion, index: number, deps: ReplayDeps) {
    this.index = index;
    this.#deletion = deletion;
    this.#deps = deps;
    this.stash = deps.scratch.source(DEFAULT_NAMESPACE, Date.now());
    this.capture = deletion.capture?.(stashIn(this.stash));
  }

  /** Whether the log ends before the last piece of the deletion. */
  get isOpen(): boolean {
    return this.#isNext !== null && (this.capture!.isOpen ?? true);
  }

  onCommand(body: Uint8Array, { revision = 0, timeMs }: ApplyMeta, run: () => Answer): void {
    const deletion = this.#deletion;
    if (this.revision === null) {
      if (Buffer.compare(body, deletion.body) !== 0) return;
      this.revision = revision;
      this.isDone = this.capture === undefined;
      if (this.isDone) return;
      this.#piece(deletion.change, timeMs, run);
      return;
    }
    const { namespace, conditions, changes } = commandOf(body);
    if (namespace !== deletion.namespace) return;
    const { later } = this.capture!;
    // A later deletion of a key that the mistake had removed finds nothing, but still shows that the app
    // wants the key deleted.
    const counts = ({ status }: Answer): boolean =>
      status === Status.ok || (status === Status.notFound && conditions === null);
    for (const change of changes) {
      const op = opIn(change);
      const mayBePiece = op === opIn(deletion.change);
      if (mayBePiece && this.#isNext !== null && readChange(change, this.#isNext) === true)
        this.#piece(change, timeMs, run);
      else if (later?.ops.includes(op) === true && counts(run()))
        for (const what of later.supersede(elementsOf(change))) this.#deps.onLeft(what);
    }
  }

  onEntry(timeMs: number): Promise<void> | undefined {
    if (timeMs > this.#pieceMs + NEXT_PIECE_MS) this.#isNext = null;
    this.isDone ||= this.revision === null || (this.#isNext === null && this.capture?.later === undefined);
    return this.#deps.scratch.caughtUp();
  }

  #piece(change: Uint8Array, timeMs: number, run: () => Answer): void {
    const { past } = this.#deps;
    const { namespace } = this.#deletion;
    if (!past.hasNamespace(namespace)) return;
    this.#pieceMs = timeMs;
    this.#isNext = this.capture!.piece(elementsOf(change), past.source(namespace, Date.now()), () => {
      const { status, body } = run();
      return status === Status.ok ? decodeValue(body) : undefined;
    });
  }
}

/** Finds out whether the cluster accepted the transaction that has this body and entry. */
export class StepOutcome implements ReplayWatcher {
  readonly index: number;
  isDone = false;
  isApplied = false;
  readonly #body: Uint8Array;

  constructor({ body }: LoggedDeletion, index: number) {
    this.index = index;
    this.#body = body;
  }

  onCommand(body: Uint8Array, _at: ApplyMeta, run: () => Answer): void {
    if (Buffer.compare(body, this.#body) !== 0) return;
    this.isApplied = run().status === Status.ok;
    this.isDone = true;
  }

  onEntry(): undefined {
    this.isDone = true;
  }
}

function stashIn(source: CopySource): Stash {
  const name = 'stash';
  return {
    source,
    put: (key, value) => void runOn(source, Maps.put, { name, key, value: encodeValue(value) }),
    *values() {
      for (const { value } of itemsIn(source, Maps.list, { name, withValues: true }))
        yield decodeValue(value as Uint8Array);
    },
  };
}
