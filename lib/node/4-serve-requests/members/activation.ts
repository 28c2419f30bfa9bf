import { Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { PeerFeature, STANDARD_PEER_FEATURES } from '../../../../protocol/peer/peer-handshake.ts';
import type { RaftCore } from '../../../core/raft-core.ts';
import type { Config, NodeId } from '../../../core/types.ts';
import { automaticFeaturesOf, versionsOf } from '../../../machine/lookups.ts';
import {
  CLUSTER_FEATURES,
  covers,
  isRecord,
  isLevel,
  isVersion,
  versionFeatures,
  withFeatures,
  neededFor,
  REVISIONS,
  TIMERS,
} from '../../../machine/features.ts';
import { checkOptions, flag, signal, timeMs } from '../../../util/check-options.ts';
import { type Finding, info } from '../../../util/finding.ts';
import { throwIfAborted } from '../../../util/runtime.ts';
import { namedNodes } from '../../../util/text.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { EntryDescriber } from '../inspection/entry-describer.ts';
import { waitUntil } from '../../0-base/loop/turn-loop.ts';
import type { BaselineGate } from './baseline-gate.ts';
import { mustLead, untilCommitted } from './config-change.ts';
import { noteMistake } from '../../../machine/faults/callback-faults.ts';
import { ANY_CAUSE, type Causes, NO_CAUSE } from '../../0-base/loop/cause.ts';

export interface ActivationOptions {
  /** Check whether the features can be activated, but change nothing. */
  readonly dryRun?: boolean | undefined;
  /** How long to wait. Default 60,000. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface ActivationResult {
  /** The features that this call has activated; in a dry run, those that it would activate. */
  readonly activated: readonly string[];
  /** The features that are active. */
  readonly features: readonly string[];
}

/** Why a feature cannot be activated now. */
export interface ActivationRefusal {
  /** `busy` if the activation may be possible in a moment. */
  readonly status: typeof Status.busy | typeof Status.unsupported;
  readonly message: string;
}

type ActivationDeps = Pick<
  CommonDeps,
  'id' | 'cluster' | 'core' | 'loop' | 'machine' | 'registry' | 'connected' | 'options' | 'holds' | 'logger'
> & { readonly baseline: Pick<BaselineGate, 'additionsTo' | 'isClosed' | 'levelsNeededWith' | 'obstacle'> };

/**
 * Activates features on the leader, by an entry that adds them to the configuration. From then on, every node
 * refuses members without them. Entries that need a feature can be proposed right after that entry.
 *
 * The first leader of a new cluster activates everything. An upgraded cluster may still be rolled back, so it
 * activates a feature only when a command needs it or an operator asks, and only while all members that were
 * ever met are connected and have it. The version of a defined machine is activated automatically as soon as
 * they all have it, unless one of them has `holdVersion`. The baseline does not wait for members that are
 * down, and a built-in part is activated with it.
 */
export class Activation {
  readonly #deps: ActivationDeps;
  /** Features of the machine, and those they require, that are not active in `#config`. */
  #missing: readonly string[] = [];
  /** The features in `#missing` that are activated without a command. */
  #automatic: readonly string[] = [];
  /** Versions of defined machines that are not in force in `#config`, and are not held back. */
  #versions: readonly string[] = [];
  /** Whether a version is not in force, held back or not. */
  #isAhead = false;
  /** Whether `#config` lacks the cluster's identity, or lists other commands than the versions in force have. */
  #hasOutdatedRecords = false;
  #config: Config | null = null;
  /** Features of the machine whose commands need nothing more than what is active in `#config`. */
  readonly #served = new Set<string>();
  #ledSinceMs = 0;
  #ledTerm = 0;
  /** Since when a version has waited for nothing but the comparison of answers. */
  #due: { readonly term: number; readonly sinceMs: number } | null = null;

  constructor(deps: ActivationDeps) {
    this.#deps = deps;
  }

  /** Whether commands must be checked, because the machine has features or versions that are not active. */
  get isGated(): boolean {
    this.#follow();
    return (
      this.#versions.length > 0 || (this.#missing.length > 0 && this.#deps.machine.featureOf !== undefined)
    );
  }

  get wakesOn(): Causes {
    const isPending = this.#automatic.length > 0 || this.#versions.length > 0;
    return isPending || this.#hasOutdatedRecords || this.#deps.baseline.isClosed ? ANY_CAUSE : NO_CAUSE;
  }

  /**
   * Activates new versions, and the missing features if the machine does not say which commands need them.
   */
  turn(): void {
    if (this.#deps.core.role !== 'leader') return;
    this.#beginCluster();
    const { baseline } = this.#deps;
    if (baseline.isClosed && baseline.obstacle === null) this.#propose([]);
    this.#follow();
    // Wait while a version is inactive: timers that came with it would lock out the previous code, and would
    // run too early.
    if (this.#automatic.length > 0 && !this.#isAhead) this.activate(this.#automatic);
    if (this.#versions.length > 0) this.#beginVersions();
    if (this.#hasOutdatedRecords) this.#propose([]);
  }

  /** Activates the versions that all members have. Returns why that is not possible yet, if it will be in a moment. */
  #beginVersions(): ActivationRefusal | null {
    const { connected, core, id: own, loop, options } = this.#deps;
    // This runs for every command during a rollout, so rule out the held-back versions before any message is
    // built.
    const isHeldBack = (feature: string): boolean =>
      core.config.members.some(
        ({ id }) => id !== own && (this.#lacks(id, feature) || (!connected.has(id) && this.#wasMet(id))),
      );
    const due = this.#versions.filter((feature) => !isHeldBack(feature));
    if (due.length === 0 || this.#holdsVersion || this.#deps.holds.stopsNewVersion) {
      this.#due = null;
      return null;
    }
    if (this.#due?.term !== core.term) this.#due = { term: core.term, sinceMs: loop.now };
    // Commands do not wait for a member that takes long to catch up. They run as the version before.
    const isLate = loop.now - this.#due.sinceMs >= options.electionTimeoutMs;
    if (core.config.members.some(({ id }) => id !== own && this.#deps.holds.newVersionAwaits(id, isLate)))
      return isLate
        ? null
        : {
            status: Status.busy,
            message: 'a new version of the state machine is about to be activated: retry shortly',
          };
    // In one entry, so that no command of the new version finds its timers missing.
    const timers = this.#automatic.filter((one) => !isHeldBack(one));
    const refusal = this.activate([...timers, ...due]);
    return refusal?.status === Status.busy ? refusal : null;
  }

  /**
   * Whether `feature` waits for an operator, or until this code is known to reproduce the results of the
   * previous code.
   */
  #isHeld(feature: string): boolean {
    return this.#isUnchecked(feature) || (this.#isOfNewVersion(feature) && this.#holdsVersion);
  }

  #isUnchecked(feature: string): boolean {
    return this.#isOfNewVersion(feature) && this.#deps.holds.stopsNewVersion;
  }

  /**
   * Whether `feature` is an inactive machine version, or a feature for timers that may have come with one.
   */
  #isOfNewVersion(feature: string): boolean {
    const isWithVersion = this.#automatic.includes(feature) && (feature === TIMERS || feature === REVISIONS);
    return this.#isAhead && (isVersion(feature) || isWithVersion);
  }

  get #holdsVersion(): boolean {
    const { core, options, registry } = this.#deps;
    return (
      options.holdVersion ||
      core.config.members.some(({ id }) => registry.supports(id, PeerFeature.holdsVersion))
    );
  }

  #wasMet(id: NodeId): boolean {
    return this.#deps.registry.incarnationOf(id) !== undefined;
  }

  #propose(added: readonly string[]): ReturnType<RaftCore['proposeFeatures']> {
    const { baseline, cluster, core, loop, machine } = this.#deps;
    const active = core.config.features ?? [];
    const all = [...added, ...baseline.additionsTo(added)];
    const index = core.proposeFeatures(cluster.complete(withFeatures(active, all, versionsOf(machine))));
    if (typeof index === 'number') loop.wake();
    this.#follow();
    return index;
  }

  /**
   * Activates everything that this node supports, and resolves when that is committed.
   *
   * @throws CordwoodError `NOT_LEADER`, `UNSUPPORTED` if a member is older or out of reach, `BUSY`, `TIMEOUT`, `ABORTED`
   */
  async activateAll(options: ActivationOptions): Promise<ActivationResult> {
    checkOptions(options, { dryRun: flag, timeoutMs: timeMs, signal });
    const { core, loop } = this.#deps;
    const { dryRun = false, timeoutMs = 60_000 } = options;
    const waiting = { deadlineMs: loop.now + timeoutMs, signal: options.signal };
    let activated: readonly string[] = [];
    let inactive = activated;
    const isProposed = (): boolean => {
      mustLead(core);
      throwIfAborted(options.signal);
      inactive = this.#inactive(this.#useful);
      if (inactive.length === 0) this.#refuseIfOutdated();
      // Activate the other features anyway: the repair that the check waits for may need them.
      activated = inactive.filter((feature) => !this.#isUnchecked(feature));
      if (activated.length === 0 && inactive.length > 0) throw new CordwoodError('BUSY', UNCHECKED);
      const refusal = dryRun ? this.objectionTo(activated) : this.activate(activated);
      if (refusal?.status === Status.unsupported) throw new CordwoodError('UNSUPPORTED', refusal.message);
      return refusal === null;
    };
    await waitUntil(loop, isProposed, waiting, 'timed out waiting for other membership changes to finish');
    const { config, configIndex, term } = core;
    if (!dryRun)
      await untilCommitted(core, loop, configIndex, term, waiting, () => isCommitted(core, config));
    if (activated.length < inactive.length)
      throw new CordwoodError('BUSY', UNCHECKED, dryRun ? {} : { outcome: 'unknown' });
    return { activated, features: (config.features ?? []).filter((feature) => !isRecord(feature)) };
  }

  /** A leader that has yet to be upgraded finds nothing to activate, which an operator would take for a finalized upgrade. */
  #refuseIfOutdated(): void {
    const { connected, core, id: own, options, registry } = this.#deps;
    const isNewer = (feature: string): boolean =>
      (isLevel(feature) || isVersion(feature)) && !covers(options.features, feature);
    const newer = core.config.members
      .map(({ id }) => id)
      .filter((id) => connected.has(id) && registry.factsOf(id)?.features.some(isNewer) === true);
    if (newer.length > 0)
      throw new CordwoodError(
        'UNSUPPORTED',
        `nothing was activated, because the leader, node ${own}, runs an older version than ${namedNodes(newer)}: upgrade all nodes first`,
      );
  }

  /** Reports what keeps features from being active: members that are older, or an upgrade that nobody has finalized. */
  findings(): Finding[] {
    const { core, options, id: own } = this.#deps;
    const others = core.config.members.map(({ id }) => id).filter((id) => id !== own);
    const older = others.flatMap((peer): Finding[] => {
      const lacking = options.features.filter((feature) => this.#lacks(peer, feature));
      if (lacking.length === 0) return [];
      const message = `node ${peer} runs an older version, so ${lacking.join(', ')} cannot be used yet`;
      return [info('members', 'OLDER_MEMBER', message, { peer })];
    });
    const inactive = this.#inactive(this.#useful);
    // A node that has not caught up may not have heard of the activation.
    const knowsConfig = core.leader !== 0 && core.termAt(core.commitIndex) === core.term;
    if (older.length > 0 || inactive.length === 0 || !knowsConfig) return older;
    const message =
      `not active yet: ${inactive.join(', ')}. The nodes can still be rolled back ` +
      'to the previous version, but the first use of these features is refused ' +
      'while a node is down. To finalize the upgrade, run: cordwood activate';
    return [info('members', 'FEATURES_INACTIVE', message)];
  }

  /**
   * Activates `features` unless they are active. Returns null if they are active from the next entry on, or otherwise
   * the reason.
   *
   * @param request names the request that needs the features. Its sender may not know that it prevents a rollback
   */
  activate(features: readonly string[], request?: () => string): ActivationRefusal | null {
    this.#beginCluster();
    const wanted = this.#inactive(features);
    if (wanted.length === 0) return null;
    const ofBaseline = this.#deps.baseline.levelsNeededWith(wanted.filter((one) => !isLevel(one)));
    const refusal = this.objectionTo([...ofBaseline, ...wanted]);
    if (refusal !== null) return refusal;
    // Leave out the baseline: `#propose` always adds it, and the previous release supports it too.
    const beyond = wanted.filter((one) => !covers(ofBaseline, one));
    // Any higher level locks out the previous release, so nothing is gained by holding back the other
    // features of this release.
    const rest = beyond.some(isLevel) ? this.#inactive(this.#common).filter((one) => !this.#isHeld(one)) : [];
    const index = this.#propose([...rest, ...beyond]);
    if (typeof index !== 'number') {
      const message =
        index === 'changePending'
          ? 'another membership change is in progress: retry when it has finished'
          : 'this node has only just become the leader: retry shortly';
      return { status: Status.busy, message };
    }
    if (request !== undefined)
      this.#deps.logger.warn(
        { code: 'UPGRADE_FINALIZED', features: wanted, needsOperator: true },
        `${request()} needs ${wanted.join(', ')}, and has therefore finalized the upgrade: a rollback to the ` +
          'previous version is no longer possible, except by restoring a backup from before the upgrade',
      );
    return null;
  }

  /**
   * If this node has just begun the log, activates what all members that it has met support. The entry is written and
   * sent together with the first one, so clients never see the cluster without it.
   */
  #beginCluster(): void {
    const { core } = this.#deps;
    if (core.lastIndex !== 1 || core.role !== 'leader') return;
    const common = this.#common;
    if (common.length > 0) this.#propose(common);
  }

  /** The useful features that no member is known to lack. */
  get #common(): readonly string[] {
    const { members } = this.#deps.core.config;
    return this.#useful.filter((feature) => !members.some(({ id }) => this.#lacks(id, feature)));
  }

  /** The features of this node that change anything: a machine without features or timers needs no revisions. */
  get #useful(): readonly string[] {
    const { machine } = this.#deps;
    const { features } = this.#deps.options;
    const isPlain = machine.tick === undefined && machine.features === undefined;
    return isPlain ? [...CLUSTER_FEATURES, ...versionFeatures(versionsOf(machine))] : features;
  }

  /** Whether node `id` has said in its handshake that it does not have `feature`. */
  #lacks(id: NodeId, feature: string): boolean {
    const facts = this.#deps.registry.factsOf(id);
    return facts !== undefined && !covers(facts.features, feature);
  }

  #inactive(features: readonly string[]): string[] {
    const active = this.#deps.core.config.features ?? [];
    return features.filter((feature) => !covers(active, feature));
  }

  /**
   * Activates what the command in `bytes[start, end)` needs. If that is impossible, the command must stay out of the
   * log, because some members would execute it differently. Called for each command, so it must be cheap.
   */
  activateFor(bytes: Uint8Array, start: number, end: number): ActivationRefusal | null {
    // Otherwise the first commands after the last node's restart would still get the behaviour of the version before.
    const refusal = this.#versions.length > 0 ? this.#beginVersions() : null;
    if (refusal !== null) return refusal;
    let feature: string | null;
    try {
      feature = this.#deps.machine.featureOf?.(bytes, start, end) ?? null;
    } catch (error) {
      // A command that cannot be read is refused by the machine's `apply`.
      noteMistake(this.#deps.machine, 'featureOf', error);
      return null;
    }
    return typeof feature === 'string' ? this.#serve(feature, bytes, start, end) : null;
  }

  #serve(name: string, bytes: Uint8Array, start: number, end: number): ActivationRefusal | null {
    this.#follow();
    if (this.#served.has(name)) return null;
    const { machine } = this.#deps;
    const { features } = this.#deps.options;
    const implied = [REVISIONS, ...(machine.tick === undefined ? [] : [TIMERS])];
    const needed = [...implied, ...neededFor(name).filter((each) => covers(features, each))];
    if (this.#inactive(needed).length > 0)
      return this.#activateForCommand(needed, bytes.subarray(start, end));
    if (neededFor(name).every((each) => covers(features, each))) this.#served.add(name);
    return null;
  }

  #activateForCommand(features: readonly string[], command: Uint8Array): ActivationRefusal | null {
    return this.activate(features, () => new EntryDescriber(this.#deps.machine).nameCommand(command));
  }

  /** Returns which members prevent `wanted` from being activated, and why; null if none does, or if they are active. */
  objectionTo(wanted: readonly string[]): ActivationRefusal | null {
    const features = this.#inactive(wanted);
    if (features.length === 0) return null;
    const { id: own, core, connected, loop, options, registry } = this.#deps;
    if (core.term !== this.#ledTerm) {
      this.#ledTerm = core.term;
      this.#ledSinceMs = loop.now;
    }
    // A member that was never met has no data yet, because the nodes of a new cluster are started one after another. If
    // it comes without the feature, it is refused, and no data is lost with it.
    const others = core.config.members.map(({ id }) => id).filter((id) => id !== own && this.#wasMet(id));
    const away = others.filter((id) => !connected.has(id));
    const name = features.at(-1)!;
    if (away.length > 0) {
      const message =
        `"${name}" is not active yet, and cannot be activated while ${namedNodes(away)} cannot ` +
        'be reached, because a node may return with an older version. Try again when all nodes ' +
        'are running; "cordwood activate" then prevents this error permanently';
      // Members need a moment to connect to a node that has just begun to lead.
      const isNew = loop.now - this.#ledSinceMs < 3 * options.electionTimeoutMs;
      return { status: isNew ? Status.busy : Status.unsupported, message };
    }
    const older = others.filter((id) => !features.every((feature) => registry.supports(id, feature)));
    if (older.length === 0) return null;
    const message = `"${name}" is not active yet, because ${namedNodes(older)} cannot use it yet: upgrade all nodes first`;
    return { status: Status.unsupported, message };
  }

  #follow(): void {
    const { config } = this.#deps.core;
    if (config === this.#config) return;
    this.#config = config;
    this.#served.clear();
    const inactive = this.#inactive(this.#useful);
    this.#isAhead = inactive.some(isVersion);
    this.#versions = this.#deps.options.holdVersion ? [] : inactive.filter(isVersion);
    this.#missing = inactive.filter((feature) => !CLUSTER_FEATURES.includes(feature) && !isVersion(feature));
    this.#automatic = automaticFeaturesOf(this.#deps.machine, this.#missing);
    const { features = [] } = config;
    this.#hasOutdatedRecords =
      this.#deps.cluster.isMissingIn(features) ||
      withFeatures(features, [], versionsOf(this.#deps.machine)).join() !== features.join();
  }
}

/** Whether the features of `config` are in a configuration that is committed. */
function isCommitted(core: RaftCore, { features = [] }: Config): boolean {
  const active = core.config.features ?? [];
  return core.configIndex <= core.commitIndex && features.every((feature) => covers(active, feature));
}

/** The features that a node names in its handshakes, apart from `tls`. */
export function announcedFeatures(features: readonly string[], holdVersion = false): string[] {
  return [...features, ...STANDARD_PEER_FEATURES, ...(holdVersion ? [PeerFeature.holdsVersion] : [])];
}

const UNCHECKED =
  'the new version of the state machine has not been checked against ' +
  'the log yet: try again when the leader has repaired its data';
