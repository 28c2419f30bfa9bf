import { frameKind } from '../../../protocol/client/client-frame.ts';
import { frameEndInView } from '../../../protocol/client/write-frame.ts';
import { Kind, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import type { StateMachine } from '../state-machine.ts';
import { noteMistake } from '../faults/callback-faults.ts';

/**
 * How many commands are announced at a time: few enough that the data which a machine fetches for them is still in the
 * processor's caches when they are applied.
 */
const GROUP = 32;

/**
 * Announces the next commands of a batch to a machine, a group at a time. It does not validate the batch: that happens
 * frame by frame when the batch is applied.
 */
export class Lookahead {
  readonly #machine: StateMachine;
  readonly #starts = new Int32Array(GROUP);

  constructor(machine: StateMachine) {
    this.#machine = machine;
  }

  /**
   * Announces the frames that begin at `bytes[at, end)`; `view` covers the same bytes. Returns where the announced
   * frames end, or `end` if the machine has no use for more.
   */
  look(bytes: Uint8Array, view: DataView, at: number, end: number): number {
    const machine = this.#machine;
    if (machine.lookAhead === undefined) return end;
    const starts = this.#starts;
    let count = 0;
    while (count < GROUP && end - at >= WRITE_HEADER_BYTES) {
      if (frameKind(bytes, at) === Kind.command) starts[count++] = at + WRITE_HEADER_BYTES;
      at = frameEndInView(view, at);
    }
    try {
      return count > 0 && machine.lookAhead(bytes, starts, count) ? at : end;
    } catch (error) {
      // `lookAhead` is only an optimisation: the commands are applied in any case.
      noteMistake(machine, 'lookAhead', error);
      return end;
    }
  }
}
