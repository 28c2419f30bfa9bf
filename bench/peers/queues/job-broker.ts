/** A system that delivers jobs to a worker. */
export interface JobBroker {
  readonly name: string;
  /** The processes of its servers. */
  readonly pids: readonly number[];
  /** Sends a job, and asks for a confirmation. It must copy the value or keep it unchanged. */
  push(value: Buffer, onError: (error: unknown) => void): void;
  /** Starts a worker that acknowledges each job after its handler. Resolves to a function that stops it. */
  work(concurrency: number, handler: (value: Buffer) => void): Promise<() => Promise<unknown>>;
  stop(): Promise<void>;
}
