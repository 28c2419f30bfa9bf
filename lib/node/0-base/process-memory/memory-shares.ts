import { CordwoodError } from '../../../../protocol/errors.ts';

/**
 * A thread's row in the table that a program shares with the threads of its nodes. The runtime tells a thread only of its
 * own memory, so each would give its cache what the others have already taken.
 */
export interface MemoryShare {
  /** Two numbers for each thread: its nodes, and the KiB that it holds. */
  readonly table: Int32Array;
  readonly row: number;
}

const ROWS = 256;
const KIB = 1024;

let own: MemoryShare = { table: new Int32Array(2), row: 0 };
const takenRows = new Set([0]);

/** Called in a node's thread, before the node starts. */
export function joinMemoryShares(share: MemoryShare): void {
  own = share;
}

/** Returns a row for another thread, and the function to call when that has ended, however it did. */
export function addMemoryShare(): { readonly share: MemoryShare; readonly release: () => void } {
  if (own.table.length < 2 * ROWS) {
    const table = new Int32Array(new SharedArrayBuffer(2 * ROWS * Int32Array.BYTES_PER_ELEMENT));
    table.set(own.table);
    own = { table, row: 0 };
  }
  let row = 0;
  while (takenRows.has(row)) row++;
  if (row >= ROWS) throw new CordwoodError('LIMIT', `a process can run at most ${ROWS - 1} nodes in threads`);
  takenRows.add(row);
  const { table } = own;
  const release = (): void => {
    table.fill(0, 2 * row, 2 * row + 2);
    takenRows.delete(row);
  };
  return { share: { table, row }, release };
}

/** Changes the number of nodes in this thread. */
export function addNodes(count: number): void {
  own.table[2 * own.row]! += count;
}

export function nodesOfAllThreads(): number {
  return sumOf(0);
}

/** Tells the other threads how much this one holds, and returns how much they hold. */
export function exchangeHeldBytes(bytes: number): number {
  const kib = (own.table[2 * own.row + 1] = Math.ceil(bytes / KIB));
  return (sumOf(1) - kib) * KIB;
}

function sumOf(column: number): number {
  const { table } = own;
  let sum = 0;
  for (let at = column; at < table.length; at += 2) sum += table[at]!;
  return sum;
}
