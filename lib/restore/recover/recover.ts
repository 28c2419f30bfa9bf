import path from 'node:path';
import { describeDamage } from '../../node/7-repair/log/quarantine-guard.ts';
import { realpathSync } from 'node:fs';
import { confirm } from '../../command-line/confirm.ts';
import { type DirectoryLock, lockDirectory } from '../../log/directory-lock/directory-lock.ts';
import {
  type DirectoryReport,
  inspectDirectory,
  refuseOtherDirectory,
} from '../../log/directory/inspect-directory.ts';
import { writeNewDirectory } from '../../log/directory/new-directory.ts';
import { SalvagedLog } from '../../log/directory/salvage-log.ts';
import { NodeDisk } from '../../log/disk/node-disk.ts';
import { Restoration } from '../../machine/sessions/restoration.ts';
import { firstConfig, firstEntries } from '../../node/optional/backup/restored-log.ts';
import {
  combineLogs,
  planRecovery,
  type RecoveryPlan,
} from '../../node/4-serve-requests/members/recovery-plan.ts';
import { SERVICES } from '../../built-in/services.ts';
import { namedNodes, oneLine } from '../../util/text.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { ExitCode, UsageError } from '../../command-line/exit-codes.ts';
import { isoTime, printError, printLine } from '../../command-line/print.ts';
import { builtInMachine } from '../../built-in/machine.ts';
import { ANSWERS_DIRECTORY } from '../../log/directory-layout.ts';
import { SavedStates } from '../../log/directory/saved-states.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import { amendmentsOf, asJson, listOf, showDropped, showObstacle } from './dropped-commands.ts';
import { GIVE_MACHINE, importMachine, ownPartsIn } from '../replay/past-machine.ts';
import { type Trial, tryReplay } from './trial-replay.ts';
import { describeDoubt, describeLost, standInsFor } from './lost-entries.ts';
import { type LostPages, lostPagesOf } from './lost-pages.ts';
import {
  type NewCluster,
  type NewClusterOptions,
  planCluster,
  writeCluster,
} from '../cluster/new-cluster.ts';
import { inspectedBytes, ProgressDisk } from '../source/progress-disk.ts';

export interface RecoverOptions extends NewClusterOptions {
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  readonly force?: boolean;
  readonly machine?: string;
}

interface TriedPlan extends RecoveryPlan {
  /** The trial replay of the best directory. */
  readonly trial: Trial;
  /** Whether the nodes of all directories would wait at the same entry, so that even a majority needs the recovery. */
  readonly isBlocked: boolean;
}

/** `cordwood recover DIR…`. Resolves to the exit status. */
export async function recover(given: readonly string[], options: RecoverOptions): Promise<number> {
  if (options.machine !== undefined) await importMachine(options.machine);
  const locks: DirectoryLock[] = [];
  try {
    const disk = new ProgressDisk();
    const survivors: SalvagedLog[] = [];
    /** Directories without a usable log. */
    const leftOut: DirectoryReport[] = [];
    const seen = new Set<string>();
    for (const directory of given.map((each) => path.resolve(each))) {
      if (!disk.exists(directory)) throw new UsageError(`${directory} does not exist`);
      const real = realpathSync(directory);
      if (seen.has(real)) throw new UsageError(`${directory} is given twice`);
      seen.add(real);
      refuseOtherDirectory(disk, directory);
      // The locks are held until the end: a node that started in the meantime would change data that has already been
      // read.
      locks.push(await lockDirectory(directory, true));
      const survivor = await disk.during(`checking ${directory}`, inspectedBytes(directory), () =>
        tryRead(disk, directory, given),
      );
      if (survivor === null) leftOut.push(inspectDirectory(disk, directory));
      else survivors.push(survivor);
    }
    if (survivors.length === 0)
      throw new CordwoodError(
        'BAD_OPTION',
        'none of these directories can be recovered. Keep them, and either ' +
          "specify another node's data directory or restore a backup",
      );
    const lacking = new Map<SalvagedLog, LostPages>();
    for (const one of survivors) {
      const pages = await lostPagesOf(disk, one.report, one.committedIndex);
      one.lostPlaces = pages.names.length + (pages.isComplete ? 0 : one.damagedPageFiles);
      lacking.set(one, pages);
    }
    combineLogs(survivors);
    const plan = await tryOut(disk, planRecovery(survivors), options);
    // Each node may have changes in its journal that no other one has, whatever has happened to its log.
    const withJournals = [...plan.ranked.map(({ report }) => report), ...leftOut].filter(
      ({ identity, merged }) => merged !== null && identity?.clusterId === plan.clusterId,
    );
    const cluster = clusterOf(plan, options);
    if (options.json !== true || options.dryRun === true) show(plan, lacking, withJournals, cluster, options);
    else showObstacle(plan.trial, printError);
    const { names: lostData } = lacking.get(plan.ranked[0]!)!;
    if (plan.quorumLeft && !plan.isBlocked && options.force !== true) {
      const isIntact = plan.ranked.every((one) => one.damagedPageFiles + one.lostPlaces === 0);
      const what = isIntact
        ? 'an intact majority'
        : 'a majority, and damaged pages do not require recovery unless cordwood explain recommends it';
      printError(
        `these directories are ${what}: start their nodes as they are, or use --force to recover anyway`,
      );
      return ExitCode.negative;
    }
    if (options.dryRun === true || cluster === null) return ExitCode.ok;
    if (options.yes !== true && !(await confirm('Make the new cluster?'))) {
      printError('nothing was done');
      return ExitCode.negative;
    }
    for (const lock of locks) await lock.confirm();
    await execute(disk, plan, lostData, withJournals, cluster, options);
    return ExitCode.ok;
  } finally {
    for (const lock of locks) await lock.release();
  }
}

