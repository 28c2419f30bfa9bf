import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import { nestedIn } from '../../machine/questions.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import type { MemoryGuard } from '../guards/memory-guard.ts';
import type { SpaceGuard } from '../guards/space-guard.ts';
import type { Shortage } from './policy.ts';
import { Reserve } from './reserve.ts';

export interface NodeShortageDeps {
  readonly machine: StateMachine;
  readonly space: SpaceGuard;
  readonly memory: MemoryGuard;
}

/** Tells a leader what the cluster is short of: disks before memory. */
export class NodeShortage {
  readonly #deps: NodeShortageDeps;
  #reserve: Reserve | null = null;

  constructor(deps: NodeShortageDeps) {
    this.#deps = deps;
  }

  /** Null if there is room. */
  get current(): Shortage | null {
    const { machine, memory, space } = this.#deps;
    const ofDisk = space.refusal;
    const what = ofDisk ?? memory.refusal;
    if (what === null) return (this.#reserve = null);
    const reserve = (this.#reserve ??= new Reserve(() => allBytesOf(machine)));
    if (ofDisk === null) {
      const margin = memory.hasReserve ? 'wide' : 'narrow';
      return { of: 'memory', what, margin, reserve, admitsUnclassified: memory.admitsUnknown.bind(memory) };
    }
    // A disk cannot try commands out on a machine that does not tell its size.
    const takesSome = space.hasReserve && (machine.makesRoom !== undefined || space.seesGrowth);
    const margin = !takesSome ? 'none' : space.hasHalfReserve ? 'wide' : 'narrow';
    return { of: 'disk', what, margin, reserve, admitsUnclassified: space.admitsUnknown.bind(space) };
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

function bytesOf(machine: StateMachine, namespace: string): number {
  return (namespace === DEFAULT_NAMESPACE ? machine.storedBytes : nestedIn(machine)?.bytesOf(namespace)) ?? 0;
}

function allBytesOf(machine: StateMachine): number {
  const namespaces = nestedIn(machine)?.usage() ?? [];
  return namespaces.reduce((sum, { bytes }) => sum + bytes, machine.storedBytes ?? 0);
}
