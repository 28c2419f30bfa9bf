import { createHash } from 'node:crypto';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';

/** A batch of write frames, the features of a configuration, or null for a leader's first entry. */
export type RecordedEntry = readonly [timeMs: number, body: Uint8Array | readonly string[] | null];

export interface RecordedLog {
  readonly name: string;
  readonly entries: readonly RecordedEntry[];
  /** What `replay` returned in the release that recorded the log. */
  readonly checks: readonly string[];
}

const CHECK_EVERY = 50;

/** Applies a whole log. Returns the hashes of all responses so far and of the state, at regular entries and at the end. */
export function replay(entries: readonly RecordedEntry[]): string[] {
  const state = new ReplicatedState(builtInMachine());
  state.numberByClock();
  const responses = createHash('sha256');
  const out = new ByteWriter();
  const checks: string[] = [];
  for (const [timeMs, body] of entries) {
    const meta = { index: state.appliedIndex + 1, timeMs, revision: 0 };
    if (body === null) state.applyEmpty(meta, true);
    else if (body instanceof Uint8Array)
      state.applyBatch(body, 0, body.length, meta, [{ end: body.length, out }]);
    else state.applyConfig(meta, body);
    responses.update(out.take());
    if (meta.index % CHECK_EVERY !== 0 && meta.index < entries.length) continue;
    const ofResponses = responses.copy().digest('hex').slice(0, 12);
    checks.push(`entry ${meta.index}: responses ${ofResponses}, state ${state.hash().slice(0, 12)}`);
  }
  return checks;
}
