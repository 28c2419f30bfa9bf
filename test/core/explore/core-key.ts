import { ConfigStack } from '../../../lib/core/config-stack.ts';
import { LogView } from '../../../lib/core/log-view.ts';
import { Progress } from '../../../lib/core/progress.ts';
import type { CoreState } from '../../../lib/core/state.ts';
import type { Scope } from './scope.ts';

/** These fields affect only when a timer fires, or features that no scope enables: leases, quiescence, spare followers. */
const UNUSED = [
  'options random nowMs electionDeadlineMs heartbeatDeadlineMs quorumDeadlineMs stallGraceUsed sitsOutUntilMs quickAttempts missedLeader',
  'campaignByTransfer startedMs leaseFloorMs leaseVoid ackedSentMs sentAtMs quiescenceMs quietIndex quietSinceMs',
  'roundSentMs excusedMs commitPace heldUntilMs lostRaces nextTicket roundTookMs',
].flatMap((names) => names.split(' '));
/** These affect only pre-votes and stickiness, which the input `campaign` bypasses. */
const FOR_PRE_VOTES = 'lastLeaderContactMs leaderLost votedAtMs campaignedAtMs supporters votesDueMs'.split(
  ' ',
);
/** This affects only followers that ask for reads. */
const FOR_READS = ['sentCommit'];

/**
 * Returns a function that gives two cores the same text if they behave alike in `scope`. It includes every field that is not
 * listed above, so a new field of the core cannot be overlooked.
 */
export function coreKeyIn({ events, hasNarrowWindow }: Scope): (state: CoreState) => string {
  const has = (kind: string): boolean =>
    events.some(({ inputs }) => inputs.some((input) => input.kind === kind));
  const ignored = new Set([
    ...UNUSED,
    ...(has('timeout') ? [] : FOR_PRE_VOTES),
    ...(has('read') ? [] : FOR_READS),
  ]);
  return (state) => {
    const ageOf = (ms: number): string => (ms >= state.nowMs ? '+' : '-');
    const textOf = (value: unknown): string => {
      if (typeof value !== 'object' || value === null) return String(value);
      if (Array.isArray(value)) return `[${value.map(textOf).join()}]`;
      if (value instanceof Map || value instanceof Set) return `[${[...value].map(textOf).sort().join()}]`;
      // The model's log has the entries and their configurations, and each step checks that the core agrees with it.
      if (value instanceof LogView) return `${value.prevIndex}`;
      if (value instanceof ConfigStack)
        return `${value
          .all()
          .map(({ index }) => index)
          .join()}/${firstUnlimited(value)}`;
      let text = value instanceof Progress && hasNarrowWindow ? `{${value.inflightMessages}` : '{';
      for (const name in value) {
        if (ignored.has(name)) continue;
        const field = (value as Record<string, unknown>)[name];
        // The clock stands still, or jumps beyond all timeouts. So a time is either long past or not.
        if (name.endsWith('Ms')) text += ageOf(field as number);
        else if (name === 'askedReads')
          text += textOf([...state.askedReads].map(([token, { askedMs }]) => token + ageOf(askedMs)));
        else text += `${name === 'ticket' ? state.nextTicket - (field as number) : textOf(field)},`;
      }
      return `${text}}`;
    };
    return textOf(state);
  };
}

/** Reveals the amendment that was compacted away, which is a private field. */
function firstUnlimited(configs: ConfigStack): number {
  let index = 0;
  while (index <= configs.currentIndex && configs.commitLimit(index) === 0) index++;
  return index;
}
