import { PeerKind, Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { decodeMerged } from '../../../protocol/peer/peer-merged.ts';
import type { Index, MergedDecision, NodeId } from '../../core/types.ts';
import type { LogStore } from '../../log/log-store.ts';
import { MergedData, type MergedView, replicaId } from '../../merge/index.ts';
import { type Finding, info, problem, warning } from '../../util/finding.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { CommonParts } from '../common-parts.ts';
import { describeDamage } from '../guards/quarantine-guard.ts';
import type { Replies } from '../loop/replies.ts';
import type { Activation } from '../members/activation.ts';
import { readNewest, writeSnapshot } from '../snapshots/snapshot-content.ts';
import type { AnswersSoon } from './held-answers.ts';
import { Journal, JOURNAL_TERM, readJournal } from './journal.ts';
import { LastChanges } from './last-changes.ts';
import { MergedDecisions } from './merged-decisions.ts';
import { JournalCompaction, loadMerged, type MergedState, saveMerged, snapshotMeta } from './merged-files.ts';
import { MergedRequests, type WriteRefusal } from './merged-requests.ts';
import { type LaneProbes, MergedSync } from './merged-sync.ts';
import { RememberedKeys } from './remembered-keys.ts';

interface OpenMergedParts extends Pick<
  CommonParts,
  'id' | 'runtime' | 'logger' | 'transport' | 'core' | 'loop'
> {
  readonly probes: LaneProbes;
  readonly replies: Replies;
  readonly answersSoon: AnswersSoon;
  /** Whether no other node can have a copy of the data. */
  readonly isAlone: boolean;
  /** Nodes that are connected and understand merged data. */
  readonly peers: () => readonly NodeId[];
  /** Members whose latest changes may be missing here. */
  readonly unheard: () => readonly NodeId[];
  readonly refusal: (removes: boolean) => WriteRefusal | null;
  readonly activation: Pick<Activation, 'activate'>;
}

/** The message about a directory that was copied or restored. */
const olderCopy = 'the merged data comes from an older copy of the directory';

/** The merged data of a node that has some: in memory, in its journal, and its exchange with other nodes. */
export class OpenMerged {
  readonly data: MergedData;
  readonly sync: MergedSync;
  readonly decisions: MergedDecisions;
  readonly lastChanges: LastChanges;
  readonly requests: MergedRequests;
  readonly compaction: JournalCompaction;
  readonly #parts: OpenMergedParts;
  readonly #store: LogStore;
  readonly #state: MergedState;
  readonly #journal: Journal;
  /** Why a part of the data may be missing until other nodes have sent it; null if nothing was damaged. */
  readonly damage: string | null;
  /** Nodes that have seen the same changes but have another state. */
  readonly differing: Set<NodeId> = new Set();
  /** Whether another node has seen changes of this one that are not in its files. */
  isOlderCopy: boolean = false;

  /**
   * Reads the data from the disk. Every start creates a new replica in the merged data, so no change number is ever
   * used twice.
   */
  static async open(store: LogStore, parts: OpenMergedParts): Promise<OpenMerged> {
    const { id, runtime } = parts;
    const words = Uint32Array.of(runtime.random(), runtime.random(), runtime.random());
    const replica = replicaId(id, new Uint8Array(words.buffer));
    const state: MergedState = { data: new MergedData({ replica }), keys: new RememberedKeys() };
    const { damage, lastIndex } = await recoverMerged(store, state, parts);
    return new OpenMerged(store, state, parts, damage, lastIndex);
  }

  private constructor(
    store: LogStore,
    state: MergedState,
    parts: OpenMergedParts,
    damage: string | null,
    lastIndex: number,
  ) {
    const { id, logger, runtime } = parts;
    const { data } = state;
    this.#parts = parts;
    this.#store = store;
    this.#state = state;
    this.data = data;
    this.damage = damage;
    const journal = new Journal(store, runtime, lastIndex, {
      durable: (batch) => {
        batch.answers.release(parts.replies);
        this.sync.spread(batch.ownChanges());
      },
      settled: () => {
        parts.replies.flush();
        this.compaction.turn();
      },
    });
    this.#journal = journal;
    this.sync = new MergedSync({
      ...parts,
      data,
      journal,
      heard: (member, question) => {
        if (member !== id) this.#lookForOlderCopy(member, question);
        this.decisions.heard(member, question);
        this.lastChanges.heard(member, question);
      },
      differs: (peer) => {
        if (!this.differing.has(peer))
          logger.error({ peer }, `merged data differs from that of node ${peer}`);
        this.differing.add(peer);
      },
      keepHouse: () => this.#keepHouse(),
    });
    this.decisions = new MergedDecisions({ ...parts, data, decide: (decision) => this.#decide(decision) });
    this.lastChanges = new LastChanges({ ...parts, data, isEqual: (peer) => this.sync.isEqual(peer) });
    this.compaction = new JournalCompaction({
      store,
      journal,
      state,
      runtime,
      failed: (err) => logger.error({ err }, 'the journal of the merged data could not be shortened'),
    });
    this.requests = new MergedRequests({
      ...parts,
      state,
      journal,
      changed: () => this.sync.changed(),
      answers: () => parts.answersSoon.take(),
    });
  }

  /** Size of the merged data on the disk. */
  get diskBytes(): number {
    const { logBytes, snapshotBytes } = this.#store.stats;
    return logBytes + snapshotBytes;
  }

  /** Returns the problems with the merged data since the start of the node. */
  findings(): Finding[] {
    const { compaction, damage, differing, isOlderCopy } = this;
    const findings: Finding[] = [];
    if (damage !== null) {
      const message = `a part of the merged data was damaged, and what only this node had of it is lost: ${damage}`;
      findings.push(warning('disk', 'MERGED_DAMAGED', message));
    }
    if (compaction.failure !== null) {
      const message = `the journal of the merged data grows, because no snapshot of it could be taken: ${compaction.failure.message}`;
      findings.push(warning('disk', 'SNAPSHOT_FAILED', message));
    }
    if (isOlderCopy) {
      const message = `${olderCopy}; the other nodes have sent what was missing`;
      findings.push(info('disk', 'MERGED_OLDER', message));
    }
    for (const peer of differing) {
      const message = `merged data differs from that of node ${peer}, although both have seen the same changes`;
      findings.push(problem('peer', 'MERGED_DIFFERS', message, { peer }));
    }
    return findings;
  }

  /** Returns a view of the current data, for a backup. */
  save(): MergedView {
    return saveMerged(this.#state);
  }

  /** Called when the log has written everything up to `ticket` to the disk. */
  durable(ticket: number): void {
    this.#journal.durable(ticket);
  }

  /** Handles a frame of another node. Throws `PROTOCOL_ERROR`. */
  take(from: NodeId, kind: number, bytes: Uint8Array, start: number, end: number): void {
    const content = decodeMerged(bytes, start, end);
    if (kind === PeerKind.mergedQuestion) {
      // The leader keeps the question longer than the frame exists, so it is copied.
      this.sync.answer(from, Uint8Array.from(bytes.subarray(content, end)));
      return;
    }
    const { changed, next } = this.data.receive(bytes, content, end);
    if (changed) {
      this.#journal.hear(bytes, content, end);
      this.sync.changed();
    }
    if (next !== null) this.sync.ask(from, next);
  }

  lost(peer: NodeId): void {
    this.decisions.lost(peer);
    this.sync.lost(peer);
  }

  #lookForOlderCopy(peer: NodeId, question: Uint8Array): void {
    if (this.isOlderCopy || !this.data.hasForgotten(question)) return;
    this.isOlderCopy = true;
    this.#parts.logger.warn(
      { peer },
      `${olderCopy}: node ${peer} knows later changes of this node, and sends them. Nothing is counted twice`,
    );
  }

  #decide({ number, what }: MergedDecision): void {
    const record = this.data.decide(number, what);
    // If the decisions before this one are missing, it cannot be applied yet, and another node will send it.
    if (record !== null) this.#journal.batch.changes.bytes(record);
    this.sync.changed();
  }

  /** Called when nothing more reaches the disk: waiting clients learn that the outcome of their requests is unknown. */
  fail(): void {
    this.#journal.abandon(({ answers }) => {
      answers.refuse(this.#parts.replies, Status.unknown, 'the disk of this node has failed');
    });
    this.#parts.replies.flush();
  }

  /** Waits until everything is on the disk, and closes the files. */
  async close(): Promise<void> {
    this.sync.close();
    await this.#journal.synced();
    await this.compaction.close();
    await this.#store.close();
  }

  #keepHouse(): boolean {
    const { batch } = this.#journal;
    const at = batch.changes.position;
    const hasMore = this.data.step(batch.changes);
    batch.madeHere(at);
    return hasMore;
  }
}

