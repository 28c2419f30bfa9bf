import path from 'node:path';
import { formatAddress, parseAddress } from '../../../../protocol/address.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { NodeId } from '../../../core/types.ts';
import { unusable } from '../../../log/directory/data-directory.ts';
import type { Identity } from '../../../log/directory/identity.ts';
import { factoryOf } from '../../../machine/factories.ts';
import { loggerOf } from '../../../util/logger.ts';
import { chooseId, type Outlook, type OwnId } from '../auto-id/choose-id.ts';
import { positionOf } from '../auto-id/next-step.ts';
import type { NodeOptions, ReplicaSlot } from '../../0-base/options/node-options.ts';
import { isInUse, startWithMachine } from '../../0-base/opened/machine-owner.ts';
import { isPlaceholder, knowsAt } from './member-addresses.ts';
import { noteOfCluster, refuseOtherCluster } from './other-cluster.ts';
import { findPlacement } from './placement.ts';
import { type ReplicaHost, systemReplicaHost } from './replica-host.ts';
import {
  checkCommonOptions,
  checkReplicaOptions,
  type CommonOptions,
  type ReplicaOptions,
} from './replica-options.ts';
import type { SlotClaim } from './slot-claim.ts';
import { hasData, outlookOf } from './slot-choice.ts';
import { DYING_MS, type ReplicaDeps, SlotFinder } from './slot-finder.ts';
import { type Closable, VolumeStandIns } from './stand-ins.ts';
import { listeningAt, type SlotState, Volume } from './volume.ts';
import { awaitRestore } from '../backup/await-restore.ts';

const REPLACE_AFTER_MS = 10_000;
/**
 * After this long without an ID, a replica also tries the directories that it normally avoids (see
 * `freeDirectories`).
 */
const DESPERATE_MS = 10_000;
/**
 * The limit for losing a reserved address. More failures mean a port that can be reserved but not listened
 * on, and not a race with other replicas.
 */
const MAX_LOST_ADDRESSES = 10;
const DAMAGE_CODES: readonly string[] = ['LOG_DAMAGED', 'SNAPSHOT_DAMAGED'];

/**
 * Starts one of several replicas that have the same settings: takes a slot in `dataDir`, finds out which node it is, and
 * passes the options of that node to `start`.
 */
export async function startReplica<Node extends Closable>(
  options: ReplicaOptions,
  start: (options: NodeOptions) => Promise<Node>,
  host: ReplicaHost = systemReplicaHost,
): Promise<Node> {
  const common = checkReplicaOptions(options);
  const run = (): Promise<Node> => startInVolume(options, common, start, host);
  // The caller answers for a machine that it has made itself.
  return typeof options.machine === 'function'
    ? startWithMachine(common.machine, options.logger, run)
    : run();
}

async function startInVolume<Node extends Closable>(
  options: ReplicaOptions,
  common: CommonOptions,
  start: (options: NodeOptions) => Promise<Node>,
  host: ReplicaHost,
): Promise<Node> {
  checkCommonOptions(common, options);
  try {
    const volume = new Volume(host.openVolume(options.dataDir), host.own);
    const logger = loggerOf(options.logger, 0);
    const signal = options.joinSignal ?? new AbortController().signal;
    if (options.backupTo !== undefined) await awaitRestore({ ...options, isReplica: true }, logger);
    const placement = await findPlacement(options, { host, volume, logger, signal });
    const warning = refuseOtherCluster(await volume.survey(), placement, volume.files);
    if (warning !== null) logger.warn({ dataDir: volume.files.path, needsOperator: true }, warning);
    return await new ReplicaStart({ options, host, volume, placement, logger, signal }, common, start).run();
  } catch (error) {
    throw unusable(error, path.resolve(options.dataDir));
  }
}

/** Ends the attempt in one slot. `next` is a better one that the replica already holds; null: it must look for one. */
class OtherSlot extends Error {
  readonly next: SlotClaim | null;

  constructor(next: SlotClaim | null) {
    super('the replica is switching to another slot (data directory)');
    this.next = next;
  }
}

/** No choice is final until a node runs: the replica moves on if its directory is damaged, or a better one is free. */
class ReplicaStart<Node extends Closable> {
  readonly #deps: ReplicaDeps;
  readonly #common: CommonOptions;
  readonly #start: (options: NodeOptions) => Promise<Node>;
  readonly #finder: SlotFinder;
  /** The directories with which this process has failed to start. */
  readonly #failed = new Map<number, CordwoodError>();
  readonly #reported = new Set<number>();
  /** Set if the node is a stand-in: the node of the replica that runs it. */
  readonly #runFor: NodeId | null;
  #lostAddresses = 0;

  constructor(
    deps: ReplicaDeps,
    common: CommonOptions,
    start: (options: NodeOptions) => Promise<Node>,
    runFor: NodeId | null = null,
  ) {
    this.#runFor = runFor;
    this.#deps = deps;
    this.#common = common;
    this.#start = start;
    this.#finder = new SlotFinder(deps);
  }

