import type { IntroduceRequest, Introduction, Newcomer } from '../../../protocol/peer/introduction.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Runtime } from '../../util/runtime.ts';
import { ANNOUNCE_MS } from './newcomers.ts';

export interface AnnounceParts {
  readonly node: Newcomer;
  /** The first addresses to ask; later, the node also asks the members that they name. */
  readonly addresses: readonly string[];
  readonly runtime: Runtime;
  /** Aborts when the node is being closed. */
  readonly signal: AbortSignal;
  /** Whether the node still waits to be added. */
  isWaiting(): boolean;
  introduce(
    address: string,
    timeoutMs: number,
    signal: AbortSignal,
    request: IntroduceRequest,
  ): Promise<Introduction>;
  /** Called after each round, with the members that have answered. */
  onAnswers(members: readonly Introduction[]): void;
}

const ASK_TIMEOUT_MS = 2_000;

/** Repeatedly announces to the members that this node waits to be added, until it has been. */
export async function announce(parts: AnnounceParts): Promise<void> {
  const { node, runtime, signal } = parts;
  let addresses = new Set(parts.addresses);
  while (!signal.aborted && parts.isWaiting()) {
    const asked = await Promise.allSettled(
      [...addresses].map((address) => parts.introduce(address, ASK_TIMEOUT_MS, signal, { waits: node })),
    );
    const answers = asked.flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []));
    for (const answer of asked)
      if (answer.status === 'rejected' && !CordwoodError.is(answer.reason)) throw answer.reason;
    const members = answers.filter(({ config }) => config.voters.length > 0);
    parts.onAnswers(members);
    const known = members.flatMap(({ config }) => config.members.map(({ peerAddress }) => peerAddress));
    addresses = new Set([...parts.addresses, ...known].filter((address) => address !== node.peerAddress));
    await new Promise<void>((resolve) => {
      const cancel = runtime.timer(ANNOUNCE_MS, end);
      function end(): void {
        cancel();
        signal.removeEventListener('abort', end);
        resolve();
      }
      signal.addEventListener('abort', end);
    });
  }
}
