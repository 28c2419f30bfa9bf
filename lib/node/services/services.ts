import type { Index, NodeId } from '../../core/types.ts';
import { holdersOf } from '../../machine/router.ts';
import type { SnapshotView } from '../../machine/state-machine.ts';
import { everyStep } from '../../util/every-step.ts';
import type { Finding } from '../../util/finding.ts';
import type { Sink } from '../loop/replies.ts';
import type { WaitLimits } from '../loop/turn-loop.ts';
import { noWork } from './no-work.ts';
import {
  SERVICE,
  type AdminOp,
  type BackupStatus,
  type FrameHandler,
  type NodeService,
  type ServiceDefinition,
  type ServiceDeps,
  type ServiceStatus,
} from './node-service.ts';
import { unownedJournal } from './unowned-journal.ts';

type Having<Hook extends keyof NodeService> = Required<Pick<NodeService, Hook>>;

/** The services of one node. Each method calls the hook of the same name on all that have it, in their order. */
export class Services {
  readonly adminOps: ReadonlyMap<string, AdminOp>;
  readonly #byName: ReadonlyMap<string, NodeService>;
  readonly #all: readonly NodeService[];
  readonly #journalOwner: NodeService;
  // These are asked in every turn, so the services without the hook are left out beforehand.
  readonly #turning: readonly Having<'turn'>[];
  readonly #timed: readonly Having<'nextTurnMs'>[];
  readonly #peerFrames: ReadonlyMap<number, Having<'peerFrames'>['peerFrames']['handle']>;
  readonly #clientFrames: ReadonlyMap<number, Having<'clientFrames'>['clientFrames']['handle']>;

