import type { IntroduceRequest, Introduction } from '../../../protocol/peer/introduction.ts';

/** Asks a node at a peer address who it is; fails with `UNREACHABLE`. */
export type Introduce = (
  address: string,
  timeoutMs: number,
  signal?: AbortSignal,
  request?: IntroduceRequest,
) => Promise<Introduction>;

/** How long a node waits for an introduction, unless it has a deadline of its own. */
export const ASK_TIMEOUT_MS = 2_000;

/** Whether the node that answered can speak for its cluster. One that waits to be added, or has no data, cannot. */
export function isFromMember({ config }: Introduction): boolean {
  return config.voters.length > 0;
}

/** Returns the answer with the newest configuration. There must be at least one. */
export function newestOf(answers: readonly Introduction[]): Introduction {
  return answers.reduce((best, next) => (next.configIndex > best.configIndex ? next : best));
}
