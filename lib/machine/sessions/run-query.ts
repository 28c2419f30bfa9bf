import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeErrorResponse, frameRequestId } from '../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, Status } from '../../../protocol/constants.ts';
import { messageOf } from '../../../protocol/errors.ts';
import type { BadPage } from '../../bytes/paging/bad-pages.ts';
import type { Pager } from '../../bytes/paging/pager.ts';
import type { ReadViews } from '../read-views.ts';
import type { QueryMeta, StateMachine } from '../state-machine.ts';
import { answerQuery, refuseUnread } from './response-frame.ts';

const NO_SCOPE = new Uint8Array(0);

/** What a query needs of `ReplicatedState`. */
interface QueriedState {
  readonly machine: StateMachine;
  readonly pager: Pager;
  readonly views: ReadViews;
  readonly appliedIndex: number;
  readonly revision: number;
  readonly timeMs: number;
  readonly clock: { read(): number } | null;
}

/** Answers the query frame `bytes[start, end)`, unless the answer may rest on a page that could not be read. */
export function runQuery(
  state: QueriedState,
  bytes: Uint8Array,
  start: number,
  end: number,
  out: ByteWriter,
  checked: number,
): void {
  const header = out.position;
  const { machine, pager } = state;
  const { bad } = pager;
  bad.lastMissed = null;
  const asked = new Asked(state, checked, bytes, start);
  answerQuery(machine, bytes, start, end, out, asked);
  // The machine may have caught a page error and answered anyway, so the miss is checked here.
  if ((bad.lastMissed as BadPage | null) !== null) {
    out.position = header;
    refuseUnread(out, frameRequestId(bytes, start), bad.lastMissed!);
  } else if (asked.whyBusy !== null) {
    out.position = header;
    encodeErrorResponse(out, frameRequestId(bytes, start), Status.busy, 'BUSY', asked.whyBusy, true);
  }
  if (!pager.needsMaintenance) return;
  try {
    pager.maintain();
  } catch (error) {
    // The answer may rest on a page that could not be read. The client asks another node.
    out.position = header;
    encodeErrorResponse(
      out,
      frameRequestId(bytes, start),
      Status.shuttingDown,
      'SHUTTING_DOWN',
      messageOf(error),
    );
  }
}

/** Facts about the state that a query reads. Most queries don't ask for the time, and looking at a clock takes some. */
class Asked implements QueryMeta {
  readonly index: number;
  readonly revision: number;
  whyBusy: string | null = null;
  readonly #checked: number;
  readonly #state: QueriedState;
  readonly #frames: Uint8Array;
  readonly #frameAt: number;

  constructor(state: QueriedState, checked: number, frames: Uint8Array, frameAt: number) {
    this.#frames = frames;
    this.#frameAt = frameAt;
    this.#checked = checked;
    this.index = state.appliedIndex;
    this.revision = state.revision;
    this.#state = state;
  }

  get checked(): number {
    return this.#checked;
  }

  get views(): ReadViews {
    return this.#state.views;
  }

  refuseAsBusy(message: string): void {
    this.whyBusy = message;
  }

  scopeOf(bytes: Uint8Array, start: number): Uint8Array {
    const bodyAt = this.#frameAt + FRAME_HEADER_BYTES;
    return bytes === this.#frames && start > bodyAt ? bytes.subarray(bodyAt, start) : NO_SCOPE;
  }

  get timeMs(): number {
    const { clock, timeMs } = this.#state;
    return clock === null ? timeMs : Math.max(clock.read(), timeMs);
  }
}
