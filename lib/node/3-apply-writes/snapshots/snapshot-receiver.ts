import { copyBytes } from '../../../../protocol/byte-writer.ts';
import { Lane, PeerKind, SnapshotStatus } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { peerFrame } from '../../../../protocol/peer/peer-frame.ts';
import {
  CHUNK_HEADER_BYTES,
  decodeSnapshotChunk,
  encodeSnapshotAck,
  type SnapshotChunk,
  type SnapshotManifest,
} from '../../../../protocol/peer/peer-transfer.ts';
import type { Index, NodeId, SnapshotMeta, Term } from '../../../core/types.ts';
import type { SnapshotWriter, StoredSnapshot } from '../../../log/log-store.ts';
import { decodePageList, pageBytesOf } from '../../../log/pages/named-pages.ts';
import { eventChannel } from '../../../util/diagnostics.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { HookGroup, PeerFrames } from '../../0-base/hooks/hooks.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import type { Applier } from '../apply/applier.ts';
import type { RaftTimeline } from '../../0-base/loop/raft-timeline.ts';
import type { EntryCache } from '../../2-batch-writes/entry-cache.ts';
import type { StateRepair } from './state-repair.ts';
import type { Progress } from './transfer-notices.ts';
import { readAll } from './snapshot-content.ts';
import type { AnswerCheck } from '../answers/answer-check.ts';
import type { Resignations } from '../../1-sensors/peers/resignations.ts';

export interface ReceivingDeps extends Pick<
  CommonDeps,
  'core' | 'holds' | 'log' | 'transport' | 'state' | 'logger' | 'runtime'
> {
  readonly answers: Pick<AnswerCheck, 'admits'>;
  readonly resignations: Pick<Resignations, 'hasResigned'>;
  readonly timeline: Pick<RaftTimeline, 'add'>;
  readonly space: Pick<SpaceGuard, 'known' | 'freeBytes' | 'markBytes'>;
  readonly stateRepair: Pick<StateRepair, 'isOptional' | 'takesFrom' | 'wants'>;
}

/** Called when a whole snapshot is durable here. Resolves to whether the state is now at least as new. */
type Install = (snapshot: StoredSnapshot) => Promise<boolean>;

const NO_PAGES = new Uint8Array(0);

interface Staging {
  readonly manifest: SnapshotManifest;
  /** Size of the content and the page files. */
  readonly totalBytes: number;
  from: NodeId;
  writer: SnapshotWriter;
  /** Content up to this offset has arrived. */
  offset: number;
  /** How many sweeps have found that more of an incomplete chunk had arrived. */
  advances: number;
  /** The bytes received on the sender's bulk lane, as of its last whole frame or the last sweep. */
  laneBytes: number;
}

/**
 * Receives a snapshot. The received part is kept when the connection or the leader changes: if another node offers the
 * same snapshot (index, term, digest and page files), the transfer continues where the last one stopped.
 */
