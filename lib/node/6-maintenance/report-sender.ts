import { Lane } from '../../../protocol/constants.ts';
import { peerFrame } from '../../../protocol/peer/peer-frame.ts';
import { encodeReport, type PeerReport } from '../../../protocol/peer/peer-report.ts';
import type { Config, NodeId } from '../../core/types.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { AnswerCheck } from '../3-apply-writes/answers/answer-check.ts';
import type { Health } from '../1-sensors/health/health.ts';
import type { MemoryGuard } from '../4-serve-requests/shortage/memory-guard.ts';
import type { SpaceGuard } from '../1-sensors/disk-space/space-guard.ts';
import { Cause, type Causes } from '../0-base/loop/cause.ts';

/**
 * If nothing changes, a report is repeated after this many election timeouts. A peer that connects gets one at once.
 */
const QUIET_TIMEOUTS = 60;
/** A change of free disk space is reported in steps of this size. */
const ROOM_STEP_BYTES = 64 << 20;

export interface ReportSenderDeps extends Pick<
  CommonDeps,
  'core' | 'transport' | 'options' | 'reports' | 'connected'
> {
  readonly space: Pick<SpaceGuard, 'low' | 'full' | 'freeBytes' | 'refusesCaches'>;
  readonly memory: Pick<MemoryGuard, 'full' | 'refusesCaches'>;
  readonly health: Pick<Health, 'unwell'>;
  readonly answers: Pick<AnswerCheck, 'lastIndex' | 'lastSum' | 'isOfUser'>;
}

/**
 * Reports this node's state to the other nodes: its disk space, whether it is well, and the sum of its answers to all
 * commands so far.
 */
export class ReportSender {
  readonly wakesOn: Causes = Cause.state;
  readonly #deps: ReportSenderDeps;
  /** The last report, when it was sent, and to the members of which configuration. */
  #told: PeerReport = {
    low: false,
    unwell: false,
    quarantined: false,
    freeBytes: 0,
    checkIndex: 0,
    answersHash: 0,
    identities: 0,
    memoryFull: false,
    room: { volumeId: 0, diskRefusesCaches: false, memoryRefusesCaches: false },
  };
  #toldMs = -Infinity;
  /** The term of the entry whose sum was reported. */
  #toldTerm = 0;
  #toldConfig: Config | null = null;

  constructor(deps: ReportSenderDeps) {
    this.#deps = deps;
  }

  nextVisitMs(): number {
    const { answers, options } = this.#deps;
    return answers.isOfUser && answers.lastIndex !== this.#told.checkIndex
      ? this.#toldMs + options.heartbeatMs
      : Infinity;
  }

  turn(): void {
    if (this.isUrgent) this.send();
  }

  /** Earlier reports did not reach the peer, and an unchanged report would not be repeated for a long time. */
  peerUp(): void {
    this.send();
  }

  /**
   * Whether a report must be sent at once. That is so when the node enters or leaves quarantine (a membership
   * change would count on its vote, or be refused for lack of it); when the server has read its identities
   * file (peers would assume that it has none); when its disk, memory or room for caches fills up or is
   * freed; and when its workers start or stop.
   *
   * A user's code may differ between nodes without a new version, so its sums are sent with every heartbeat,
   * and at once under a new leader. A difference should be found before another node answers clients, or is
   * restarted.
   */
  get isUrgent(): boolean {
    const { answers, core, memory, options, reports, space } = this.#deps;
    const isNewSum = answers.lastIndex !== this.#told.checkIndex;
    return (
      (isNewSum &&
        answers.isOfUser &&
        (options.runtime.now() - this.#toldMs >= options.heartbeatMs || this.#termOfSum > this.#toldTerm)) ||
      memory.full !== this.#told.memoryFull ||
      space.refusesCaches !== this.#told.room.diskRefusesCaches ||
      memory.refusesCaches !== this.#told.room.memoryRefusesCaches ||
      core.quarantined !== this.#told.quarantined ||
      (space.full !== (this.#told.room.diskRefusesEntries ?? false) && core.leader !== 0) ||
      reports.ownWork !== this.#told.work ||
      reports.ownIdentities !== this.#told.identities
    );
  }

  /**
   * Reports to all members if something has changed, or if the last report is old, because a node that was away must
   * get one eventually.
   */
  sendIfDue(now: number): void {
    const { answers, core, health, space, options } = this.#deps;
    const stepOf = (bytes: number): number => Math.floor(bytes / ROOM_STEP_BYTES);
    // A new configuration is also a reason to report: a new member may have connected before it was a member, and got
    // no report then.
    const isNews =
      space.low ||
      answers.lastIndex !== this.#told.checkIndex ||
      stepOf(space.freeBytes) !== stepOf(this.#told.freeBytes) ||
      health.unwell !== this.#told.unwell ||
      core.config !== this.#toldConfig;
    if (isNews || now - this.#toldMs >= QUIET_TIMEOUTS * options.electionTimeoutMs) this.send();
  }

  get #termOfSum(): number {
    return this.#deps.core.termAt(this.#deps.answers.lastIndex);
  }

  /** Reports to all members now. The report to the member `releases` has `PeerReport.released`. */
  send(releases?: NodeId): void {
    const { answers, core, transport, options, health, space, connected, reports, memory } = this.#deps;
    this.#toldMs = options.runtime.now();
    this.#toldConfig = core.config;
    if (answers.isOfUser) this.#toldTerm = this.#termOfSum;
    this.#told = {
      low: space.low,
      unwell: health.unwell,
      quarantined: core.quarantined,
      freeBytes: space.freeBytes,
      checkIndex: answers.lastIndex,
      answersHash: answers.lastSum,
      identities: reports.ownIdentities,
      memoryFull: memory.full,
      work: reports.ownWork,
      room: {
        volumeId: reports.ownVolumeId,
        diskRefusesCaches: space.refusesCaches,
        memoryRefusesCaches: memory.refusesCaches,
        diskRefusesEntries: space.full,
      },
    };
    for (const { id } of core.config.members) {
      if (id === options.id) continue;
      const report = { ...this.#told, stopping: reports.ownStopping, released: id === releases };
      if (transport.send(id, Lane.control, peerFrame(encodeReport, report))) continue;
      // The peer's queue is full, so the next check tries again. A node that is not connected gets a report when it
      // connects.
      if (connected.has(id)) this.#toldMs = -Infinity;
    }
  }
}
