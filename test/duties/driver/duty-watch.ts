import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import type { Persist } from '../../../lib/core/effects.ts';
import { hasDamagedLog } from '../../../lib/core/recovery/quarantine.ts';
import type { RecoveryStep } from '../../../lib/core/recovery/steps.ts';
import type { EntryId, Message, NodeId, Term } from '../../../lib/core/types.ts';
import type { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import type { LogWrite } from '../../../lib/log/log-store.ts';
import type { Driver } from '../../../lib/node/9-turns/driver.ts';
import { Lane, PeerKind, SnapshotStatus } from '../../../protocol/constants.ts';
import { decodeMessage, isMessageKind } from '../../../protocol/peer/peer-codec.ts';
import { peerFrameKind } from '../../../protocol/peer/peer-frame.ts';
import {
  decodeSnapshotAck,
  decodeSnapshotBegin,
  decodeSnapshotChunk,
} from '../../../protocol/peer/peer-transfer.ts';
import { afterPowerCut, DurableState } from '../support/durable-state.ts';
import { entryOf, type History } from '../support/history.ts';

export const DATA = 'data';

/** Calls `check` with the arguments of each call of a method, before the method runs. */
export function before<T, Name extends keyof T>(
  object: T,
  name: Name,
  check: T[Name] extends (...args: infer Args) => unknown ? (...args: Args) => void : never,
): void {
  const method = object[name] as (...args: unknown[]) => unknown;
  object[name] = ((...args: unknown[]) => (check(...args), method.apply(object, args))) as T[Name];
}

/**
 * Compares what a driver tells its core, its log and its peers with the truth. It watches every case, so a duty is checked
 * wherever it arises, and not only in the case that was written for it.
 */
export class DutyWatch {
  /** The logs of the scripted leaders, by term. */
  readonly leaderLogs: Map<Term, History> = new Map();
  /** The last report of the log. */
  reported: readonly [ticket: number, acked: number] = [0, 0];
  /** The number of requests to the log whose answers have not reached the node. */
  readonly pending: Record<'read' | 'offer' | 'rebuild' | 'setQuarantine', number> = {
    read: 0,
    offer: 0,
    rebuild: 0,
    setQuarantine: 0,
  };
  /** The frame that the node is handling. */
  incoming: readonly [from: NodeId, frame: Uint8Array] = [0, new Uint8Array(0)];
  /** The node may catch an error that is thrown at it, so the first one is kept. */
  violation: Error | null = null;
  readonly #disk: MemoryDisk;
  #driver!: Driver;
  #durable: DurableState | null = null;
  readonly #unwritten: Persist[] = [];
  readonly #ledTerms = new Set([0]);

  constructor(disk: MemoryDisk) {
    this.#disk = disk;
    for (const sync of ['datasync', 'syncDirectory'] as const)
      before(disk, sync, () => void (this.#durable = null));
  }

  get durable(): DurableState {
    return (this.#durable ??= new DurableState(afterPowerCut(this.#disk), DATA));
  }

  attach(driver: Driver): void {
    this.#driver = driver;
    this.#watchWrites(driver);
    this.#watchSnapshots(driver);
    this.#watchRecovery(driver);
    const { core, runtime } = driver;
    before(core, 'clock', (nowMs) => this.#must(nowMs === runtime.now(), 'the core is told a wrong time'));
    before(core, 'receive', (...given) => {
      const [from, frame] = this.incoming;
      this.#must(
        isDeepStrictEqual(given, [from, decodeMessage(frame, 0, frame.length)]),
        'the core gets another message than has arrived',
      );
    });
    for (const name of ['tick', 'dropLease', 'readIndex'] as const)
      before(core, name, () => this.#must(core.state.nowMs === runtime.now(), `${name} uses an old time`));
  }

  /** Called with each frame that the node sends. Returns its message, if it has one. */
  sending(to: NodeId, lane: Lane, frame: Uint8Array): Message | null {
    try {
      const whole = [frame, 0, frame.length] as const;
      const kind = peerFrameKind(frame, 0);
      if (isMessageKind(kind)) return this.#checkMessage(to, lane, decodeMessage(...whole));
      if (kind === PeerKind.snapshotAck) {
        const { index, status } = decodeSnapshotAck(...whole);
        assert.ok(
          status !== SnapshotStatus.installed || index <= this.#driver.core.commitIndex,
          'nothing was installed',
        );
      } else if (kind === PeerKind.snapshotBegin || kind === PeerKind.snapshotChunk) {
        const { leaderTerm } = (kind === PeerKind.snapshotBegin ? decodeSnapshotBegin : decodeSnapshotChunk)(
          ...whole,
        );
        assert.ok(
          this.#ledTerms.has(leaderTerm),
          `a snapshot names the node as the leader of term ${leaderTerm}`,
        );
      }
    } catch (error) {
      this.violation ??= error as Error;
    }
    return null;
  }

  /** Called when no step is left: the core, the disk and the driver's own records must agree. */
  checkAtRest(): void {
    const { applier, cache, core, registry, state } = this.#driver;
    assert.deepEqual(this.#unwritten, [], 'a write of the core has not reached the log');
    assert.ok(!core.installing, 'an installation has not ended');
    assert.equal(cache.last, core.lastIndex, 'the records in memory end elsewhere than the log');
    assert.equal(applier.applied, state.appliedIndex, 'the state is not at the applied index');
    assert.ok(applier.applied <= core.commitIndex, 'an uncommitted entry was applied');
    if (!core.quarantined) assert.deepEqual(registry.config, core.config, 'the peers are not the members');
    if (!core.quarantined) assert.ok(!this.durable.showsLoss, 'a node with a loss is not in quarantine');
    if (!core.quarantined)
      assert.equal(this.#driver.quarantine.reason, null, 'a second loss would not be marked');
    if (hasDamagedLog(core.state)) return;
    for (let index = core.prevIndex; index <= core.lastIndex; index++)
      assert.ok(this.durable.holds({ index, term: core.termAt(index) }), `the disk lacks entry ${index}`);
  }

  #checkMessage(to: NodeId, lane: Lane, message: Message): Message {
    const { core, id } = this.#driver;
    const log = this.leaderLogs.get(message.term) ?? [];
    this.durable.checkMessage(id, to, message, (index) =>
      index > log.length ? -1 : entryOf(log, index).term,
    );
    if (message.kind === 'appendAck' || message.kind === 'lostLog')
      assert.equal(lane, Lane.data, 'an old ack could arrive after lostLog');
    if (message.kind !== 'append') return message;
    this.#ledTerms.add(message.term);
    for (const [i, term] of [message.prevTerm, ...message.entries.map(({ term }) => term)].entries())
      if (message.prevIndex + i >= core.prevIndex)
        assert.equal(term, core.termAt(message.prevIndex + i), 'an append differs from the log');
    return message;
  }

  #watchWrites({ core, log, records }: Driver): void {
    before(records, 'evict', (index) =>
      this.#must(index <= core.durableIndex, 'a record may leave memory before it is durable'),
    );
    const drain = core.drain.bind(core);
    core.drain = () => {
      const effects = drain();
      if (effects.persist !== null) this.#unwritten.push(effects.persist);
      return effects;
    };
    const text = ({ ticket, hardState, resetTo, first, last, ack }: Persist | LogWrite): string =>
      JSON.stringify([ticket, hardState, resetTo?.index, resetTo?.term, first, last, ack?.term, ack?.match]);
    before(log, 'append', (write) => {
      const wanted = this.#unwritten.shift();
      this.#must(
        wanted !== undefined && text(wanted) === text(write),
        'the log gets another write than the core has asked for',
      );
    });
    before(core, 'durable', (ticket, acked = 0) =>
      this.#must(
        ticket <= this.reported[0] && acked <= this.reported[1],
        'the core is told more than the log has reported',
      ),
    );
    before(log, 'checkFiles', (index) =>
      this.#must(index <= core.commitIndex, 'an uncommitted entry is recorded as committed'),
    );
  }

  #watchSnapshots({ applier, core, log, state }: Driver): void {
    const mayDrop = (index: number): void => {
      this.#must(index <= this.durable.snapshotIndex, 'entries are dropped without a durable snapshot');
      this.#must(index <= applier.applied, 'entries are dropped before they are applied');
      this.#must(index <= (core.state.installing?.index ?? Infinity), 'entries are dropped during a rewind');
    };
    before(core, 'compact', mayDrop);
    before(log, 'compact', mayDrop);
    before(core, 'beginInstall', ({ index }) =>
      this.#must(index <= this.durable.snapshotIndex, 'a snapshot is installed before it is durable'),
    );
    before(core, 'snapshotInstalled', () =>
      this.#must(state.appliedIndex === core.state.installing?.index, "the state is not the snapshot's"),
    );
    before(applier, 'advance', () =>
      this.#must(!core.installing, 'entries are applied during an installation'),
    );
    before(log.snapshots, 'create', (meta, incoming) => {
      if (incoming !== undefined) return;
      this.#must(
        meta.index === state.appliedIndex && !core.installing,
        'a snapshot is not of the applied state',
      );
      this.#must(
        this.durable.holds(meta) && this.durable.recovery.hardState.term === core.term,
        'a snapshot is ahead of the log',
      );
      this.#must(
        meta.config === core.configAt(meta.index).config,
        'a snapshot has the configuration of another entry',
      );
    });
  }

  #watchRecovery({ core, log, logRepair, registry }: Driver): void {
    let step: RecoveryStep | null = null;
    const recover = core.recover.bind(core);
    core.recover = (members) => {
      this.#must(
        logRepair.members.every((id) => members.includes(id)),
        'the core is not told of all members',
      );
      return (step = recover(members));
    };
    before(log, 'rebuild', ({ end }) => {
      this.#must(
        this.pending.rebuild === 0 && core.state.quarantine?.keepsLog === true,
        'a log is rebuilt that the core does not keep',
      );
      this.#must(
        end === undefined || (step?.kind === 'rebuild' && isSame(end, step.end)),
        'the core has chosen another end',
      );
    });
    for (const name of ['keepDamagedLog', 'abandonRepair'] as const)
      before(core, name, () => this.#must(this.pending.rebuild === 0, `${name} is called during a rebuild`));
    before(log, 'setQuarantine', () =>
      this.#must(this.pending.setQuarantine === 0, 'two changes of the mark overlap'),
    );
    before(log, 'setQuarantine', (reason) =>
      this.#must(
        reason !== null || core.state.quarantine?.isOver === true,
        'the mark is cleared during a quarantine',
      ),
    );
    before(core, 'enterQuarantine', () =>
      this.#must(
        this.durable.showsLoss || registry.eviction !== null,
        'a quarantine begins before its mark is durable',
      ),
    );
    for (const name of ['markCleared', 'logRebuilt'] as const)
      before(core, name, () =>
        this.#must(!this.durable.showsLoss, `${name} is called while the disk shows a loss`),
      );
  }

  #must(holds: boolean, otherwise: string): void {
    if (!holds) this.violation ??= new Error(otherwise);
  }
}

const isSame = (a: EntryId, b: EntryId): boolean => a.index === b.index && a.term === b.term;
