import { frameKind } from '../../../../protocol/client/client-codec.ts';
import { frameEnd, isCommandKind } from '../../../../protocol/client/write-frame.ts';
import { Status } from '../../../../protocol/constants.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import type { Stage } from './stage.ts';

type TermFenceDeps = Pick<CommonDeps, 'core' | 'loop' | 'replies'>;

/**
 * Refuses the commands of a sink with `ifTerm`, unless this node leads in that term. The log needs no record of the fence: an entry of a
 * term precedes all entries of later terms, or is never committed. Commands that are still waiting for an entry when the term ends
 * come here again (`Pipeline.reroute`).
 */
export class TermFence implements Stage {
  readonly #deps: TermFenceDeps;
  readonly #next: Stage;

  constructor(deps: TermFenceDeps, next: Stage) {
    this.#deps = deps;
    this.#next = next;
  }

  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { core, loop, replies } = this.#deps;
    const { ifTerm } = sink;
    if (ifTerm === undefined || loop.stopped || (core.role === 'leader' && core.term === ifTerm)) {
      this.#next.submit(bytes, start, end, sink);
      return;
    }
    const message = `this node does not lead in term ${ifTerm}, so the command was refused: end the task of that term`;
    for (let at = start, next: number; at < end; at = next) {
      next = frameEnd(bytes, at);
      // The client must still be able to open and close its session.
      if (isCommandKind(frameKind(bytes, at)))
        replies.refuseRun(bytes, at, next, sink, Status.refused, message, 'TERM_ENDED');
      else this.#next.submit(bytes, at, next, sink);
    }
  }
}
