import assert from 'node:assert/strict';
import type { HardState } from '../../../lib/core/types.ts';
import type { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import type { Recovery } from '../../../lib/log/log-store.ts';
import { DurableState } from '../support/durable-state.ts';

/** What the contract concludes from a report of the store. It is plain data, because it may be checked in another process. */
export type Claim =
  /** After a power cut now, recovery finds one of these. There are several while later writes are under way. */
  | { readonly durable: keyof ReturnType<typeof factsOf>; readonly anyOf: readonly string[] }
  | { readonly file: string; readonly beginsWith: string }
  /** This frame, in hex, may be sent as soon as `needs` hold. No other frame may. */
  | { readonly ack: string; readonly needs: readonly Claim[] }
  | { readonly sent: string };

export const describeVote = ({ term, vote }: HardState): string => `term ${term}, vote ${vote}`;

/** A record's checksum covers its term and its content. It is 0 if the log is empty. */
export const describeLog = (state: HardState, lastIndex: number, checksum: number): string =>
  `${describeVote(state)}, entry ${lastIndex} #${checksum}`;

export const describeRecovery = ({ damage, hardState, lastIndex, checksums }: Recovery): string =>
  damage === null ? describeLog(hardState, lastIndex, checksums?.at(-1) ?? 0) : 'damaged';

function factsOf({
  recovery,
  showsLoss,
  snapshotIndex,
  votes,
}: DurableState): Record<'log' | 'votes' | 'loss' | 'snapshot', string> {
  return {
    log: describeRecovery(recovery),
    votes: votes === null ? 'missing' : describeVote(votes),
    loss: !showsLoss ? 'none' : recovery.lacksOnlyVotes === true ? 'votes' : 'entries',
    snapshot: String(snapshotIndex),
  };
}

/** Compares the claims about one data directory with what is durable at that moment. */
export class Auditor {
  checked = 0;
  readonly #path: string;
  readonly #afterPowerCut: () => MemoryDisk;
  readonly #acks = new Map<string, readonly Claim[]>();
  readonly #sent: string[] = [];

  constructor(path: string, afterPowerCut: () => MemoryDisk) {
    this.#path = path;
    this.#afterPowerCut = afterPowerCut;
  }

  check(claims: readonly Claim[]): void {
    let state: DurableState | undefined;
    for (const claim of claims) {
      this.checked++;
      if ('ack' in claim) this.#acks.set(claim.ack, claim.needs);
      else if ('sent' in claim)
        assert.ok(this.#sent.includes(claim.sent), 'an ack is reported, but was not sent');
      else if ('file' in claim) {
        const disk = this.#afterPowerCut();
        const content = disk.exists(claim.file) ? Buffer.from(disk.content(claim.file)).toString() : '';
        assert.ok(
          content.startsWith(claim.beginsWith),
          `"${claim.beginsWith}" is not durable in ${claim.file}`,
        );
      } else {
        const found = factsOf((state ??= new DurableState(this.#afterPowerCut(), this.#path)))[claim.durable];
        assert.ok(
          claim.anyOf.includes(found),
          `${claim.durable}: a power cut leaves "${found}" instead of "${claim.anyOf[0]}"`,
        );
      }
    }
  }

  /** Called when the log begins to send a frame. */
  sending(frame: Uint8Array): void {
    const hex = Buffer.from(frame).toString('hex');
    const order = [...this.#acks.keys()];
    assert.ok(
      order.indexOf(hex) > order.indexOf(this.#sent.at(-1) ?? ''),
      'an ack is wrong, or out of order',
    );
    this.check(this.#acks.get(hex)!);
    this.#sent.push(hex);
  }
}
