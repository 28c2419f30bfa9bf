import assert from 'node:assert/strict';
import type { EntryId, HardState, Index, Message, NodeId, Term } from '../../../lib/core/types.ts';
import type { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { openLogFiles } from '../../../lib/log/engine/open-log-files.ts';
import { defaultLogSizes, type Recovery } from '../../../lib/log/log-store.ts';
import { VoteFile } from '../../../lib/log/recovery/vote-file.ts';
import { inspectSnapshots } from '../../../lib/log/snapshots/snapshot-files.ts';

/** Returns a copy of `disk` without anything that was not synced. */
export function afterPowerCut(disk: MemoryDisk): MemoryDisk {
  const copy = disk.fork();
  copy.crash(() => 0);
  return copy;
}

/** What the real recovery finds in a data directory after a power cut. */
export class DurableState {
  readonly recovery: Recovery;
  /** The copy in the vote file, which is all that a node with a damaged log has. */
  readonly votes: HardState | null;
  /** The index of the newest snapshot that verifies with all its page files; 0 if there is none. */
  readonly snapshotIndex: Index;

  /** Changes `disk`, as a start does. */
  constructor(disk: MemoryDisk, path: string, owner = 0) {
    assert.ok(disk.exists(`${path}/log`) && disk.readdir(`${path}/log`).length > 0, 'the log is not durable');
    const votes = VoteFile.open(disk, path, owner);
    this.votes = typeof votes === 'string' ? null : votes.state.hardState;
    const whole = inspectSnapshots(disk, `${path}/snapshots`, owner).find(({ problem }) => problem === null);
    this.snapshotIndex = whole?.snapshot?.meta.index ?? 0;
    this.recovery = openLogFiles(disk, path, { sizes: defaultLogSizes, owner }, false).recovery;
  }

  /** Whether the node would start in quarantine. */
  get showsLoss(): boolean {
    return (this.recovery.damage ?? this.recovery.doubt) !== null;
  }

  holds({ index, term }: EntryId): boolean {
    const { damage, lastIndex, termRuns } = this.recovery;
    if (index <= this.snapshotIndex) return true;
    return (
      damage === null && index <= lastIndex && termRuns.findLast(({ first }) => first <= index)?.term === term
    );
  }

  /**
   * Throws unless this state keeps every promise of a message that its node sends.
   *
   * @param leadersTerm returns the term of an entry in the log of the message's leader
   */
  checkMessage(from: NodeId, to: NodeId, message: Message, leadersTerm: (index: Index) => Term): void {
    if ('pre' in message && message.pre) return;
    const { kind, term } = message;
    const sent = `node ${from} has sent ${JSON.stringify(message)}`;
    const isOwnTerm = kind === 'voteRequest' || kind === 'append' || kind === 'heartbeat';
    const vote = isOwnTerm ? from : kind === 'voteResponse' && message.granted ? to : null;
    for (const stored of [this.recovery.hardState, this.votes]) {
      assert.ok(stored !== null && stored.term >= term, `${sent}, but its term is not durable`);
      assert.ok(
        vote === null || stored.term > term || stored.vote === vote,
        `${sent}, but its vote is not durable`,
      );
    }
    if (kind === 'lostLog') assert.ok(this.showsLoss, `${sent}, but its quarantine is not durable`);
    if (kind !== 'appendAck' || message.rejected) return;
    const entry = { index: message.match, term: leadersTerm(message.match) };
    // An ack may wait in a socket while a later leader replaces the entry.
    const isReplaced = (this.recovery.termRuns.at(-1)?.term ?? 0) > term;
    assert.ok(
      this.holds(entry) || isReplaced,
      `${sent}, but entry ${entry.index}/${entry.term} is not durable`,
    );
  }
}