async function tryOut(disk: NodeDisk, plan: RecoveryPlan, options: RecoverOptions): Promise<TriedPlan> {
  const trialOf = (log: SalvagedLog): Promise<Trial> =>
    tryReplay(disk, log, () => machineOf(disk, log, options));
  const trial = await trialOf(plan.ranked[0]!);
  let isBlocked = plan.quorumLeft && trial.blockedAt < Infinity;
  for (const other of plan.ranked.slice(1))
    isBlocked &&= (await trialOf(other)).blockedAt === trial.blockedAt;
  return { ...plan, trial, isBlocked };
}

async function machineOf(
  disk: NodeDisk,
  { config, identity, report }: SalvagedLog,
  options: RecoverOptions,
): Promise<StateMachine> {
  const machine = options.machine === undefined ? builtInMachine() : await importMachine(options.machine);
  const isOwn =
    ownPartsIn(config?.features ?? []).length > 0 || disk.exists(`${report.path}/${ANSWERS_DIRECTORY}`);
  const isOther = (identity.machine ?? machine.name) !== machine.name;
  if (isOther && options.machine !== undefined)
    throw new UsageError(
      `--machine is "${machine.name}", but ${report.path} holds the data of "${identity.machine}"`,
    );
  if (isOther || (isOwn && options.machine === undefined))
    throw new CordwoodError(
      'INCOMPATIBLE_VERSION',
      `the replay needs your state machine's code. ${GIVE_MACHINE}`,
    );
  return machine;
}

/** Returns the new cluster; null for a dry run without the options that describe it. */
function clusterOf(plan: TriedPlan, options: RecoverOptions): NewCluster | null {
  const { dryRun, cluster, data } = options;
  if (dryRun === true && (cluster === undefined || data === undefined)) return null;
  const { identity, lastTerm, lastIndex } = plan.ranked[0]!;
  // Hosts that write different first entries, as with and without --machine, must not form one cluster.
  const { firstLoss, refused } = plan.trial;
  const losses = firstLoss < Infinity ? [JSON.stringify([firstLoss, refused])] : [];
  return planCluster(options, [
    'recover',
    plan.clusterId,
    identity.incarnation,
    `${lastTerm}/${lastIndex}`,
    ...losses,
  ]);
}

/** Reads a directory. One that cannot be used is reported and left out. */
function tryRead(disk: NodeDisk, directory: string, all: readonly string[]): SalvagedLog | null {
  try {
    return new SalvagedLog(disk, directory, all);
  } catch (error) {
    if (!CordwoodError.is(error) || error.code !== 'LOG_DAMAGED') throw error;
    printError(`skipped an unusable directory: ${error.message}`);
    return null;
  }
}

