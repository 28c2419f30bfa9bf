import { DEFAULT_NAMESPACE } from '../../../../protocol/namespaces.ts';
import { nestedIn } from '../../../machine/nested.ts';
import type { Askable } from '../../../machine/router.ts';
import type { StateMachine } from '../../../machine/state-machine.ts';
import type { MemoryGuard } from './memory-guard.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import type { CacheLimit, Shortage } from './policy.ts';
import { Reserve } from './reserve.ts';
import { sizeOf } from '../../../machine/faults/callback-faults.ts';
import type { ResolvedOptions } from '../../0-base/options/options.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';

/** Cache writes are refused when a namespace has used this share of its quota. */
const CACHE_QUOTA_SHARE = 0.8;

export interface NodeShortageDeps {
  readonly options: Pick<ResolvedOptions, 'maxUncommittedBytes'>;
  readonly machine: StateMachine;
  readonly state: Pick<ReplicatedState, 'appliedIndex'>;
  readonly space: SpaceGuard;
  readonly memory: MemoryGuard;
}

/** Tells a leader what the cluster is short of: disks before memory. */
export class NodeShortage {
  readonly #deps: NodeShortageDeps;
  #reserve: Reserve | null = null;
  #measured = { index: -1, bytes: 0 };

  constructor(deps: NodeShortageDeps) {
    this.#deps = deps;
  }

  /** Null if there is room. */
  get current(): Shortage | null {
    const { machine, memory, space } = this.#deps;
    const ofDisk = space.refusal;
    const what = ofDisk ?? memory.refusal;
    if (what === null) return (this.#reserve = null);
    const reserve = (this.#reserve ??= new Reserve(() => this.#heldBytes()));
    if (ofDisk === null) {
      const margin = memory.hasReserve ? 'wide' : 'narrow';
      return { of: 'memory', what, margin, reserve, admitsUnclassified: memory.admitsUnknown.bind(memory) };
    }
    // Growth on disk cannot be detected by trial for a machine that does not report its size.
    const takesSome = space.hasReserve && (machine.makesRoom !== undefined || space.seesGrowth);
    const margin = !takesSome ? 'none' : space.hasHalfReserve ? 'wide' : 'narrow';
    return { of: 'disk', what, margin, reserve, admitsUnclassified: space.admitsUnknown.bind(space) };
  }

  /** Null if even a burst of cache writes would leave enough room for other data. */
  get cacheLimit(): CacheLimit | null {
    const { memory, options, space } = this.#deps;
    if (memory.lacksCacheRoom)
      return { of: 'memory', what: 'the memory of a node is nearly full', roomBytes: 0 };
    // A value takes disk space twice: in the log, and in the next snapshot.
    const roomBytes = space.lacksCacheRoom ? 0 : space.cacheRoomBytes / 2;
    return roomBytes > 2 * options.maxUncommittedBytes
      ? null
      : { of: 'disk', what: 'disk space is running low', roomBytes };
  }

  /** Measures once for each entry, and not for each of its thousands of commands: it visits every namespace. */
  #heldBytes(): number {
    const { machine, state } = this.#deps;
    if (this.#measured.index !== state.appliedIndex)
      this.#measured = { index: state.appliedIndex, bytes: allBytesOf(machine) };
    return this.#measured.bytes;
  }
}

/** For each replica, the reserves of the namespaces that are full. All connections share them. */
const quotaReserves = new WeakMap<StateMachine, Map<string, Reserve>>();

/** Returns the shortage of a namespace whose data has reached `maxBytes`; null if it has not. */
export function quotaShortage(machine: StateMachine, namespace: string, maxBytes: number): Shortage | null {
  let reserves = quotaReserves.get(machine);
  if (bytesOf(machine, namespace) < maxBytes) {
    reserves?.delete(namespace);
    return null;
  }
  if (reserves === undefined) quotaReserves.set(machine, (reserves = new Map<string, Reserve>()));
  let reserve = reserves.get(namespace);
  if (reserve === undefined)
    reserves.set(namespace, (reserve = new Reserve(() => bytesOf(machine, namespace))));
  const what = `the namespace ${namespace} has reached its quota of ${maxBytes} bytes`;
  return { of: 'quota', what, margin: 'wide', reserve, admitsUnclassified: () => false };
}

/** Returns how much more the caches of a namespace may use of its quota. */
export function quotaCacheLimit(machine: StateMachine, namespace: string, maxBytes: number): CacheLimit {
  const what = `the namespace ${namespace} is close to its quota of ${maxBytes} bytes`;
  return { of: 'quota', what, roomBytes: CACHE_QUOTA_SHARE * maxBytes - bytesOf(machine, namespace) };
}

function bytesOf(machine: StateMachine, namespace: string): number {
  return (
    (namespace === DEFAULT_NAMESPACE
      ? sizeOf(machine, 'storedBytes')
      : nestedIn(machine)?.bytesOf(namespace)) ?? 0
  );
}

function allBytesOf(machine: Askable): number {
  const namespaces = nestedIn(machine)?.usage() ?? [];
  return namespaces.reduce((sum, { bytes }) => sum + bytes, sizeOf(machine, 'storedBytes') ?? 0);
}
