import { ClusterStates, type Row } from './cluster-states.ts';
import { type Invariant, Violation } from './invariants.ts';
import type { Scope } from './scope.ts';
import { timelineOf } from './timeline.ts';
import { Visited } from './visited.ts';

export interface SearchResult {
  readonly states: number;
  /** The number of moves to the farthest state, or to the violation. */
  readonly depth: number;
  /** Null if every state of the scope was visited, and all invariants hold in each. */
  readonly failure: { readonly invariant: Invariant; readonly timeline: string } | null;
}

/** Needs about 1 GB. */
const MAX_STATES = 30e6;

/**
 * Visits the states of a scope breadth first, so the first violation has a shortest trace.
 *
 * @throws RangeError if the scope has more than `maxStates`
 */
export function search(scope: Scope, maxStates: number = MAX_STATES): SearchResult {
  const cluster = new ClusterStates(scope);
  const { width } = cluster;
  const start = cluster.initial();
  const visited = new Visited();
  visited.add(start);
  // For each state, in the order of discovery: the state before it, and which of that state's successors it is.
  const origins = new IntList();
  origins.push([0, 0]);
  let level = new IntList();
  level.push(start);
  let [depth, current, successor] = [0, 0, 0];
  try {
    for (; ; depth++) {
      const next = new IntList();
      const visit = (row: Row): void => {
        if (visited.add(row)) {
          cluster.check(row);
          next.push(row);
          origins.push([current, successor]);
        }
        successor++;
      };
      for (let at = 0; at < level.length; at += width, current++) {
        successor = 0;
        cluster.expand(level.items.subarray(at, at + width), visit);
        if (origins.length > 2 * maxStates)
          throw new RangeError(`more than ${maxStates} states at depth ${depth}`);
      }
      if (next.length === 0) return { states: current, depth, failure: null };
      level = next;
    }
  } catch (error) {
    if (!(error instanceof Violation)) throw error;
    const path: number[] = [];
    for (let state = current; state !== 0; state = origins.items[2 * state]!)
      path.unshift(origins.items[2 * state + 1]!);
    const timeline = timelineOf(cluster, start, path, error);
    return {
      states: origins.length / 2,
      depth: depth + 1,
      failure: { invariant: error.invariant, timeline },
    };
  }
}

/** A growing list outside the JavaScript heap. */
class IntList {
  items = new Int32Array(1024);
  length = 0;

  push(values: ArrayLike<number>): void {
    if (this.length + values.length > this.items.length) {
      const larger = new Int32Array(2 * this.items.length);
      larger.set(this.items);
      this.items = larger;
    }
    for (let i = 0; i < values.length; i++) this.items[this.length++] = values[i]!;
  }
}
