import type { InputsOf } from '../../../../lib/extensions/bullmq/client/bull-connection.ts';
import { BullPart } from '../../../../lib/extensions/bullmq/public.ts';
import type { Commands, Queries } from '../../../../lib/extensions/bullmq/state/bull-part.ts';
import { BULL_OP, type NewJob, type Placement } from '../../../../lib/extensions/bullmq/state/calls.ts';
import { judge, type Shortage } from '../../../../lib/node/4-serve-requests/shortage/policy.ts';
import { Reserve } from '../../../../lib/node/4-serve-requests/shortage/reserve.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { decodeValue, encodeValue } from '../../../../protocol/msgpack/msgpack.ts';

export const QUEUE = 'bull:q';

export function newJob(id: string | null, placement: Placement | null = null): NewJob {
  return [id, 'job', '{}', '{}', 1, placement];
}

/** The part with its newest rules, without a node. Its clock moves and it ticks only when it is told to. */
export class DrivenPart {
  readonly part: InstanceType<typeof BullPart> = new BullPart();
  nowMs = 1000;
  /** For `admits`. */
  inFlightBytes = 0;
  readonly #shortage: Shortage = {
    of: 'memory',
    what: 'the memory is full',
    margin: 'wide',
    reserve: new Reserve(() => this.part.storedBytes!),
    admitsUnclassified: () => false,
  };

  constructor() {
    for (const feature of this.part.features!) this.part.activate!(feature);
  }

  get keys(): number {
    return this.part.counts!()['bullmq_keys']!;
  }

  get bytes(): number {
    return this.part.counts!()['bullmq_key_and_value_bytes']!;
  }

  send<Name extends keyof Commands>(
    name: Name,
    ...inputs: InputsOf<Commands[Name]>
  ): ReturnType<Commands[Name]> {
    return this.#call('apply', name, inputs) as ReturnType<Commands[Name]>;
  }

  ask<Name extends keyof Queries>(name: Name, ...inputs: InputsOf<Queries[Name]>): ReturnType<Queries[Name]> {
    return this.#call('query', name, inputs) as ReturnType<Queries[Name]>;
  }

  /** Whether a leader with a full memory admits the command. */
  admits<Name extends keyof Commands>(name: Name, ...inputs: InputsOf<Commands[Name]>): boolean {
    const bytes = encodeValue([BULL_OP, name, [QUEUE, ...inputs]]);
    const write = {
      bytes,
      start: 0,
      end: bytes.length,
      isGiveBack: false,
      inFlightBytes: this.inFlightBytes,
    };
    return judge(this.#shortage, this.part, write) === null;
  }

  tick(newLeader = false): void {
    this.part.tick!({ index: 1, revision: 1, timeMs: this.nowMs, newLeader });
  }

  /** Ticks for as long as something is due within `ms`. Returns the most keys that one tick has added or deleted. */
  pass(ms: number): number {
    let most = 0;
    const endMs = this.nowMs + ms;
    for (let dueMs; (dueMs = this.part.dueMs!() ?? Infinity) <= endMs;) {
      const before = this.keys;
      this.nowMs = Math.max(this.nowMs, dueMs);
      this.tick();
      most = Math.max(most, Math.abs(this.keys - before));
    }
    this.nowMs = endMs;
    return most;
  }

  #call(kind: 'apply' | 'query', name: string, inputs: unknown[]): unknown {
    const bytes = encodeValue([BULL_OP, name, [QUEUE, ...inputs]]);
    const out = new ByteWriter();
    const status = this.part[kind](bytes, 0, bytes.length, out, {
      index: 1,
      revision: 1,
      timeMs: this.nowMs,
    });
    const answer = decodeValue(out.take());
    if (status !== 0) throw new Error(String(answer));
    return answer;
  }
}