async function execute(
  disk: ProgressDisk,
  plan: TriedPlan,
  lostData: readonly string[],
  withJournals: readonly DirectoryReport[],
  cluster: NewCluster,
  options: RecoverOptions,
): Promise<void> {
  const best = plan.ranked[0]!;
  const { term, config, trial } = plan;
  const restoration = cluster.restoration | (trial.firstLoss < Infinity ? Restoration.lostEntries : 0);
  const successor = { ...cluster, restoration, amendments: amendmentsOf(trial) };
  // Every entry in the log is kept, even if it may not have been committed. The added entries define the new
  // members.
  const added = firstEntries(successor, config, term, { index: best.lastIndex, timeMs: best.lastTimeMs });
  const beginning = {
    ...best.beginning({ term, vote: 0 }, added, standInsFor(best)),
    journal: await salvageJournals(withJournals, config),
  };
  await writeCluster(cluster, options, {
    origin: `the data of node ${best.identity.nodeId} of cluster ${plan.clusterId}, up to entry ${best.lastIndex}`,
    facts: { ...(lostData.length > 0 && { lostData }), ...factsOf(trial) },
    parent: plan.clusterId,
    parentName: best.identity.clusterName,
    machine: best.identity.machine,
    hasGaps: lostData.length > 0,
    features: firstConfig(successor, config).features,
    disk,
    bytes: 2 * inspectedBytes(best.report.path),
    write(directory, whose) {
      const identity = writeNewDirectory(disk, directory, whose, beginning);
      if (trial.dropped.length > 0)
        new SavedStates(disk, directory).writeUndone(trial.firstLoss, listOf(trial));
      return identity;
    },
  });
}

function factsOf({ dropped, obstacle }: Trial): object {
  return {
    ...(dropped.length > 0 && { droppedCommands: dropped.map(asJson) }),
    ...(obstacle !== null && { notListed: obstacle }),
  };
}

async function salvageJournals(
  directories: readonly DirectoryReport[],
  config: RecoveryPlan['config'],
): Promise<(() => Iterable<Uint8Array>) | null> {
  const owner = SERVICES.find(({ journal }) => journal !== undefined)?.journal;
  if (owner !== undefined) return owner.salvage(new NodeDisk(), directories, config);
  if (directories.length === 0) return null;
  const message =
    `${directories[0]!.path} contains a CRDT journal that this build cannot read, so the ` +
    'new cluster would lose that data. Run the recovery with a build that includes CRDTs';
  throw new CordwoodError('INCOMPATIBLE_VERSION', message);
}