/**
 * Reads the merged data from the disk. If a part of it is damaged, the rest is kept, and other nodes send their copies
 * of the missing part.
 *
 * @throws CordwoodError `LOG_DAMAGED` if there is no other node
 */
async function recoverMerged(
  store: LogStore,
  state: MergedState,
  { runtime, logger, isAlone }: OpenMergedParts,
): Promise<{ readonly damage: string | null; readonly lastIndex: Index }> {
  const { damage, doubt, lastIndex, prevIndex } = store.recovery;
  if (damage !== null && isAlone) {
    const text =
      'the merged data is damaged and no other node has a copy: cordwood recover keeps what can be read of it';
    throw new CordwoodError('LOG_DAMAGED', `${text}: ${describeDamage(damage)}`);
  }
  const loaded = await readNewest(store.snapshots, runtime, (pieces) => loadMerged(state, pieces));
  for await (const { changes, notes } of readJournal(store, Math.max(loaded, prevIndex) + 1, lastIndex)) {
    state.data.receive(changes, 0, changes.length);
    state.keys.read(notes);
  }
  const found = damage ?? doubt;
  if (found === null) return { damage: null, lastIndex };
  const text = describeDamage(found);
  logger.error(
    { reason: text },
    'a part of the merged data was damaged: the other nodes send what they have of it',
  );
  const next =
    damage === null ? lastIndex : await startAnew(store, state, runtime, Math.max(loaded, lastIndex) + 1);
  await store.setQuarantine(null);
  return { damage: text, lastIndex: next };
}

/** Replaces a damaged journal with a snapshot of the data that could be read. */
async function startAnew(
  store: LogStore,
  state: MergedState,
  runtime: Runtime,
  index: Index,
): Promise<Index> {
  await writeSnapshot(store.snapshots, snapshotMeta(index), saveMerged(state), { runtime });
  store.append({
    ticket: 0,
    hardState: { term: JOURNAL_TERM, vote: 0 },
    resetTo: { index, term: JOURNAL_TERM },
    first: 0,
    last: 0,
    records: [],
  });
  return index;
}