export class SnapshotReceiver {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.snapshotChunk],
    handle: (from, _kind, ...frame) => this.chunk(from, decodeSnapshotChunk(...frame), ...frame),
  };
  /** A snapshot of this entry or a later one is installed even if the log has its entries. Set by `SnapshotShortcut`. */
  shortcutIndex: Index = Infinity;
  /** How long the last installation took; 0 if there was none. */
  installMs = 0;
  readonly #deps: ReceivingDeps;
  readonly #install: Install;
  #staging: Staging | null = null;
  /** A completely received snapshot that is being made durable and installed. */
  #finishing: Staging | null = null;
  /** Runs all steps one after the other, in the order in which the frames came. */
  #chain: Promise<void> = Promise.resolve();
  #queuedBytes = 0;
  /** Memory of chunks that have been written. */
  #spare: Uint8Array[] = [];
  /** The last snapshot for which there was no space. */
  #refused: { readonly index: number; readonly neededBytes: number } | null = null;

  constructor(deps: ReceivingDeps, install: Install) {
    this.#deps = deps;
    this.#install = install;
  }

  get isReceiving(): boolean {
    return this.#staging !== null || this.#finishing !== null;
  }

  /** The size of a snapshot that this node needs and has no space for; else 0. */
  get refusedBytes(): number {
    const { space, state } = this.#deps;
    const { index = 0, neededBytes = 0 } = this.#refused ?? {};
    return index > state.appliedIndex && neededBytes > space.freeBytes && !this.isReceiving ? neededBytes : 0;
  }

  /** How much of a snapshot has arrived; null unless one is being received or installed. */
  get arrival(): { readonly offset: number; readonly totalBytes: number } | null {
    return this.#finishing ?? this.#staging;
  }

  /** Null unless a snapshot with page files is arriving. */
  get progress(): Progress | null {
    const staging = this.#finishing ?? this.#staging;
    if (staging?.manifest.pageList === undefined) return null;
    const { advances, from, manifest, offset } = staging;
    return {
      advances,
      from,
      index: manifest.meta.index,
      offset: staging === this.#finishing ? Infinity : offset,
    };
  }

  begin(from: NodeId, manifest: SnapshotManifest): void {
    const isFromLeader = this.#isFromLeader(from, manifest.leaderTerm);
    this.#enqueue(async () => {
      const isAsked = this.#deps.stateRepair.takesFrom(from, manifest.meta.index);
      if (isFromLeader || isAsked || (this.#staging?.from === from && this.#isStaged(manifest)))
        await this.#begin(from, manifest);
    });
  }

  /** `bytes[start, end)` is the whole frame; its content is copied. */
  chunk(from: NodeId, chunk: SnapshotChunk, bytes: Uint8Array, start: number, end: number): void {
    // A gap would stall the transfer, so this includes the chunks of a deposed leader.
    const isAwaited = this.progress?.from === from || this.#deps.stateRepair.takesFrom(from, chunk.index);
    if (!this.#isFromLeader(from, chunk.leaderTerm) && !isAwaited) return;
    // A correct sender keeps to its window. Memory is not wasted on another one.
    if (this.#queuedBytes > 16 << 20) return;
    const length = end - start - CHUNK_HEADER_BYTES;
    const spare = this.#spare.pop();
    const memory = spare !== undefined && spare.length >= length ? spare : new Uint8Array(length);
    const content = memory.subarray(0, length);
    copyBytes(bytes, start + CHUNK_HEADER_BYTES, end, content, 0);
    this.#queuedBytes += content.length;
    this.#enqueue(async () => {
      this.#queuedBytes -= content.length;
      await this.#chunk(from, chunk, content);
      if (this.#staging !== null) this.#spare.push(memory);
    });
  }

  /** Called for each whole frame on a bulk lane. Frames of other kinds must not keep a stuck transfer alive. */
  heardBulk(from: NodeId): void {
    if (this.#staging?.from === from)
      this.#staging.laneBytes = this.#deps.transport.receivedBytes(from, Lane.bulk);
  }

  /**
   * Called periodically. Tells the leader that a slow chunk, or the installation of a large snapshot, is not stuck. Drops an
   * interrupted transfer once the log has everything that is in it, because the snapshot would add nothing.
   */
  sweep(): void {
    const { core } = this.#deps;
    const finishing = this.#finishing;
    if (finishing !== null) {
      this.#ack(finishing.from, finishing.manifest.meta, finishing.offset, SnapshotStatus.more);
    }
    const staging = this.#staging;
    if (staging !== null) this.#ackSlowChunk(staging);
    // The log of a node in quarantine may lack entries that the node knows to be committed.
    if (staging === null || core.quarantined || staging.manifest.meta.index > core.commitIndex) return;
    const { index } = staging.manifest.meta;
    if (this.#deps.stateRepair.wants(index) || index >= this.shortcutIndex) return;
    this.#enqueue(async () => {
      if (this.#staging === staging) await this.#drop();
    });
  }

  /** Drops the snapshot that is arriving, and tells its sender to stop. */
  abandon(): void {
    const staging = this.#staging;
    this.#enqueue(async () => {
      if (staging === null || this.#staging !== staging) return;
      this.#ack(staging.from, staging.manifest.meta, 0, SnapshotStatus.busy);
      await this.#drop();
    });
  }

  async close(): Promise<void> {
    await this.#chain;
    // If the disk does not delete the file now, the next start will.
    await this.#drop().catch(() => undefined);
  }

  /** On a narrow link, one chunk can take longer than its sender waits for an ack. */
  #ackSlowChunk(staging: Staging): void {
    const bytes = this.#deps.transport.receivedBytes(staging.from, Lane.bulk);
    if (bytes <= staging.laneBytes) return;
    staging.laneBytes = bytes;
    staging.advances++;
    this.#ack(staging.from, staging.manifest.meta, staging.offset, SnapshotStatus.more);
  }

  #isFromLeader(from: NodeId, leaderTerm: Term): boolean {
    const { core, resignations } = this.#deps;
    if (leaderTerm === 0 || leaderTerm < core.term || resignations.hasResigned(from, leaderTerm))
      return false;
    core.snapshotTraffic(from, leaderTerm);
    return true;
  }

  #enqueue(step: () => Promise<void>): void {
    this.#chain = this.#chain.then(step).catch(async () => {
      // The disk failed, or the received data was damaged. Forget the snapshot; the leader starts over.
      const staging = this.#staging;
      await this.#drop().catch(() => undefined);
      if (staging) this.#ack(staging.from, staging.manifest.meta, 0, SnapshotStatus.busy);
    });
  }

  #isStaged(manifest: SnapshotManifest): boolean {
    const { meta } = manifest;
    const old = this.#staging?.manifest;
    return (
      old?.digest === manifest.digest &&
      old.meta.index === meta.index &&
      old.meta.term === meta.term &&
      Buffer.compare(old.pageList ?? NO_PAGES, manifest.pageList ?? NO_PAGES) === 0
    );
  }

  async #begin(from: NodeId, manifest: SnapshotManifest): Promise<void> {
    const { meta } = manifest;
    if (!this.#deps.answers.admits(from, manifest)) return;
    if (!this.#isStaged(manifest)) await this.#drop();
    const staging = (this.#staging ??= await this.#create(from, manifest));
    staging.from = from;
    this.heardBulk(from);
    this.#ack(from, meta, staging.offset, SnapshotStatus.more);
    if (staging.totalBytes === staging.offset) await this.#commit(staging);
  }

  async #chunk(from: NodeId, chunk: SnapshotChunk, content: Uint8Array): Promise<void> {
    const staging = this.#staging;
    // Two nodes may send different snapshots of the same entry.
    if (staging?.from !== from) return;
    const {
      manifest: { meta },
      totalBytes,
    } = staging;
    if (chunk.index !== meta.index || chunk.term !== meta.term || chunk.offset !== staging.offset) return;
    if (chunk.offset + content.length > totalBytes)
      throw new RangeError('the snapshot has more bytes than its sender announced');
    await staging.writer.write(content);
    staging.offset += content.length;
    this.#ack(from, meta, staging.offset, SnapshotStatus.more);
    if (staging.offset === totalBytes) await this.#commit(staging);
  }

  async #commit(staging: Staging): Promise<void> {
    const { meta, digest } = staging.manifest;
    this.#staging = null;
    this.#spare = [];
    this.#finishing = staging;
    let status: SnapshotStatus = SnapshotStatus.damaged;
    try {
      // This unpins the page files of the previous snapshot. See `RepairConstraints`.
      const stored = await staging.writer.commit(digest);
      status = SnapshotStatus.busy;
      const startedMs = this.#deps.runtime.now();
      if (await this.#install(stored)) {
        status = SnapshotStatus.installed;
        this.installMs = this.#deps.runtime.now() - startedMs;
      }
    } finally {
      this.#finishing = null;
      this.#record(status === SnapshotStatus.installed ? 'installed' : 'could not install', staging);
      this.#ack(staging.from, meta, staging.offset, status);
    }
  }

  async #create(from: NodeId, manifest: SnapshotManifest): Promise<Staging> {
    const { core, holds, log, stateRepair, space, state } = this.#deps;
    const { meta, sizeBytes, pageList = NO_PAGES, damagedSlots } = manifest;
    try {
      const theirs = decodePageList(pageList);
      if (theirs === null) throw new RangeError('the list of page files is malformed');
      const totalBytes = sizeBytes + pageBytesOf({ pages: theirs });
      const mayLose = (damagedSlots?.length ?? 0) > 0;
      if (!mayLose && space.known && totalBytes + space.markBytes > space.freeBytes)
        core.dropDamagedLog(manifest.leaderTerm);
      if (theirs.length > 0) this.#checkRoom(meta, totalBytes);
      const isCurrent = stateRepair.wants(meta.index) && core.termAt(meta.index) === meta.term;
      if (mayLose && isCurrent && stateRepair.isOptional)
        throw new CordwoodError('BUSY', 'the offered snapshot contains damaged data');
      const slots = new Set(damagedSlots);
      const damagedFiles = [{ number: 0, slot: 0 }, ...theirs].flatMap(({ number, slot }) =>
        slots.has(slot) ? number : [],
      );
      const offer = { from, index: meta.index, bytes: totalBytes, isLogCurrent: isCurrent, damagedFiles };
      if (mayLose && holds.stopsDamagedInstall(offer))
        throw new CordwoodError(
          'BUSY',
          'this node must save a copy of its state before it installs a damaged snapshot',
        );
      const pages = theirs.map((file) => ({ ...file, number: state.pager.reserveNumber() }));
      const writer = await log.snapshots.create(meta, { afterBytes: sizeBytes, pages, damagedSlots });
      this.#record('began to receive', { from, manifest });
      return { manifest, totalBytes, from, writer, offset: 0, advances: 0, laneBytes: Infinity };
    } catch (error) {
      // Without an answer, the leader would wait until its timeout.
      this.#ack(from, meta, 0, SnapshotStatus.busy);
      throw error;
    }
  }

  /**
   * Refuses a snapshot that does not fit, because each attempt would fill the disk. The old state must stay
   * until the new one is complete: no other node may have it intact.
   */
  #checkRoom({ index }: SnapshotMeta, neededBytes: number): void {
    const { logger, space } = this.#deps;
    if (!space.known || neededBytes <= space.freeBytes) return;
    const text =
      "there is no space for the leader's snapshot beside this node's own data: free up space on its disk";
    if (index !== this.#refused?.index) logger.error({ neededBytes, freeBytes: space.freeBytes }, text);
    this.#refused = { index, neededBytes };
    throw new CordwoodError('DISK_FULL', text);
  }

  async #drop(): Promise<void> {
    const staging = this.#staging;
    this.#staging = null;
    this.#spare = [];
    if (staging !== null) this.#record('stopped receiving', staging);
    await staging?.writer.abort();
  }

  #record(action: string, { from, manifest }: Pick<Staging, 'from' | 'manifest'>): void {
    this.#deps.timeline.add(
      'snapshot',
      `${action} a snapshot up to index ${manifest.meta.index} from node ${from}`,
    );
  }

  #ack(to: NodeId, { index, term }: SnapshotMeta, nextOffset: number, status: SnapshotStatus): void {
    const { core, transport } = this.#deps;
    const ack = { currentTerm: core.term, index, term, nextOffset, status };
    transport.send(to, Lane.data, peerFrame(encodeSnapshotAck, ack));
    transport.flush();
  }
}

