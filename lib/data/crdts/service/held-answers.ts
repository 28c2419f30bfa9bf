import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import type { Status } from '../../../../protocol/constants.ts';
import { type Recipient, recipientOf, type Replies, type Sink } from '../../../node/0-base/loop/replies.ts';

interface Stretch {
  readonly recipient: Recipient;
  end: number;
}

/** Complete answers that are sent when everything they show is on the disk. */
export class HeldAnswers {
  /** Write whole response frames here, and then call `wrote`. */
  readonly out: ByteWriter = new ByteWriter(1024);
  readonly #stretches: Stretch[] = [];

  /** Everything written since the last call is for `sink`. */
  wrote(sink: Sink): void {
    const recipient = recipientOf(sink);
    const last = this.#stretches.at(-1);
    if (last?.recipient === recipient) last.end = this.out.position;
    else this.#stretches.push({ recipient, end: this.out.position });
  }

  /** Sends the answers to the clients that still wait for them. */
  release(replies: Replies): void {
    let at = 0;
    for (const { recipient, end } of this.#stretches) {
      const { sink } = recipient;
      if (sink !== null) {
        sink.out.bytes(this.out.buffer, at, end);
        replies.touch(sink);
      }
      at = end;
    }
    this.clear();
  }

  /** Answers all requests with this status and message instead. */
  refuse(replies: Replies, status: Status, message: string): void {
    let at = 0;
    for (const { recipient, end } of this.#stretches) {
      const { sink } = recipient;
      // The request id is at the same place in an answer as in a request.
      if (sink !== null) replies.refuseRun(this.out.buffer, at, end, sink, status, message);
      at = end;
    }
    this.clear();
  }

  clear(): void {
    this.#stretches.length = 0;
    this.out.clear();
  }
}