  constructor(node: ServiceDeps, ofNode: readonly ServiceDefinition[]) {
    const ofParts = [...holdersOf(node.machine, SERVICE)].map(({ machine }) => machine[SERVICE]);
    const given = [...new Set([...ofNode, ...ofParts])];
    if (!given.some(({ name }) => name === noWork.name)) given.push(noWork);
    const [owner = unownedJournal, second] = given.filter(({ journal }) => journal !== undefined);
    if (second !== undefined)
      throw new Error(`the services ${owner.name} and ${second.name} claim the journal`);
    const definitions = given.includes(owner) ? given : [...given, owner];
    this.#byName = uniqueMap(definitions.map((one) => [one.name, one.create(node)]));
    this.#all = [...this.#byName.values()];
    this.#journalOwner = this.#byName.get(owner.name)!;
    this.#turning = this.#having('turn');
    this.#timed = this.#having('nextTurnMs');
    this.#peerFrames = byKind(this.#having('peerFrames').map(({ peerFrames }) => peerFrames));
    this.#clientFrames = byKind(this.#having('clientFrames').map(({ clientFrames }) => clientFrames));
    this.adminOps = uniqueMap(this.#all.flatMap(({ adminOps = {} }) => Object.entries(adminOps)));
  }

  named(name: string): NodeService | undefined {
    return this.#byName.get(name);
  }

  async start(): Promise<void> {
    for (const service of this.#having('start')) await service.start();
  }

  turn(nowMs: number): void {
    for (const service of this.#turning) service.turn(nowMs);
  }

  nextTurnMs(): number {
    let dueMs = Infinity;
    for (const service of this.#timed) dueMs = Math.min(dueMs, service.nextTurnMs());
    return dueMs;
  }

  /** Returns false if no service handles frames of this kind. */
  handlePeerFrame(from: NodeId, kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const handle = this.#peerFrames.get(kind);
    handle?.(from, kind, bytes, start, end);
    return handle !== undefined;
  }

  /** Returns false if no service handles frames of this kind. */
  handleClientFrame(kind: number, bytes: Uint8Array, start: number, end: number, sink: Sink): boolean {
    const handle = this.#clientFrames.get(kind);
    handle?.(bytes, start, end, sink);
    return handle !== undefined;
  }

  peerUp(peer: NodeId): void {
    for (const service of this.#all) service.peerUp?.(peer);
  }

  peerDown(peer: NodeId): void {
    for (const service of this.#all) service.peerDown?.(peer);
  }

  checkRemoval(leaving: readonly NodeId[]): void {
    for (const service of this.#all) service.checkRemoval?.(leaving);
  }

  async prepareRemoval(leaving: readonly NodeId[], limits: WaitLimits): Promise<void> {
    for (const service of this.#having('prepareRemoval')) await service.prepareRemoval(leaving, limits);
  }

  async ready(limits: WaitLimits): Promise<void> {
    for (const service of this.#having('ready')) await service.ready(limits);
  }

  async checkFiles(): Promise<void> {
    for (const service of this.#having('checkFiles')) await service.checkFiles();
  }

  async settleFiles(): Promise<boolean> {
    let isUnchecked = false;
    for (const service of this.#having('settleFiles')) if (await service.settleFiles()) isUnchecked = true;
    return isUnchecked;
  }

  *findings(onlyCheap = false): Generator<Finding> {
    for (const service of this.#having('findings')) yield* service.findings(onlyCheap);
  }

  /** Returns the status of the service with this name; null if there is none, or it has no status. */
  statusOf(name: string): ServiceStatus | null {
    return this.#byName.get(name)?.status?.() ?? null;
  }

  /** Returns the status of each service that holds data, by its name. */
  metrics(): Record<string, ServiceStatus> {
    const metrics: Record<string, ServiceStatus> = {};
    for (const name of this.#byName.keys()) {
      const status = this.statusOf(name);
      if (status !== null && status.names > 0) metrics[name] = status;
    }
    return metrics;
  }

  memoryBytes(): number {
    let bytes = 0;
    for (const service of this.#all) bytes += service.memoryBytes?.() ?? 0;
    return bytes;
  }

  backup(): SnapshotView | null {
    return this.#journalOwner.backup?.() ?? null;
  }

  backupVersion(): number | null {
    return this.#journalOwner.backupVersion?.() ?? null;
  }

  isBackupPartial(): boolean {
    return this.#journalOwner.isBackupPartial?.() ?? false;
  }

  /** `Infinity` if no service needs any. */
  keepsLogAfter(): Index {
    let index = Infinity;
    for (const service of this.#all) index = Math.min(index, service.keepsLogAfter?.() ?? Infinity);
    return index;
  }

  backupStatus(): BackupStatus | undefined {
    return this.#having('backupStatus')[0]?.backupStatus();
  }

  async vacuum(): Promise<void> {
    for (const service of this.#having('vacuum')) await service.vacuum();
  }

  async leave(): Promise<void> {
    for (const service of this.#having('leave')) await service.leave();
  }

  stop(): void {
    for (const service of this.#all) service.stop?.();
  }

  /** Closes all services, even if one of them fails to. */
  close(): Promise<void> {
    return everyStep(this.#having('close').map((service) => () => service.close()));
  }

  #having<Hook extends keyof NodeService>(hook: Hook): Having<Hook>[] {
    return this.#all.filter((service) => service[hook] !== undefined) as Having<Hook>[];
  }
}

function byKind<Args extends unknown[]>(
  handlers: readonly FrameHandler<Args>[],
): Map<number, (...args: Args) => void> {
  return uniqueMap(handlers.flatMap(({ kinds, handle }) => kinds.map((kind) => [kind, handle] as const)));
}

/** With a plain `Map`, the second service to claim something would silently take it from the first. */
function uniqueMap<Key, Value>(entries: readonly (readonly [Key, Value])[]): Map<Key, Value> {
  const map = new Map<Key, Value>();
  for (const [key, value] of entries) {
    if (map.has(key)) throw new Error(`two services claim ${String(key)}`);
    map.set(key, value);
  }
  return map;
}
