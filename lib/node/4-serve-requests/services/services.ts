import type { Index, NodeId } from '../../../core/types.ts';
import { holdersOf } from '../../../machine/router.ts';
import type { SnapshotView } from '../../../machine/state-machine.ts';
import { everyStep } from '../../../util/every-step.ts';
import { byKind, having, type Having, HookGroup, uniqueMap } from '../../0-base/hooks/hooks.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import type { WaitLimits } from '../../0-base/loop/turn-loop.ts';
import { noWork } from './no-work.ts';
import {
  SERVICE,
  type AdminOp,
  type BackupStatus,
  type NodeService,
  type ServiceDefinition,
  type ServiceDeps,
  type ServiceStatus,
} from './node-service.ts';
import { unownedJournal } from './unowned-journal.ts';

/** The services of one node. Each method calls the hook of the same name on all that have it, in their order. */
export class Services extends HookGroup {
  readonly adminOps: ReadonlyMap<string, AdminOp>;
  readonly #byName: ReadonlyMap<string, NodeService>;
  readonly #all: readonly NodeService[];
  readonly #journalOwner: NodeService;
  readonly #clientFrames: ReadonlyMap<number, Having<NodeService, 'clientFrames'>['clientFrames']['handle']>;

  constructor(node: ServiceDeps, ofNode: readonly ServiceDefinition[]) {
    const ofParts = [...holdersOf(node.machine, SERVICE)].map(({ machine }) => machine[SERVICE]);
    const given = [...new Set([...ofNode, ...ofParts])];
    if (!given.some(({ name }) => name === noWork.name)) given.push(noWork);
    const [owner = unownedJournal, second] = given.filter(({ journal }) => journal !== undefined);
    if (second !== undefined)
      throw new Error(`the services ${owner.name} and ${second.name} claim the journal`);
    const definitions = given.includes(owner) ? given : [...given, owner];
    const byName = uniqueMap(definitions.map((one) => [one.name, one.create(node)]));
    const all = [...byName.values()];
    super(() => all);
    this.#byName = byName;
    this.#all = all;
    this.#journalOwner = this.#byName.get(owner.name)!;
    this.#clientFrames = byKind(this.#having('clientFrames').map(({ clientFrames }) => clientFrames));
    this.adminOps = uniqueMap(this.#all.flatMap(({ adminOps = {} }) => Object.entries(adminOps)));
    node.holds.register({ name: 'services', keepsLogAfter: () => this.#keepsLogAfter() });
  }

  named(name: string): NodeService | undefined {
    return this.#byName.get(name);
  }

  async start(): Promise<void> {
    for (const service of this.#having('start')) await service.start();
  }

  /** Returns false if no service handles frames of this kind. */
  handleClientFrame(kind: number, bytes: Uint8Array, start: number, end: number, sink: Sink): boolean {
    const handle = this.#clientFrames.get(kind);
    handle?.(bytes, start, end, sink);
    return handle !== undefined;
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
  #keepsLogAfter(): Index {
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

  #having<Hook extends keyof NodeService>(hook: Hook): Having<NodeService, Hook>[] {
    return having(this.#all, hook);
  }
}