function show(
  plan: TriedPlan,
  lacking: ReadonlyMap<SalvagedLog, LostPages>,
  withJournals: readonly DirectoryReport[],
  cluster: NewCluster | null,
  options: RecoverOptions,
): void {
  const best = plan.ranked[0]!;
  const isWhole = best.lostPlaces === 0 && best.lost.length + best.doubtful.length === 0;
  if (options.json === true) {
    printLine(
      JSON.stringify({
        clusterId: plan.clusterId,
        newClusterId: cluster?.clusterId ?? null,
        survivors: plan.ranked.map((one) => ({
          directory: one.report.path,
          node: one.identity.nodeId,
          lastIndex: one.lastIndex,
          lastTerm: one.lastTerm,
          committedIndex: one.committedIndex,
          lastTimeMs: one.lastTimeMs,
          problems: one.report.problems,
          lostData: lacking.get(one)!.names,
        })),
        lost: plan.lost,
        replaced: plan.replaced,
        quorumLeft: plan.quorumLeft,
        healsItself: plan.healsItself,
        lostEntries: best.lost,
        doubtfulEntries: best.doubtful,
        ...factsOf(plan.trial),
        mayLose: plan.mayLose || !isWhole,
      }),
    );
    return;
  }
  printLine(`cluster ${oneLine(plan.clusterId)}: voters ${plan.config.voters.join(', ')}`);
  for (const [i, one] of plan.ranked.entries()) {
    const rank = i === 0 ? 'best' : `${i + 1}.  `;
    const last = one.lastTimeMs === 0 ? '' : `, written at ${isoTime(one.lastTimeMs)}`;
    const ends = `entry ${one.lastIndex} of term ${one.lastTerm}${last}`;
    printLine(`${rank} node ${one.identity.nodeId} ends with ${ends}: ${oneLine(one.report.path)}`);
    if (one.committedIndex > 0)
      printLine(
        `     known to be committed, according to the node's snapshot: up to entry ${one.committedIndex}`,
      );
    for (const { file, offset, reason } of one.report.problems)
      printLine(`     DAMAGED: ${oneLine(describeDamage({ file, offset, reason }))}`);
    for (const name of lacking.get(one)!.names) printLine(`     LACKS: ${oneLine(name)}`);
    if (plan.replaced.includes(one.identity.nodeId))
      printLine(
        '     ANOTHER DIRECTORY: the other nodes have recorded a different ' +
          'data directory for this node, and that directory is lost',
      );
  }
  if (plan.lost.length > 0) printLine(`not here: ${plan.lost.map((id) => `node ${id}`).join(', ')}`);
  if (best.lostPlaces > 0) showLostPages(plan, lacking.get(best)!);
  for (const lost of best.lost) printLine(`LOST: the commands in ${describeLost(lost)}.`);
  for (const entry of best.doubtful) printLine(describeDoubt(entry));
  if (best.lost.length > 0)
    printLine(
      'All other entries are kept. Later commands are replayed without the ' +
        'lost commands, so their results may differ from the results that clients ' +
        'received. Restoring a continuous backup may lose less data.',
    );
  showObstacle(plan.trial, printLine);
  showDropped(plan.trial);
  if (plan.healsItself && plan.trial.blockedAt === Infinity && !plan.quorumLeft)
    printLine('No recovery is needed: the nodes repair these logs automatically when you start them.');
  if (plan.mayLose || isWhole)
    printLine(
      plan.mayLose
        ? `MAY BE LOST: writes that were acknowledged after entry ${best.lastIndex} ` +
            'and stored only on the lost or damaged disks.'
        : plan.config.copies === undefined
          ? 'Nothing that was acknowledged is lost: every majority includes one of these nodes.'
          : `Nothing that was acknowledged is lost: each write has ${plan.config.copies} copies, ` +
            'and at least one is in these directories. However, if the number of copies was ' +
            'lowered while these nodes were down, the latest writes may be missing.',
    );
  if (withJournals.length > 0) {
    const nodes = namedNodes(withJournals.map(({ identity }) => identity!.nodeId));
    printLine(
      `CRDT data comes from ${nodes}. CRDT changes do not wait for a quorum, ` +
        'so any change that is not intact in one of these directories is lost.',
    );
  }
  if (plan.quorumLeft && !plan.isBlocked && options.force !== true) return;
  printLine(
    'May take effect: requests at the end of this log whose clients were told that the outcome is unknown.',
  );
  if (cluster === null) return;
  const places = cluster.places.map(({ directory }) => oneLine(directory)).join(', ');
  printLine(
    `The new cluster ${cluster.clusterId} will start with all data of node ${best.identity.nodeId}, in: ${places}`,
  );
}

function showLostPages({ ranked, config, quorumLeft }: RecoveryPlan, { names, isComplete }: LostPages): void {
  const { identity, damagedPageFiles } = ranked[0]!;
  if (names.length > 0)
    printLine(
      `MAY BE LOST: the data marked LACKS for node ${identity.nodeId}, unless that node's log overwrites ` +
        'or deletes it, and the logged commands that need this data. All other data is kept.',
    );
  if (!isComplete && damagedPageFiles > 0)
    printLine(
      `MAY BE LOST: the data in the damaged page file records of node ${identity.nodeId}, unless parity ` +
        'can repair them. All other data is kept, and `cordwood explain` will list the affected keys.',
    );
  if (config.members.length < 2 || quorumLeft) return;
  printLine(
    'Recovery takes all pages from the best directory only, but another node may still have ' +
      'the missing data. So first start all remaining nodes as they are: they repair pages from ' +
      'each other, even without a quorum. When `cordwood explain` no longer reports PAGES_UNVERIFIED ' +
      'on any node, wait one minute, stop the nodes, and run this command again.',
  );
  if (ranked.length > 1)
    printLine(
      'If data is still missing after that, continue with the recovery, and keep the other directories. ' +
        'Recover one of them into a separate cluster with different addresses, start that cluster, ' +
        'and run `cordwood backup FILE` against it. Then copy lost map keys into the new cluster ' +
        'with `cordwood restore FILE --lost`, and other data with --as.',
    );
}
