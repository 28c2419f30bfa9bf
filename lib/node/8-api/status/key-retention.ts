import { MIN_KEY_RETENTION_MS } from '../../../machine/sessions/keys/keyed-answers.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import { type Finding, warning } from '../../../util/finding.ts';
import type { NodeMetrics } from './status.ts';

export function keyMetricsOf(state: ReplicatedState): NodeMetrics['idempotencyKeys'] {
  const { count, oldestMs } = state.keys.answers;
  return { count, oldestAgeMs: Math.max(0, nowOf(state) - oldestMs) };
}

/** Reports that idempotency keys are forgotten early, until five minutes after the last one. */
export function aboutKeyRetention(state: ReplicatedState): Finding[] {
  const { timeMs, ageMs } = state.keys.answers.forgottenEarly;
  if (timeMs === -Infinity || nowOf(state) - timeMs >= MIN_KEY_RETENTION_MS) return [];
  const message =
    `an idempotency key was forgotten after only ${Math.floor(ageMs / 1000)} s, ` +
    `so a later retry would be applied again. ${adviceFor(state)}`;
  return [warning('writes', 'KEYS_FORGOTTEN_EARLY', message, { data: { ageMs } })];
}

function adviceFor({ keys, limits }: ReplicatedState): string {
  const { cause } = keys.answers.forgottenEarly;
  if (cause === 'notActivated')
    return 'That happened before the activation of the upgrade. Keys are now retained for five minutes, and this finding clears within that time';
  if (cause === 'space') return 'There was no room for more keys: free space on the disks';
  const ceiling = (limits.maxKeys + keys.maxDisplacedKeys).toLocaleString('en-US');
  return `The cluster retains at most ${ceiling} keys: send fewer commands with keys, for example by pushing several values at once`;
}

function nowOf({ clock, timeMs }: ReplicatedState): number {
  return Math.max(timeMs, clock?.read() ?? 0);
}
