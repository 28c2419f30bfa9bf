import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Limits, Status } from '../../../protocol/constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../../../protocol/errors.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { writeArrayHeader, writeUint } from '../../bytes/msgpack-in-place.ts';
import type { Answer } from '../../client/client-core.ts';
import type { Client } from '../../client/client.ts';
import { Counters } from '../../data/counters/operations.ts';
import { TransactionOp } from '../../data/transactions/operations.ts';
import { machineError } from '../../machine/shared/answer-value.ts';
import { encoded, tryOn } from '../../operations/data-copy.ts';
import type { ImportStep } from './import-step.ts';

/** Leaves room for the frame header, the namespace and the progress counter. */
export const MAX_STEP_BYTES: number = Limits.maxFrameBytes - 256;
/** Small enough to leave the cluster to its other clients. */
const TRANSACTION_STEPS = 500;
const TRANSACTION_BYTES = 256 << 10;
const COMMANDS_IN_FLIGHT = 8;
const ANOTHER_IMPORT = 'another process is importing the same data: wait for it to finish';

/**
 * Sends the steps of one namespace exactly once. As in `CopyProgress`, each transaction checks and advances a counter of the steps
 * that are done, so it fails if an earlier one has failed, or if another process is ahead.
 */
export class ImportSender {
  /** The number of lines that had expired when they were to be sent. */
  expired = 0;
  readonly client: Client;
  /** The value of the counter when this process began. */
  readonly doneBefore: number;
  readonly #counter: string;
  /** The value of the counter after the transactions that have been sent. */
  #done: number;
  #seen = 0;
  #batch: ImportStep[] = [];
  #batchBytes = 0;
  #isInSetup = false;
  readonly #sent: Promise<void>[] = [];

  constructor(client: Client, counter: string, done: number) {
    this.client = client;
    client.timeCallsInTurn();
    this.#counter = counter;
    this.doneBefore = this.#done = done;
  }

  async add(step: ImportStep): Promise<void> {
    const { line, bytes, isSetup } = step;
    if (this.#seen >= this.doneBefore) {
      // A queue must be claimed before it is paused, and paused before it gets a job.
      if (isSetup !== this.#isInSetup) await this.#flush(0);
      else if (
        isSetup ||
        this.#batch.length === TRANSACTION_STEPS ||
        this.#batchBytes + bytes.length > TRANSACTION_BYTES
      )
        await this.#flush(COMMANDS_IN_FLIGHT);
      this.#isInSetup = isSetup;
      if (isSetup)
        this.#send(bytes, ({ body, status }) => {
          // Other statuses are results, such as that a stack exists.
          if (errorCodeOfStatus(status) !== undefined) throw refused(line, status, body);
        });
      else {
        this.#batch.push(step);
        this.#batchBytes += bytes.length;
      }
    }
    this.#seen++;
  }

  /** Resolves when all steps have succeeded. */
  end(): Promise<void> {
    return this.#flush(0);
  }

  /** Throws if another process has advanced the counter, which would explain unexpected data. */
  async checkAlone(): Promise<void> {
    const { value } = (await tryOn(this.client, Counters.get, { name: this.#counter }))!;
    if (value !== this.#done) throw new CordwoodError('CONFLICT', ANOTHER_IMPORT);
  }

  async #flush(inFlight: number): Promise<void> {
    if (this.#batch.length > 0) this.#sendBatch();
    while (this.#sent.length > inFlight) await this.#sent.shift();
  }

  #sendBatch(): void {
    const [batch, name, nowMs] = [this.#batch, this.#counter, Date.now()];
    const live = batch.filter(({ expiresAt }) => expiresAt === null || expiresAt > nowMs);
    const conditions = live.filter(({ commandAt }) => commandAt > 0);
    const changes = live.filter(({ bytes, commandAt }) => commandAt < bytes.length);
    const out = new ByteWriter(this.#batchBytes + 4096);
    writeArrayHeader(out, 3);
    out.u8(TransactionOp.commit);
    writeArrayHeader(out, 1 + conditions.length);
    out.bytes(encoded(Counters.expect, { name, value: this.#done }));
    for (const { bytes, commandAt } of conditions) out.bytes(bytes, 0, commandAt);
    writeArrayHeader(out, changes.length + 1);
    for (const { bytes, commandAt, expiresAt } of changes) {
      out.bytes(bytes, commandAt, bytes.length - Number(expiresAt !== null));
      if (expiresAt !== null) writeUint(out, expiresAt - nowMs);
    }
    out.bytes(encoded(Counters.add, { name, by: this.#seen - this.#done }));
    this.#send(out.buffer.subarray(0, out.position), ({ body, status }) => {
      if (status === Status.ok) return;
      const refusal = decodeValue(body);
      const [at, reason] = Array.isArray(refusal) ? (refusal as unknown[]) : [];
      if (typeof at !== 'number') throw refused(batch[0]!.line, status, body);
      const { line } = [...conditions, ...changes][at - 1] ?? batch[0]!;
      if (status !== Status.conflict || at > conditions.length)
        throw refused(line, status, encodeValue(reason ?? null));
      throw new CordwoodError(
        'CONFLICT',
        at === 0
          ? ANOTHER_IMPORT
          : `line ${line}: another client has created this name or key during the import: stop that client, and move its data away`,
      );
    });
    this.expired += batch.length - live.length;
    [this.#done, this.#batch, this.#batchBytes] = [this.#seen, [], 0];
  }

  #send(body: Uint8Array, onAnswer: (answer: Answer) => void): void {
    const sent = this.client.command(body).then(onAnswer);
    // Prevents an unhandled rejection. `#flush` awaits the commands in order, and so reports the first
    // failure.
    sent.catch(() => undefined);
    this.#sent.push(sent);
  }
}

function refused(line: number, status: number, body: Uint8Array): CordwoodError {
  const { code, message } = machineError(status, body, 0, body.length);
  return new CordwoodError(code, `line ${line}: ${message}`);
}
