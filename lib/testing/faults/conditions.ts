/** Current conditions of the network and the disks; a nemesis may change them. Times in milliseconds. */
export interface Conditions {
  minDelayMs: number;
  maxDelayMs: number;
  /** Share of messages that are lost or, on a connection, must be resent, which delays those behind them. */
  lossRate: number;
  duplicateRate: number;
  /** Whether messages of one connection may overtake each other; only without real connections. */
  reorder: boolean;
  minDiskMs: number;
  maxDiskMs: number;
}

export const normalConditions: Readonly<Conditions> = {
  minDelayMs: 1,
  maxDelayMs: 5,
  lossRate: 0,
  duplicateRate: 0,
  reorder: false,
  minDiskMs: 0.5,
  maxDiskMs: 3,
};
