import type { Index, NodeId } from '../../../core/types.ts';
import type { Finding } from '../../../util/finding.ts';
import type { Causes } from '../loop/cause.ts';

/** The hooks that the components and the services of a node share. A hook must exist when its owner is constructed. */
export interface NodeHooks {
  /** Does the work that is due. Called in the turns that `wakesOn` selects, and in all that a deadline or a rare event causes. */
  turn?(nowMs: number): void;
  /**
   * The causes that can give the owner work, or move its deadlines. Default: all. This and the two deadlines are read only at the
   * end of a turn that has woken the owner, so whatever else changes them must call `TurnLoop.wake` or `notice`.
   */
  readonly wakesOn?: Causes;
  /** Returns when a turn is needed even if nothing happens, or `Infinity`. */
  nextTurnMs?(nowMs: number): number;
  /**
   * Returns from when on a turn must visit all components, if one takes place anyway. An owner returns 0 during rare work that
   * others depend on, such as a repair.
   */
  nextVisitMs?(nowMs: number): number;
  /** Frames from other nodes, by `PeerKind`. A handler throws `PROTOCOL_ERROR` to close the connection. */
  readonly peerFrames?: PeerFrames;
  /** Called when the control lane to a peer has been connected. */
  peerUp?(peer: NodeId): void;
  /** Called when the control lane to a peer has been lost. */
  peerDown?(peer: NodeId): void;
  /** Called when `Snapshots.maybeTake` has committed a snapshot. The snapshot at shutdown and `KeptState.commit` do not call it. */
  snapshotTaken?(): void;
  /** Called when a snapshot has replaced a state that had reached `previousIndex`. `isOwn`: the node has reloaded its own. */
  snapshotInstalled?(isOwn: boolean, previousIndex: Index): void;
  /** Returns findings for `explain`. With `onlyCheap`, the call is a periodic check, and must not read stored data. */
  findings?(onlyCheap: boolean): Iterable<Finding>;
  /** Cancels timers and releases files after the last turn. The log and the connections to peers are still open. */
  close?(): void | Promise<void>;
}

/** One whole frame, `bytes[start, end)`. It is valid only during the call. */
export type Frame = [bytes: Uint8Array, start: number, end: number];

export interface FrameHandler<Args extends unknown[]> {
  readonly kinds: readonly number[];
  readonly handle: (...args: Args) => void;
}

/** What `Agenda` needs of a component. */
export type TurnHooks = Pick<NodeHooks, 'turn' | 'wakesOn' | 'nextTurnMs' | 'nextVisitMs'>;

export type PeerFrames = FrameHandler<[from: NodeId, kind: number, ...frame: Frame]>;

export type Having<Owner, Hook extends keyof Owner> = Required<Pick<Owner, Hook>>;

export function having<Owner, Hook extends keyof Owner>(
  all: readonly Owner[],
  hook: Hook,
): Having<Owner, Hook>[] {
  return all.filter((one) => one[hook] !== undefined) as Having<Owner, Hook>[];
}

/** Returns the members of a group, or `owner` itself, as far as they take turns. */
export function turnTakersOf(owner: NodeHooks): readonly TurnHooks[] {
  if (owner instanceof HookGroup) return owner.turnTakers;
  return 'turn' in owner || 'nextTurnMs' in owner || 'nextVisitMs' in owner ? [owner] : [];
}

/**
 * Calls each hook on the members that have it. A group has the same hooks, so it can be a member of another group. Only the hooks
 * of turns are left to `Agenda`, which visits the members one by one.
 */
export class HookGroup implements NodeHooks {
  readonly peerFrames: PeerFrames;
  /** The members that take turns, in their order. */
  readonly turnTakers: readonly TurnHooks[];
  readonly #frameHandlers: ReadonlyMap<number, PeerFrames['handle']>;
  readonly #peerUp: readonly Having<NodeHooks, 'peerUp'>[];
  readonly #peerDown: readonly Having<NodeHooks, 'peerDown'>[];
  readonly #snapshotTaken: readonly Having<NodeHooks, 'snapshotTaken'>[];
  readonly #snapshotInstalled: readonly Having<NodeHooks, 'snapshotInstalled'>[];
  readonly #findings: readonly Having<NodeHooks, 'findings'>[];

  /** `membersFor` returns the members to consider for a hook, in the order in which they are called. */
  constructor(membersFor: (hook: keyof NodeHooks) => readonly NodeHooks[]) {
    const ownersOf = <Hook extends keyof NodeHooks>(hook: Hook): Having<NodeHooks, Hook>[] =>
      having(membersFor(hook), hook);
    this.turnTakers = membersFor('turn').flatMap(turnTakersOf);
    this.#peerUp = ownersOf('peerUp');
    this.#peerDown = ownersOf('peerDown');
    this.#snapshotTaken = ownersOf('snapshotTaken');
    this.#snapshotInstalled = ownersOf('snapshotInstalled');
    this.#findings = ownersOf('findings');
    this.#frameHandlers = byKind(ownersOf('peerFrames').map(({ peerFrames }) => peerFrames));
    this.peerFrames = { kinds: [...this.#frameHandlers.keys()], handle: this.handlePeerFrame.bind(this) };
  }

  /** Returns false if no member handles frames of this kind. */
  handlePeerFrame(from: NodeId, kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const handle = this.#frameHandlers.get(kind);
    handle?.(from, kind, bytes, start, end);
    return handle !== undefined;
  }

  peerUp(peer: NodeId): void {
    for (const member of this.#peerUp) member.peerUp(peer);
  }

  peerDown(peer: NodeId): void {
    for (const member of this.#peerDown) member.peerDown(peer);
  }

  snapshotTaken(): void {
    for (const member of this.#snapshotTaken) member.snapshotTaken();
  }

  snapshotInstalled(isOwn: boolean, previousIndex: Index): void {
    for (const member of this.#snapshotInstalled) member.snapshotInstalled(isOwn, previousIndex);
  }

  *findings(onlyCheap = false): Generator<Finding> {
    for (const member of this.#findings) yield* member.findings(onlyCheap);
  }
}

export function byKind<Args extends unknown[]>(
  handlers: readonly FrameHandler<Args>[],
): Map<number, (...args: Args) => void> {
  return uniqueMap(handlers.flatMap(({ kinds, handle }) => kinds.map((kind) => [kind, handle] as const)));
}

/** With a plain `Map`, the second claim to a key would silently replace the first. */
export function uniqueMap<Key, Value>(entries: readonly (readonly [Key, Value])[]): Map<Key, Value> {
  const map = new Map<Key, Value>();
  for (const [key, value] of entries) {
    if (map.has(key)) throw new Error(`two components or services claim ${String(key)}`);
    map.set(key, value);
  }
  return map;
}
