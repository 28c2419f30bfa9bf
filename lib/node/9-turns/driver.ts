import { Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { DiskSpace } from '../../log/disk/disk.ts';
import type { UnsyncedNames } from '../../log/log-store.ts';
import { pageFilePath } from '../../log/pages/page-directory.ts';
import { inOrder, type NodeCloseHooks } from '../../util/close-hooks.ts';
import { everyStep } from '../../util/every-step.ts';
import { warning } from '../../util/finding.ts';
import { tell } from '../../util/listeners.ts';
import { soon } from '../../util/runtime.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import { stateHolds } from '../0-base/holds/state-holds.ts';
import type { Submit } from '../2-batch-writes/pipeline.ts';
import { STOPPING, waitUntil } from '../0-base/loop/turn-loop.ts';
import { stayForWorkers } from '../6-maintenance/stay-for-workers.ts';
import { failureOf, type NodeFailure } from '../0-base/node-failure.ts';
import type { ResolvedOptions } from '../0-base/options/options.ts';
import { reasonOfDamage } from '../7-repair/data/pages/read-faults.ts';
import type { ServiceDefinition } from '../4-serve-requests/services/node-service.ts';
import type { OpenedNode } from '../0-base/opened/opened-node.ts';
import type { LogNews } from './early-events.ts';
import { Components } from '../0-base/hooks/components.ts';
import { HOOK_ORDER } from './order.ts';
import { TurnsLayer } from './layer.ts';
import { isDisposable } from '../../machine/dispose.ts';
import { closeMachine } from '../0-base/opened/machine-owner.ts';
import { abandonedWorkEnded } from '../../machine/shared/abandoned-work.ts';
import { Cause } from '../0-base/loop/cause.ts';
import { Agenda } from './agenda.ts';

/**
 * The components of a node, which together execute what the core decides. `Turn` and `PeerEvents` drive them.
 *
 * Each numbered folder of lib/node adds its components in a `layer.ts`, whose class extends the one below. A component
 * receives this one object, but with the type of its own layer, so a dependency on a higher layer does not compile. It
 * reaches upwards only by registering a `NodeHold`, and is called from above through `NodeHooks`.
 *
 * Components are constructed in the order of their fields, from the lowest layer: a constructor may use only earlier
 * ones, and must not call a callback.
 */
export class Driver extends TurnsLayer implements CommonDeps, LogNews {
  readonly components: Components = new Components(
    Object.entries(this).filter(([, value]) => !this.given.has(value)),
    HOOK_ORDER,
  );
  readonly agenda: Agenda = new Agenda(this.loop, this.components, this.options.heartbeatMs / 2);

  /** Why the node failed; null if it has not. */
  failure: NodeFailure | null = null;
  readonly #failureListeners = new Set<(error: NodeFailure) => void>();
  #closing: Promise<void> | null = null;
  #markClosed = (): void => undefined;
  /** Resolves when the node has stopped, for whatever reason. */
  readonly closed: Promise<void> = new Promise((resolve) => (this.#markClosed = resolve));

  constructor(options: ResolvedOptions, opened: OpenedNode, services: readonly ServiceDefinition[]) {
    super(options, opened, services);
    for (const hold of stateHolds(this.core, this.state)) this.holds.register(hold);
    this.holds.assertComplete();
    this.state.pager.onWork = this.wake;
    this.state.pager.onDamage = (file, offset) =>
      this.snapshots.renew({
        file: pageFilePath('.', file),
        offset,
        reason: reasonOfDamage(this.state.pager, file, offset),
      });
    this.replies.whyNoLeader = () => this.view.whyNoLeader();
    this.joiningNodes.listen(({ succeeds }) => {
      if (succeeds === this.incarnation) this.leadership.makeWay().catch(this.failed);
      return {};
    });
  }

  /**
   * Called when the write `ticket` is durable. `forMs`: how long it has been durable. `acked`: the last ticket whose
   * ack has left.
   */
  onDurable(ticket: number, forMs: number, acked: number): void {
    this.loop.wakeFor(Cause.log);
    this.records.durableTicket = ticket;
    this.health.durable(ticket, forMs);
    try {
      this.core.durable(ticket, acked);
    } catch (error) {
      // No turn would catch this error. A violated invariant must stop the node, not the process around it.
      this.failed(error as Error);
    }
  }

  /** Called when the log has checked how much space the disk has. */
  onSpace(space: DiskSpace): void {
    this.loop.notice();
    this.reclaimer.measured();
    this.spaceWatcher.measured(space);
  }

  onUnsynced(where: UnsyncedNames): void {
    const text =
      'this file system cannot make file names durable: after a power cut, files created shortly before it may ' +
      'be missing. Keep the data on a local disk';
    this.logger.warn({ ...where }, text);
    this.view.addFindings(() => [warning('disk', 'SETUP', text)]);
  }

  /**
   * Calls `listener` when the node fails, or soon after this call if it already has. The returned function removes the
   * listener.
   */
  whenFailed(listener: (error: NodeFailure) => void): () => void {
    const { failure } = this;
    this.#failureListeners.add(listener);
    if (failure !== null)
      soon(() => {
        if (this.#failureListeners.delete(listener)) listener(failure);
      });
    return () => this.#failureListeners.delete(listener);
  }

  /**
   * Stops the node at once and logs the reason, because its disk or its machine can no longer be trusted. Nothing
   * further is acknowledged.
   */
  onFailure(thrown: Error): void {
    if (this.failure !== null || this.loop.stopped) return;
    const error = (this.failure = failureOf(thrown));
    // Do this first, so that the node stops whatever a logger or a listener does, even while it transfers leadership in
    // order to close.
    if (this.#closing !== null) this.#stop();
    this.#shutDown(false).catch((err: unknown) => this.logger.error({ err }, 'the node could not be closed'));
    this.logger.error({ err: error }, 'the node stops');
    tell(this.#failureListeners, error);
    // Listeners added by the logger have already been called.
    this.#failureListeners.clear();
  }

  /** The order in which a node closes. It serves as usual until `#shutDown`. Servers close their ports after `closed`. */
  close(hooks: NodeCloseHooks, transfer: boolean): Promise<void> {
    const sinceMs = this.runtime.now();
    const leaving = inOrder(
      () => hooks.run(), // Workers end first, because a handler may use any local client.
      () => hooks.clients.run(), // Leader tasks abort, and local clients complete their commands.
      () => (transfer ? stayForWorkers(this, sinceMs) : undefined), // Other nodes do the same.
      () => hooks.servers.run(), // Servers have served until now, and complete their HTTP and RESP commands.
    );
    return leaving?.then(() => this.#shutDown(transfer)) ?? this.#shutDown(transfer);
  }

  /** Leaves the cluster in order if `transfer` is set, ends the turns, and saves and releases everything. A failure begins here. */
  #shutDown(transfer: boolean): Promise<void> {
    this.readRouter.close();
    const { fileWatch } = this;
    const checksFiles = fileWatch.isActive && this.failure === null;
    this.#closing ??= everyStep([
      ...(transfer && checksFiles ? [() => fileWatch.leave()] : []),
      ...(transfer && this.failure === null ? [() => this.#resign()] : []),
      () => this.#stop(),
      () => this.leaderWatch.stepDown(),
      // Services are checked, too, and must still be open for that.
      ...(checksFiles ? [() => fileWatch.saveServices()] : []),
      () => this.components.close(),
      () => this.transport.close(),
      () => this.#takeLastSnapshot(),
      ...(checksFiles ? [() => this.#checkLastFiles()] : []),
      () => this.answerRecorder?.close(),
      () => this.#saveRecentChanges(),
      ...(isDisposable(this.machine)
        ? [() => abandonedWorkEnded(this.runtime), () => closeMachine(this.machine, this.logger)]
        : []),
      // Release the directory only when nothing here can write to it any more.
      () =>
        this.log
          .close()
          .then(() =>
            this.environment.release(
              this.failure === null ? (file) => this.state.pager.isPinned(file) : undefined,
            ),
          ),
      () => this.options.slot?.release(),
      () => this.leaderWatch.end(),
      () => this.#markClosed(),
    ]);
    return this.#closing;
  }

  /** Announces the stop, and transfers leadership if this node has it. Services go first, because they may need a leader. */
  async #resign(): Promise<void> {
    await this.services.leave();
    const isPaged = this.state.savesByReference;
    if (this.answers.isOfUser || isPaged) await this.lastEntries.awaitLeader();
    const hasLed = this.core.role === 'leader';
    await this.stops.leave();
    // Report the last sum: a peer that agrees with it can vouch for this node's answers while this node is
    // down.
    if (this.answers.isOfUser) this.reportSender.send();
    // Wait for the peers to confirm this node's answers. After its last snapshot, the node could no longer
    // show them, and nodes with other code might outvote it.
    const limits = { deadlineMs: this.loop.now + this.options.electionTimeoutMs };
    if (!this.answers.isConfirmed)
      await waitUntil(this.loop, () => this.answers.isConfirmed, limits, '').catch(() => undefined);
    // A leader has applied what it answered. Its successor may run new code, whose entries would put this state in doubt.
    if (this.answers.isOfUser ? !hasLed : isPaged && this.core.role !== 'leader')
      await this.lastEntries.apply();
    if (this.answers.isOfUser) await this.lastEntries.awaitVerdict();
    await this.rounds.leave();
  }

  /** Ends all turns. Every waiting client gets a correct answer about the outcome of its request. */
  #stop(): void {
    this.services.stop();
    if (this.loop.stopped) return;
    const refuse: Submit = (...run) => this.replies.refuseRun(...run, Status.shuttingDown, STOPPING);
    try {
      this.pipeline.abandon(STOPPING);
      this.pipeline.reroute(refuse);
      this.polls.passOn(refuse);
      this.admission.refuseHeld(refuse);
      this.reads.refuseAll(Status.shuttingDown, STOPPING);
      this.waiting.refuseAll(Status.shuttingDown, STOPPING);
      this.waiters.refuseAll(new CordwoodError('SHUTTING_DOWN', STOPPING));
      if (this.core.leader !== 0) this.forwarder.lost(this.core.leader);
      // A former leader that is stopping may still owe responses.
      this.forwarder.expire(Infinity);
      this.admin.relay.close();
      this.replies.flush();
      this.transport.flush();
    } finally {
      // Code that still asks this node for its state must not see it as the leader.
      this.core.stepDown();
      this.loop.stop();
      this.transfers.stop();
      this.admission.releaseWaiters();
      this.loop.callWatchers();
    }
  }

  async #takeLastSnapshot(): Promise<void> {
    if (this.failure === null && !this.holds.stopsLastSnapshot)
      await this.snapshots.takeLast(this.fileWatch.needsSnapshot);
  }

  #saveRecentChanges(): void {
    const isTrusted = this.failure === null && !this.holds.stopsLastSnapshot && !this.core.installing;
    if (isTrusted && !this.space.low) this.environment.recentChanges?.save(this.state);
  }

  /** The stop does not fail, because programs may delete a directory that they no longer need before they close its node. */
  async #checkLastFiles(): Promise<void> {
    await this.fileWatch.saveState(() => this.#takeLastSnapshot());
    const { loss } = this.fileWatch;
    if (loss === null || this.failure !== null) return;
    this.failure = failureOf(loss);
    this.logger.error({ err: loss }, 'the node has stopped while some of its files were missing or damaged');
  }
}
