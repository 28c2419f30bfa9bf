import type { Logger } from '../../../util/logger.ts';
import type { Reservation } from './replica-host.ts';
import type { SlotLock } from './volume-files.ts';
import type { Note, SlotState, Volume } from './volume.ts';

interface ClaimDeps {
  readonly volume: Volume;
  readonly logger: Logger;
  readonly state: SlotState;
  readonly lock: SlotLock;
  readonly address: string;
  readonly reservation: Reservation | null;
}

/** A slot that this process holds, with the address that it has there. */
export class SlotClaim {
  readonly slot: number;
  readonly address: string;
  /** Keeps the address until a listener takes it over. */
  reservation: Reservation | null;
  readonly #deps: ClaimDeps;
  #note: Note;
  #released: Promise<void> | null = null;

  constructor(deps: ClaimDeps) {
    this.#deps = deps;
    this.slot = deps.state.slot;
    this.address = deps.address;
    this.reservation = deps.reservation;
    this.#note = deps.state.note;
  }

  get note(): Note {
    return this.#note;
  }

  /** Changes fields of the slot's note. */
  write(fields: Note): Promise<void> {
    this.#note = { ...this.#note, ...fields };
    return this.#deps.volume.write(this.slot, this.#note);
  }

  /** Like `write`, for news that the replica can do without. Never rejects. */
  async tell(fields: Note): Promise<void> {
    if (this.#released !== null) return;
    await this.write(fields).catch((err: unknown) =>
      this.#deps.logger.warn(
        { err },
        'cannot write the file that describes this replica to the other replicas',
      ),
    );
  }

  /** Idempotent. */
  release(): Promise<void> {
    this.#released ??= this.tell({ listens: undefined })
      .then(() => this.reservation?.release())
      .then(() => this.#deps.lock.release());
    return this.#released;
  }
}
