import type { Levels, MemberAddress } from '../../protocol/client/client-codec.ts';
import type { RaftCore } from '../core/raft-core.ts';
import type { Term } from '../core/types.ts';
import type { Holdings } from '../machine/holdings.ts';
import type { ReplicatedState } from '../machine/sessions/replicated-state.ts';
import type { ReloadListener } from '../transport/certificates/certificate-store.ts';
import { NodeCloseHooks } from '../util/close-hooks.ts';
import type { Sink } from './0-base/loop/replies.ts';
import type { AdminOp, NodeService, ServiceStatus } from './4-serve-requests/services/node-service.ts';
import type { ReplicaView, ServerInternals } from './8-api/requests/internals.ts';
import { awaitsTransfer } from './8-api/status/awaits-transfer.ts';
import type { NodeWarnings } from './8-api/status/node-warnings.ts';
import type { Unready } from './8-api/status/readiness.ts';
import type { Telemetry } from './8-api/telemetry/telemetry.ts';
import type { Driver } from './9-turns/driver.ts';
import { flushAtExit } from './9-turns/flush-at-exit.ts';

/** What the rest of this package may use of a node, beyond its public members. */
export class NodeInternals implements ServerInternals {
  readonly closeHooks: NodeCloseHooks = new NodeCloseHooks();
  readonly holdings: Holdings;
  readonly replica: ReplicaView;
  readonly telemetry: Telemetry;
  /** For the simulator's checkers, which must not change it. */
  readonly core: RaftCore;
  /** For the simulator's checkers, which must not change it. */
  readonly state: ReplicatedState;
  /** Announces the node's findings; null if the node does not run on the system's files and network. */
  warnings: NodeWarnings | null = null;
  readonly #driver: Driver;

  constructor(driver: Driver) {
    this.#driver = driver;
    ({ core: this.core, state: this.state, telemetry: this.telemetry, machine: this.holdings } = driver);
    this.replica = driver.state;
    this.closeHooks.onPhase = (phase) => {
      driver.reports.ownWork = phase;
      driver.loop.wake();
    };
    this.closeHooks.onExit = () => flushAtExit(driver);
  }

  get levels(): Levels | null {
    return this.#driver.levelWatch.levels;
  }

  get clusterIdentity(): string | undefined {
    return this.#driver.cluster.clusterIdentity;
  }

  get restoredFrom(): string | undefined {
    return this.#driver.environment.parent;
  }

  get memberAddresses(): readonly MemberAddress[] {
    return this.#driver.leaderWatch.members;
  }

  get memoryLimitBytes(): number {
    return this.#driver.memory.limitBytes;
  }

  get isAwaitingTransfer(): boolean {
    return awaitsTransfer(this.#driver);
  }

  get adminOps(): ReadonlyMap<string, AdminOp> {
    return this.#driver.admin.ops;
  }

  /** For the simulator's checkers. */
  get isRewinding(): boolean {
    return this.#driver.dataRepair.isRewinding;
  }

  /** For the simulator. */
  get turns(): Pick<Driver, 'agenda' | 'core' | 'holds' | 'loop' | 'memory' | 'pipeline' | 'space'> {
    return this.#driver;
  }

  onLevels(listener: () => void): () => void {
    return this.#driver.levelWatch.on(listener);
  }

  onMemberAddresses(listener: () => void): () => void {
    return this.#driver.leaderWatch.onMembers(listener);
  }

  onCertificates(listener: ReloadListener): () => void {
    return this.#driver.environment.certificates?.onReload(listener) ?? ((): void => undefined);
  }

  queryNow(bytes: Uint8Array, start: number, end: number, sink: Sink): boolean {
    return this.#driver.readRouter.queryNow(bytes, start, end, sink);
  }

  service(name: string): NodeService | undefined {
    return this.#driver.services.named(name);
  }

  serviceStatus(name: string): ServiceStatus | null {
    return this.#driver.services.statusOf(name);
  }

  whyNotReady(): Unready {
    return this.#driver.readiness.firstFailure();
  }

  tellIdentities(hash: number): void {
    this.#driver.reports.ownIdentities = hash;
    this.#driver.loop.wake();
  }

  countFanOut(more: 1 | -1): void {
    this.#driver.waiting.countFanOut(more);
  }

  /** For a program in another thread: calls `listener` now and at each change of `LeadingTerm.term`. */
  followLeadingTerm(listener: (term: Term) => void): void {
    listener(this.#driver.leadingTerm.term);
    this.#driver.leadingTerm.on(listener);
  }

  /** Announces the node's findings from now on. */
  warnThrough(warnings: NodeWarnings): void {
    const { id, closed, view } = this.#driver;
    this.warnings = warnings;
    warnings.watch({ id, closed, findings: (onlyCheap) => view.currentFindings(onlyCheap) });
  }
}
