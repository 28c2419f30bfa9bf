/** Work that is done in the background: a write, which creates the file if it is the first, or a file's removal. */
export interface PageJob {
  readonly file: number;
  readonly position: number;
  /** Null: remove the file. */
  readonly bytes: Uint8Array | null;
  /** Present if the bytes are a block that still lacks its checksums and parity. The device adds them to its copy. */
  readonly seal?: BlockSeal | undefined;
}

export interface BlockSeal {
  /** The seed of the file's checksums. */
  readonly seed: number;
  /** Where the block's records end, which is above 0. Any bytes that follow are reserved for the parity record. */
  readonly parityAt: number;
}

/** `full`: the disk had no space, and the job can be repeated. */
export type JobState = 'running' | 'done' | 'full';

/** The most that is read or written at once. */
export const MAX_TRANSFER_BYTES: number = 512 * 1024;
/** The most ranges that are read at once. */
export const MAX_READS = 64;

/** Size of the record of a tree's page. Only these may have second copies. */
export const COPY_BYTES = 4112;
/** The most copies of one record that are tried. There are several only if earlier ones are bad. */
export const MAX_COPIES = 4;

/** The disk space that takes priority over second copies. */
export interface SpaceNeeds {
  /** Size of all page files, and of what must still be written to them. */
  readonly pageBytes: number;
  readonly comingBytes: number;
}

export interface PageRange {
  readonly file: number;
  readonly position: number;
  readonly length: number;
}

/**
 * The numbered files in which a pager keeps its slabs. The device never syncs them: snapshots do. The calls that wait do
 * so for a bounded time, and all calls throw if the disk fails or has not answered by then.
 */
export interface PageDevice {
  /** The highest number among the files that were there at the start; 0 if there were none. */
  readonly lastFile: number;
  /** The total time of the reads that took far longer than those of a healthy disk. */
  readonly slowReadMs: number;
  /** The total time of all reads that the node has waited for. */
  readonly waitedMs: number;
  /** Whether the last `read` failed because no file descriptor was free. Such a failure says nothing about the file. */
  readonly lackedDescriptor: boolean;
  /** Returns a random u32. */
  newSeed(): number;
  /** Resolves when `read` can be called, even if nothing has been written. */
  open(): Promise<void>;
  /** Starts a job; only one runs at a time. `onEnd` is called in a later turn, even if `state` has told of the end. */
  start(job: PageJob, onEnd: () => void): void;
  /** Returns the state of the last job. With `wait`, it is `running` only if the device cannot wait. */
  state(wait: boolean): JobState;
  /**
   * Waits for bytes that have been written. They are valid until the next read, and fewer if they cannot be read.
   * `mayRetry`: a read that fails is repeated for a moment, if the device can wait.
   */
  read(file: number, position: number, length: number, mayRetry?: boolean): Uint8Array;
  /** Like `read`, for the second copies of the record at `position`. They follow each other, and have not been verified. */
  readCopies(file: number, position: number): Uint8Array;
  /** Returns null if the file is long enough for this range, or if the disk does not say. */
  absenceOf(range: PageRange): Absence | null;
  /** Like `read`, for several ranges at once. Those that would take long come back empty. */
  readMany(ranges: readonly PageRange[]): Uint8Array[];
  /** Reads without making the node wait. Never rejects: what cannot be read comes back short. The caller owns the bytes. */
  readLater(ranges: readonly PageRange[]): Promise<Uint8Array[]>;
}

/** Why bytes are out of reach: their file is missing, may not be opened, ends before them, or an operator has given it up. */
export type Absence = 'missing' | 'forbidden' | 'cut' | 'given up';