  async run(): Promise<Node> {
    for (let claim = await this.#finder.first(); ;) {
      try {
        return await this.#startIn(claim);
      } catch (error) {
        await claim.release();
        if (!(error instanceof OtherSlot)) throw error;
        claim = error.next ?? (await this.#finder.first());
      }
    }
  }

  async #startIn(claim: SlotClaim): Promise<Node> {
    const { host, options, placement, volume } = this.#deps;
    const dataDir = volume.files.directoryOf(claim.slot);
    const cleared = { listens: undefined, stopped: undefined, damage: undefined };
    const where = { peerAddress: claim.address, instance: placement.instance, machine: host.own.name ?? '' };
    await claim.write({ ...cleared, ...where, ...noteOfCluster(placement) });
    const identity = await this.#identityIn(claim);
    if (identity === null && this.#runFor !== null) throw new OtherSlot(null);
    const names = this.#finder.names((address) => void claim.tell(listeningAt(address, host.own)));
    const peerListen = options.peerListen ?? (names === undefined ? undefined : '127.0.0.1:0');
    // A directory records its cluster and its members, so the node's identity does not depend on the list.
    const own =
      identity === null
        ? await this.#findId(claim, { names, peerListen })
        : { id: identity.nodeId, join: true, peerAddress: claim.address };
    const takeoverMs = Math.max(DYING_MS, placement.takeoverMs);
    const slot = this.#slotOf(claim, own.id, names);
    const settings = { cluster: placement.list, dataDir, peerListen, takeoverMs, waitForAddress: true, slot };
    try {
      return await this.#start({ ...this.#common, ...own, ...settings });
    } catch (error) {
      if (!CordwoodError.is(error) || !DAMAGE_CODES.includes(error.code)) throw error;
      this.#failed.set(claim.slot, error);
      // If this process has to exit, the note directs the next process to another slot.
      await claim.write({ damage: error.message, incarnation: identity?.incarnation });
      throw isInUse(this.#common.machine) ? error : new OtherSlot(null);
    }
  }

  /** A node that the cluster has removed can never take part again, so its replica begins as a new one. */
  async #identityIn(claim: SlotClaim): Promise<Identity | null> {
    const { logger, volume } = this.#deps;
    const identity = volume.files.contentOf(claim.slot);
    if (CordwoodError.is(identity)) throw new OtherSlot(null);
    if (identity !== null && !(await this.#finder.isRemoved(identity, claim.address))) return identity;
    if (identity !== null) {
      const aside = await volume.files.setAside(claim.slot);
      logger.warn(
        { aside },
        `the cluster has removed node ${identity.nodeId}: this replica joins as a new node`,
      );
    } else if (claim.note.incarnation !== undefined) {
      const advice = 'If that was not intended, stop this replica and put the files back';
      logger.warn(
        { needsOperator: true },
        `${volume.files.directoryOf(claim.slot)} once held data, and is empty now. ${advice}`,
      );
    }
    await claim.write({ incarnation: undefined, voters: [], configIndex: -1 });
    return null;
  }

  async #findId(
    claim: SlotClaim,
    listening: Pick<NodeOptions & ReplicaSlot, 'names' | 'peerListen'>,
  ): Promise<OwnId> {
    const { host, logger, options, placement, signal, volume } = this.#deps;
    const { address: peerAddress } = claim;
    const sinceMs = host.runtime.now();
    let isWanted = false;
    const look = async (): Promise<Outlook> => {
      if (isWanted) throw new OtherSlot(null);
      const slots = await volume.survey();
      // The other cluster may have begun at the same time.
      refuseOtherCluster(slots, placement, volume.files);
      const isAlone = placement.list.length === 1 && !slots.some((state) => state.isHeld && hasData(state));
      const isDesperate = isAlone || host.runtime.now() - sinceMs > DESPERATE_MS;
      const untried = slots.map((state) =>
        this.#failed.has(state.slot) ? { ...state, isHeld: true } : state,
      );
      const better = await this.#finder.better(claim, untried, isDesperate);
      if (better !== null) throw new OtherSlot(better);
      this.#reportDamage(slots, isAlone && (placement.hasNames || placement.list.includes(peerAddress)));
      await claim.reservation?.release();
      return outlookOf(claim.slot, slots, placement);
    };
    const own = await chooseId(
      {
        ...listening,
        cluster: placement.list,
        clusterName: options.clusterName,
        formerClusterName: options.formerClusterName,
        dataDir: volume.files.directoryOf(claim.slot),
        peerAddress,
        tls: options.tls,
        trustedNetwork: options.trustedNetwork,
        machine: this.#common.machine.name,
        logger,
        signal,
        guide: {
          look,
          adviceIfAlone: placement.hasNames
            ? `With voters: ${placement.list.length}, a new cluster starts only when that many replicas run with the same ` +
              'dataDir. Start the others, or use voters: 1 to run a single replica during development'
            : undefined,
          trusts: (member) => placement.hasNames || knowsAt(member.config, member.nodeId, member.peerAddress),
          hear: ({ waits }) => void (isWanted ||= waits?.peerAddress === peerAddress && !placement.isFixed),
        },
      },
      host,
    ).catch((error: unknown) => {
      // Another process was faster after the reservation had ended.
      const isLost = CordwoodError.is(error) && error.code === 'ADDRESS_IN_USE' && claim.reservation !== null;
      throw isLost && ++this.#lostAddresses <= MAX_LOST_ADDRESSES ? new OtherSlot(null) : error;
    });
    claim.reservation = await this.#finder.reserveAgain({ id: own.id, incarnation: '', peerAddress });
    return own;
  }

  /**
   * Logs each damaged directory once.
   *
   * @throws the damage if the replica `isAlone`: no other has data with which it could begin again
   */
  #reportDamage(slots: readonly SlotState[], isAlone: boolean): void {
    const { logger, volume } = this.#deps;
    for (const { isHeld, note, slot, unreadable } of slots) {
      const error = this.#failed.get(slot) ?? unreadable;
      const damage = error?.message ?? note.damage;
      if (isHeld || damage === undefined) continue;
      if (isAlone && error !== null) throw error;
      if (this.#reported.has(slot)) continue;
      this.#reported.add(slot);
      const advice = 'The directory is left unchanged: delete it when the cluster works again';
      logger.error({}, `${volume.files.directoryOf(slot)} is damaged: ${damage}. ${advice}`);
    }
  }

  #standInsFor(own: SlotClaim, id: NodeId): VolumeStandIns | null {
    const { options, placement, volume } = this.#deps;
    const machine = typeof options.machine === 'function' ? options.machine : factoryOf(this.#common.machine);
    if (this.#runFor !== null || machine === null || !placement.isTogether) return null;
    // A stand-in shares this replica's process, but not its port or its instance number.
    const host =
      placement.hasNames && options.peerListen !== undefined && parseAddress(options.peerListen).host;
    const peerListen = host === false ? undefined : formatAddress(host, 0);
    const deps = {
      ...this.#deps,
      options: { ...options, peerListen },
      placement: { ...placement, instance: undefined, takeoverMs: 0 },
      signal: new AbortController().signal,
    };
    const unused = { clientAddress: undefined, joinSignal: undefined, onProgress: undefined };
    return new VolumeStandIns(volume, own.slot, (slot, slots) => {
      const common = { ...this.#common, ...unused, machine: machine() };
      const standIn = new ReplicaStart(deps, common, this.#start, id);
      return startWithMachine(common.machine, deps.logger, () => standIn.#standIn(slot, slots));
    });
  }

  /** Resolves to null if another process was faster. */
  async #standIn(slot: number, slots: readonly SlotState[]): Promise<Node | null> {
    const claim = await this.#finder.take(slot, slots);
    if (claim === null) return null;
    try {
      return await this.#startIn(claim);
    } catch (error) {
      await claim.release();
      if (error instanceof OtherSlot) return null;
      throw error;
    }
  }

  #slotOf(claim: SlotClaim, id: NodeId, names: ReplicaSlot['names']): ReplicaSlot {
    const { options, placement, volume } = this.#deps;
    const { hasNames, isFixed, isTogether, list } = placement;
    const standIns = this.#standInsFor(claim, id);
    let notedIndex = -1;
    return {
      names,
      voters: options.voters ?? list.length,
      replaceAfterMs: options.replaceAfterMs ?? REPLACE_AFTER_MS,
      hasSuccessor: isFixed && list.includes(claim.address),
      isListed: (address) => (hasNames ? !isPlaceholder(address) : positionOf(address, list) > 0),
      sharesVolume: (address) => isTogether && volume.has(address),
      refresh: () => void volume.refresh(),
      addresses: async () => [...list, ...(await volume.running())],
      hasStopped: (member) => volume.hasStopped(member),
      isVoterWaiting: () => this.#finder.isVoterWaiting(claim.slot),
      unusedDirectories: (clusterId, retired) => volume.unusedDirectories(clusterId, retired),
      standIns,
      soleVoter: () => this.#runFor ?? (standIns?.areRunning === true ? id : null),
      noteVoters: ({ voters, outgoing }, configIndex, incarnation) => {
        if (configIndex === notedIndex) return;
        notedIndex = configIndex;
        void claim
          .tell({ voters: [...voters, ...outgoing], configIndex, incarnation })
          .then(() => volume.refresh());
      },
      noteStop: () => void claim.tell({ stopped: id }),
      releaseAddress: async () => claim.reservation?.release(),
      release: () => claim.release(),
    };
  }
}
