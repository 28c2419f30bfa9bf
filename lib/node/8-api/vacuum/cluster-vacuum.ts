import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeAdminRequest, frameFlags } from '../../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { decodeFields } from '../../../../protocol/msgpack/msgpack.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import { checkOptions, signal, timeMs, wholeNumber } from '../../../util/check-options.ts';
import { pause, throwIfAborted } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import { STOPPING, type WaitLimits } from '../../0-base/loop/turn-loop.ts';
import type { ReadRouter } from '../../4-serve-requests/read-router.ts';
import { type NodeVacuum, POLL_MS, type VacuumProgress } from './node-vacuum.ts';
import type { AdminRelay } from '../admin-relay.ts';

export interface VacuumOptions {
  /** The `index` of an earlier result: waits for that vacuum, and begins one only on members that have not had it. */
  readonly index?: number | undefined;
  /** How long to wait. The members continue afterwards. Default: a minute. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface VacuumResult {
  /** Whether all members are done. */
  readonly done: boolean;
  /** The vacuum removes what was deleted up to this entry of the log. */
  readonly index: number;
  /**
   * `running`: the vacuum continues automatically. `failed`: ask again once the `reason` is gone. A member
   * that is `done` has no reason.
   */
  readonly members: readonly {
    readonly id: number;
    readonly state: 'done' | 'running' | 'failed';
    readonly reason: string | null;
  }[];
}

export interface ClusterVacuumDeps extends Pick<
  CommonDeps,
  'connected' | 'core' | 'electionTimeoutMs' | 'id' | 'loop' | 'runtime' | 'state'
> {
  readonly readRouter: Pick<ReadRouter, 'barrier'>;
  readonly nodeVacuum: Pick<NodeVacuum, 'ask'>;
  readonly admin: { readonly relay: Pick<AdminRelay, 'ask' | 'detach'> };
}

const SILENT = 'the node does not respond';

/** Asks all members for a vacuum, and then how far they have come. Any node can do that. */
export class ClusterVacuum {
  readonly #deps: ClusterVacuumDeps;

  constructor(deps: ClusterVacuumDeps) {
    this.#deps = deps;
  }

  async run(options: VacuumOptions): Promise<VacuumResult> {
    checkOptions(options, { index: wholeNumber(1), timeoutMs: timeMs, signal });
    const { core, loop, state } = this.#deps;
    const limits = { deadlineMs: loop.now + (options.timeoutMs ?? 60_000), signal: options.signal };
    await this.#catchUp(limits);
    const { index = state.appliedIndex } = options;
    if (index > state.appliedIndex)
      throw new CordwoodError(
        'BAD_OPTION',
        `no vacuum had the index ${index}: omit the index to start a new vacuum`,
      );
    const members = await Promise.all(
      core.config.members.map(async ({ id }) => ({
        id,
        ...(await this.#follow(id, index, options.index === undefined, limits)),
      })),
    );
    return { done: members.every((member) => member.state === 'done'), index, members };
  }

  /**
   * Waits for a read barrier, and retries on `BUSY`: a repair refuses reads briefly, and clients do not retry
   * admin requests.
   */
  async #catchUp(limits: WaitLimits): Promise<void> {
    const { electionTimeoutMs, loop, runtime } = this.#deps;
    for (;;)
      try {
        await this.#deps.readRouter.barrier(limits);
        return;
      } catch (error) {
        const isBusy = CordwoodError.is(error) && error.code === 'BUSY';
        if (!isBusy || loop.now + electionTimeoutMs >= limits.deadlineMs) throw error;
        await pause(runtime, electionTimeoutMs / 2, limits.signal);
      }
  }

  async #follow(id: NodeId, index: Index, isNew: boolean, limits: WaitLimits): Promise<VacuumProgress> {
    const { connected, electionTimeoutMs, loop, nodeVacuum, runtime } = this.#deps;
    let last: VacuumProgress | null = null;
    for (
      let heardMs = loop.now, pauseMs = POLL_MS;
      ;
      pauseMs = Math.min(2 * pauseMs, electionTimeoutMs / 2)
    ) {
      throwIfAborted(limits.signal);
      if (loop.stopped) throw new CordwoodError('SHUTTING_DOWN', STOPPING);
      const progress =
        id === this.#deps.id ? nodeVacuum.ask(index, isNew) : await this.#ask(id, index, isNew);
      if (progress !== null) {
        // An earlier attempt has failed, and its reason may be gone.
        isNew = progress.state === 'failed' && last === null && !isNew;
        [last, heardMs] = [progress, loop.now];
        if (progress.state !== 'running' && !isNew) return progress;
      } else if (!connected.has(id) && loop.now - heardMs > electionTimeoutMs)
        return { state: 'failed', reason: SILENT };
      if (loop.now >= limits.deadlineMs) return progress ?? { state: 'failed', reason: SILENT };
      await pause(runtime, Math.min(pauseMs, limits.deadlineMs - loop.now), limits.signal);
    }
  }

  /** Resolves to null if the peer does not answer. */
  async #ask(peer: NodeId, index: Index, isNew: boolean): Promise<VacuumProgress | null> {
    const { admin, electionTimeoutMs, runtime } = this.#deps;
    const out = new ByteWriter(64);
    encodeAdminRequest(out, 0, { op: 'vacuumNode', index, isNew });
    const client: Sink = { out, flush: () => undefined };
    let cancel = (): void => undefined;
    const response = await new Promise<Uint8Array | null>((resolve) => {
      cancel = runtime.timer(electionTimeoutMs, () => resolve(null));
      admin.relay.ask(peer, out.take(), client, resolve);
    });
    cancel();
    admin.relay.detach(client);
    const status = response === null ? Status.unknown : frameFlags(response, 0);
    if (status !== Status.ok) return null;
    const fields = decodeFields(response!, FRAME_HEADER_BYTES, response!.length, 'vacuumNode');
    const state = fields.string('state');
    if (state === 'done') return { state, reason: null };
    return { state: state === 'running' ? state : 'failed', reason: String(fields.get('reason')) };
  }
}