const installedChannel = eventChannel('cordwood:snapshot:installed');

/** The components that an installation changes. */
interface InstallDeps extends Pick<
  CommonDeps,
  'core' | 'log' | 'state' | 'clock' | 'options' | 'wake' | 'failed'
> {
  readonly cache: EntryCache;
  readonly applier: Applier;
  readonly stateRepair: Pick<StateRepair, 'wants'>;
  readonly receiver: Pick<SnapshotReceiver, 'shortcutIndex'>;
  readonly components: Pick<HookGroup, 'snapshotInstalled'>;
}

/**
 * Replaces the state with a leader's snapshot that is durable here. Resolves to whether the state is now at least as
 * new. With `rewinds`, it is the node's own snapshot, to which the state goes back.
 */
export async function installSnapshot(
  stored: StoredSnapshot,
  deps: InstallDeps,
  rewinds = false,
): Promise<boolean> {
  const { clock, core, log, state, cache, applier, options } = deps;
  const { meta } = stored;
  const isRepair = rewinds || deps.stateRepair.wants(meta.index);
  // The shortcut may be given up while the snapshot is opened, and the log then be applied beyond it.
  const replacesState = (): boolean =>
    isRepair || (meta.index >= deps.receiver.shortcutIndex && meta.index > applier.applied);
  if (log.snapshots.latest !== stored || (meta.index <= core.commitIndex && !replacesState()))
    return core.commitIndex >= meta.index;
  // Open the snapshot before the installation begins, because a started installation must be completed. If the disk
  // fails here, nothing has changed yet.
  const reader = await log.snapshots.open(stored);
  // This node's own snapshot of the same entry may have taken the name.
  if (reader.snapshot.digest !== stored.digest || !core.beginInstall(meta, replacesState())) {
    await reader.close();
    return core.commitIndex >= meta.index;
  }
  options.logger.info(
    { index: meta.index, term: meta.term },
    rewinds ? 'reloading the snapshot in order to replay the log' : 'installing a snapshot',
  );
  try {
    await state.restoreWithPages(readAll(reader, options.runtime), reader.snapshot.pages ?? []);
    if (state.appliedIndex !== meta.index)
      throw new CordwoodError(
        'SNAPSHOT_DAMAGED',
        `the snapshot holds the state at index ${state.appliedIndex}, not ${meta.index}`,
      );
  } catch (error) {
    // The old state may be partly replaced, so nothing can be served from it.
    deps.failed(error as Error);
    return false;
  } finally {
    await reader.close();
  }
  clock.observe(state.timeMs);
  const keepsLog = core.termAt(meta.index) === meta.term;
  // A member that is down may need the older entries to catch up, and then supply the page.
  core.snapshotInstalled(rewinds);
  if (!keepsLog) cache.reset(meta.index + 1);
  const previousIndex = applier.applied;
  applier.reset(meta.index);
  deps.components.snapshotInstalled(rewinds, previousIndex);
  if (!rewinds && installedChannel.hasSubscribers)
    installedChannel.publish({ node: options.id, index: meta.index, term: meta.term });
  if (keepsLog && !rewinds) log.compact(meta.index);
  deps.wake();
  return true;
}
