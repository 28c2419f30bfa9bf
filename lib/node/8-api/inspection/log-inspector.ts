import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeAdminRequest, frameFlags } from '../../../../protocol/client/client-codec.ts';
import {
  DEFAULT_LOG_ENTRIES,
  type EntryContent,
  type EntryState,
  type LogQuery,
  type LogReport,
  MAX_LOG_ENTRIES,
  missingLog,
  type NodeLog,
  type ReportedEntry,
} from '../../../../protocol/client/log-report.ts';
import { FRAME_HEADER_BYTES, Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { decodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { recordIndex, recordsIn, recordTerm } from '../../../../protocol/record.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { EntryCache } from '../../2-batch-writes/entry-cache.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import { EntryDescriber } from '../../4-serve-requests/inspection/entry-describer.ts';
import type { RaftTimeline } from '../../0-base/loop/raft-timeline.ts';
import { labelOf } from '../../../../protocol/cluster-label.ts';
import type { Applier } from '../../3-apply-writes/apply/applier.ts';
import type { AdminRelay } from '../admin-relay.ts';

/** The total size of the entries that one request decodes. It exceeds the largest entry under the default limits. */
const MAX_REQUEST_BYTES = 6 << 20;
/** The same limit for all concurrent requests. A node that resumes after a pause receives many requests at once. */
const MAX_CONCURRENT_BYTES = 3 * MAX_REQUEST_BYTES;
/** A node with a stalled disk must still report its role, before its peer gives up. */
const DISK_TIMEOUT_MS = 750;
const PEER_TIMEOUT_MS = 1_500;

const UNREAD: EntryContent = { kind: 'unread', lines: ['(content not read)'], more: 0 };

export interface LogInspectorDeps extends Pick<
  CommonDeps,
  'id' | 'cluster' | 'core' | 'log' | 'loop' | 'machine' | 'runtime' | 'transport' | 'connected'
> {
  readonly applier: Pick<Applier, 'applied'>;
  readonly cache: EntryCache;
  readonly timeline: RaftTimeline;
  readonly admin: { readonly relay: Pick<AdminRelay, 'ask' | 'detach'> };
}

/** Executes the admin operation `log`. It needs no leader, writes nothing, and does no work between requests. */
export class LogInspector {
  readonly #deps: LogInspectorDeps;
  #describer: EntryDescriber | undefined;
  /** The size of the entries being decoded, including disk reads that have outlasted their requests. */
  #pendingBytes = 0;

  constructor(deps: LogInspectorDeps) {
    this.#deps = deps;
  }

  async report({ node = this.#deps.id, from, limit = DEFAULT_LOG_ENTRIES }: LogQuery): Promise<LogReport> {
    if (limit > MAX_LOG_ENTRIES)
      throw new CordwoodError('MALFORMED', `limit must be at most ${MAX_LOG_ENTRIES}`);
    return node === this.#deps.id ? this.#ownReport(from, limit) : this.#askPeer(node, from, limit);
  }

  async #ownReport(from: Index | undefined, limit: number): Promise<NodeLog> {
    const { id, applier, cluster, connected, core, loop, timeline, transport } = this.#deps;
    loop.pollLog();
    const { role, term, lastIndex, durableIndex, commitIndex } = core;
    const firstIndex = core.prevIndex + 1;
    const entries: ReportedEntry[] = [];
    const first = Math.max(firstIndex, from ?? lastIndex - limit + 1);
    for (let index = first; index <= lastIndex && entries.length < limit; index++)
      entries.push({
        index,
        term: core.termAt(index),
        state: this.#stateOf(index),
        bytes: core.sizeAt(index),
        ...UNREAD,
      });
    const report: NodeLog = {
      id,
      state: 'up',
      ...labelOf(cluster),
      role,
      term,
      vote: core.vote || null,
      leader: core.leader || null,
      firstIndex,
      lastIndex,
      durableIndex,
      commitIndex,
      appliedIndex: applier.applied,
      peers: core.config.members
        .filter((member) => member.id !== id)
        .map((peer) => ({
          id: peer.id,
          clientAddress: transport.clientAddress(peer.id) || null,
          connected: connected.has(peer.id),
        })),
      entries,
      events: timeline.events,
    };
    const contents = await this.#readContents(from === undefined ? entries.toReversed() : entries);
    return { ...report, entries: entries.map((entry) => ({ ...entry, ...contents.get(entry.index) })) };
  }

  #stateOf(index: Index): EntryState {
    const { applier, core } = this.#deps;
    if (index <= applier.applied) return 'applied';
    if (index <= core.commitIndex) return 'committed';
    return index <= core.durableIndex ? 'stored' : 'writing';
  }

  /** Decodes consecutive entries, in the given order, until a size limit is reached. */
  async #readContents(entries: readonly ReportedEntry[]): Promise<Map<Index, EntryContent>> {
    const { cache, log, machine } = this.#deps;
    const describer = (this.#describer ??= new EntryDescriber(machine));
    const maxBytes = Math.min(MAX_REQUEST_BYTES, MAX_CONCURRENT_BYTES - this.#pendingBytes);
    const contents = new Map<Index, EntryContent>();
    const termsOnDisk = new Map<Index, number>();
    let totalBytes = 0;
    for (const { index, term, bytes } of entries) {
      if (totalBytes + bytes > maxBytes) break;
      totalBytes += bytes;
      // The memory of the cache is reused, so cached records must be decoded before the first await.
      const cached = cache.get(index);
      if (cached === undefined) termsOnDisk.set(index, term);
      else contents.set(index, describer.describe(cached.slab.bytes, cached.offset));
    }
    const readDisk = async (): Promise<void> => {
      if (termsOnDisk.size === 0) return;
      const { bytes } = await log.read(
        Math.min(...termsOnDisk.keys()),
        Math.max(...termsOnDisk.keys()),
        maxBytes,
      );
      for (const at of recordsIn(bytes)) {
        const index = recordIndex(bytes, at);
        // A new leader may have replaced the entry during the read.
        if (termsOnDisk.get(index) === recordTerm(bytes, at))
          contents.set(index, describer.describe(bytes, at));
      }
    };
    this.#pendingBytes += totalBytes;
    // The read fails if its entries have been compacted or truncated meanwhile. The log itself reports any damage.
    const reading = readDisk()
      .catch(() => undefined)
      .finally(() => (this.#pendingBytes -= totalBytes));
    await this.#within(DISK_TIMEOUT_MS, reading);
    return contents;
  }

  async #askPeer(peer: NodeId, from: Index | undefined, limit: number): Promise<LogReport> {
    const { relay } = this.#deps.admin;
    const out = new ByteWriter(64);
    encodeAdminRequest(out, 0, { op: 'log', from: from ?? null, limit });
    const client: Sink = { out, flush: () => undefined };
    const asked = new Promise<Uint8Array>((resolve) => relay.ask(peer, out.take(), client, resolve));
    const response = await this.#within(PEER_TIMEOUT_MS, asked);
    relay.detach(client);
    if (response === null) return missingLog(peer, 'silent');
    const status = frameFlags(response, 0);
    if (status === Status.ok) return decodeValue(response, FRAME_HEADER_BYTES) as NodeLog;
    return missingLog(peer, 'unreachable');
  }

  /** Resolves to null if `work` takes longer than `timeoutMs`. */
  #within<T>(timeoutMs: number, work: Promise<T>): Promise<T | null> {
    return new Promise((resolve, reject) => {
      const cancel = this.#deps.runtime.timer(timeoutMs, () => resolve(null));
      void work.then(resolve, reject).finally(cancel);
    });
  }
}
