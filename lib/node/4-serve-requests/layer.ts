import { MemoryGuard } from './shortage/memory-guard.ts';
import { Activation } from './members/activation.ts';
import { BaselineGate } from './members/baseline-gate.ts';
import { Membership } from './members/membership.ts';
import { NodeShortage } from './shortage/shortages.ts';
import { Admission } from './writes/admission.ts';
import { EmptyPolls } from './empty-polls.ts';
import { DecodingLimit } from './decoding-limit.ts';
import { CommitInterest } from './reads/commit-interest.ts';
import { EarlyCalls } from './writes/early-calls.ts';
import { Forwarder } from './forwarding/forwarder.ts';
import { PendingReads } from './reads/pending-reads.ts';
import { ReadLevels } from './reads/read-levels.ts';
import { ReadRouter } from './read-router.ts';
import { Waiters } from './reads/waiters.ts';
import { WaitingQueries } from './reads/waiting-queries.ts';
import { Services } from './services/services.ts';
import { ApplyLayer } from '../3-apply-writes/layer.ts';
import type { ResolvedOptions } from '../0-base/options/options.ts';
import type { OpenedNode } from '../0-base/opened/opened-node.ts';
import type { ServiceDefinition } from './services/node-service.ts';
import type { DeferredWrites } from './writes/deferred-writes.ts';

/** Admits, forwards and answers the requests of clients. */
export abstract class ServeLayer extends ApplyLayer {
  readonly memory: MemoryGuard = new MemoryGuard(this, this.environment.ram);
  readonly forwarder: Forwarder = new Forwarder(this);
  readonly reads: PendingReads = new PendingReads(this);
  readonly levels: ReadLevels = new ReadLevels(this);
  readonly waiting: WaitingQueries = new WaitingQueries(this);
  readonly readRouter: ReadRouter = new ReadRouter(this);
  readonly commitInterest: CommitInterest = new CommitInterest(this);
  readonly waiters: Waiters = new Waiters(this);
  readonly earlyCalls: EarlyCalls = new EarlyCalls(this);
  readonly baseline: BaselineGate = new BaselineGate(this);
  readonly activation: Activation = new Activation(this);
  readonly shortage: NodeShortage = new NodeShortage(this);
  readonly decodingLimit: DecodingLimit = new DecodingLimit(this, this.environment.ram?.heapLimitBytes);
  readonly admission: Admission = new Admission(this);
  readonly deferredWrites: DeferredWrites = this.admission.deferred;
  readonly polls: EmptyPolls = new EmptyPolls(this);
  readonly membership: Membership = new Membership(this);
  readonly services: Services;

  constructor(options: ResolvedOptions, opened: OpenedNode, services: readonly ServiceDefinition[]) {
    super(options, opened);
    this.services = new Services(this, services);
  }
}
