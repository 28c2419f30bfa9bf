import { createHash, randomUUID } from 'node:crypto';
import { accessSync, constants, existsSync, rmSync } from 'node:fs';
import path from 'node:path';
import { lockDirectory } from '../../log/directory-lock/directory-lock.ts';
import type { Identity } from '../../log/directory/identity.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import { makeDirectory } from '../../log/disk/node-disk.ts';
import { inheritOwner } from '../../log/disk/ownership.ts';
import { checkEmpty, type NewIdentity } from '../../log/directory/new-directory.ts';
import { Restoration } from '../../machine/sessions/restoration.ts';
import type { Successor } from '../../node/optional/backup/restored-log.ts';
import { counted, oneLine, shellCommand } from '../../util/text.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { clientPorts, peerList } from '../../command-line/addresses.ts';
import { UsageError } from '../../command-line/exit-codes.ts';
import { toStderr } from '../../command-line/numbers.ts';
import { ownCommand } from '../../command-line/own-command.ts';
import { printLine } from '../../command-line/print.ts';
import { ownPartsIn } from '../replay/past-machine.ts';
import type { ProgressDisk } from '../source/progress-disk.ts';
import { nameText } from '../../node/start/cluster-name.ts';
import { nameOfSlot } from '../../node/optional/replicas/volume.ts';
import { addSlots, replaceSlots, volumeAround, whileRestoring } from './replica-volume.ts';

/** Options of the commands that write the data directories of a new cluster. */
export interface NewClusterOptions {
  readonly data?: string;
  readonly cluster?: string;
  readonly clusterName?: string;
  readonly voters?: number;
  readonly id?: number;
  readonly newId?: string;
  readonly paused?: boolean;
  readonly reuseIds?: boolean;
  readonly json?: boolean;
}

/** A cluster that is not running yet. */
export interface NewCluster extends Successor {
  readonly clusterId: string;
  /** The directories to write, all of which are empty. */
  readonly places: readonly { readonly id: number; readonly directory: string }[];
}

/**
 * Plans the directories. `source` identifies the data from which the cluster is created: with the same source,
 * addresses and `--new-id`, the cluster id is the same on every host.
 */
export function planCluster(options: NewClusterOptions, source: readonly string[]): NewCluster {
  const { cluster, voters } = options;
  if ((cluster ?? voters) === undefined || options.data === undefined)
    throw new UsageError(
      '--cluster (the addresses of the new nodes) and --data (the output directory) are ' +
        'required. For an app that uses autopilot, specify --voters and --data instead',
    );
  if (voters !== undefined && (cluster ?? options.id) !== undefined)
    throw new UsageError(
      '--voters cannot be combined with --cluster or --id: it is ' +
        'for replicas that share a dataDir and have no address list',
    );
  // Autopilot replicas have no address list and identify each other by name. Random names cannot collide with
  // another cluster's.
  const random = [randomUUID()];
  const addresses =
    voters === undefined
      ? peerList(cluster!)
      : Array.from({ length: voters }, (_, i) => nameOfSlot(i + 1, random));
  if (new Set(addresses).size !== addresses.length)
    throw new UsageError('--cluster contains the same address twice');
  if (options.id !== undefined && options.id > addresses.length)
    throw new UsageError(
      `--id ${options.id} is out of range: --cluster names ${counted(addresses.length, 'node')}`,
    );
  const members = addresses.map((peerAddress, i) => ({ id: i + 1, peerAddress }));
  const restoration =
    (options.reuseIds === true ? 0 : Restoration.skipsIds) |
    (options.paused === false ? 0 : Restoration.pauses);
  // The cluster ID covers `restoration`, so that nodes with different first entries do not accept each other
  // as members.
  const text = JSON.stringify([
    options.newId ?? '',
    source,
    addresses,
    ...(restoration === 0 ? [] : [restoration]),
  ]);
  const clusterId = createHash('sha256').update(text).digest('hex').slice(0, 32);
  const base = path.resolve(options.data);
  const { id: only } = options;
  const places =
    only === undefined
      ? members.map(({ id }) => ({ id, directory: path.join(base, String(id)) }))
      : [{ id: only, directory: base }];
  if (voters === undefined) checkPlaces(places);
  return { clusterId, members, restoration, places };
}

function checkPlaces(places: NewCluster['places']): void {
  try {
    for (const { directory } of places) checkEmpty(directory);
  } catch (error) {
    if (places.length === 1 || !CordwoodError.is(error)) throw error;
    const advice =
      'if an earlier attempt was interrupted, create each missing ' +
      `node directory separately with --id N ${shellCommand('--data', path.join(places[0]!.directory, '../N'))}`;
    throw new CordwoodError(error.code, `${error.message}; ${advice}`, { cause: error });
  }
}

/** The data from which a new cluster is created. */
export interface ClusterSource {
  /** A description for people. */
  readonly origin: string;
  /** The id of the cluster that had the data. */
  readonly parent: string;
  /** The name of that cluster; undefined if it was not recorded. */
  readonly parentName: string | undefined;
  /** Present if the data comes from a continuous backup. */
  readonly fork?: Required<Pick<Identity, 'parentHistory' | 'parentEnd'>>;
  /** Further fields for `--json`. */
  readonly facts?: object;
  /** Name of the state machine; undefined if it was not recorded. */
  readonly machine: string | undefined;
  /** Whether the state machine is known to contain user code, whatever its name. */
  readonly isOwn?: boolean | undefined;
  /** Whether pages of the data are lost. */
  readonly hasGaps: boolean;
  /** Features that the data depends on. */
  readonly features: readonly string[] | undefined;
  /** The disk that `write` uses, and about how much it counts for one directory. */
  readonly disk: ProgressDisk;
  readonly bytes: number;
  readonly write: (directory: string, whose: NewIdentity) => Identity | Promise<Identity>;
}

/** Writes a directory while holding its lock, because a node that started there would consider it empty. */
async function writeLocked(
  directory: string,
  whose: NewIdentity,
  write: ClusterSource['write'],
): Promise<Identity> {
  const isNew = !existsSync(directory);
  makeDirectory(directory);
  // An operator may have created the empty directory, as root.
  inheritOwner(directory);
  const lock = await lockDirectory(directory, true);
  let identity: Identity | null = null;
  try {
    return (identity = await write(directory, whose));
  } finally {
    await lock.release();
    if (isNew && identity === null) rmSync(directory, { recursive: true, force: true });
  }
}

/** Waiting replicas have created their `dataDir`. A read-only directory can only contain the mount points of servers. */
function mayHaveReplicas(dataDir: string): boolean {
  return attempt(() => accessSync(dataDir, constants.W_OK)) !== null;
}

/**
 * Each node lays out its pages differently, so a node that skipped an unreadable queue would diverge from the
 * others.
 */
const MAY_NOT_PAUSE =
  'if the pause of the queues needs a lost page, the new nodes stop with "cannot be read" before they answer any request. ' +
  'In that case, repeat this command with --no-paused and empty directories, and start no workers until you have checked the queues';

/** Writes all directories, and prints the next steps. */
export async function writeCluster(
  cluster: NewCluster,
  options: NewClusterOptions,
  {
    origin,
    parent,
    parentName,
    fork,
    facts,
    machine,
    isOwn,
    hasGaps,
    features,
    disk,
    bytes,
    write,
  }: ClusterSource,
): Promise<void> {
  const { clusterId, members, places } = cluster;
  const { clusterName = parentName } = options;
  const written: { id: number; directory: string; incarnation: string }[] = [];
  const writeAll = async (draftOf = (directory: string) => directory): Promise<void> => {
    for (const { id, directory } of places) {
      const whose = {
        clusterId,
        ...(clusterName === undefined ? {} : { clusterName }),
        nodeId: id,
        members,
        origin,
        parent,
        ...fork,
        ...(machine === undefined ? {} : { machine }),
        ...(features === undefined ? {} : { features }),
      };
      const { incarnation } = await disk.during(`writing ${directory}`, bytes, () =>
        writeLocked(draftOf(directory), whose, write),
      );
      written.push({ id, directory, incarnation });
    }
  };
  const volume = volumeAround(places[0]!.directory);
  const writeInPlace = (): Promise<void> =>
    volume === null ? writeAll() : addSlots(volume, clusterId, writeAll);
  if (options.voters !== undefined) await replaceSlots(options.data!, clusterId, places, writeAll);
  else if (places.length > 1 && mayHaveReplicas(options.data!))
    await whileRestoring(options.data!, writeInPlace);
  else await writeInPlace();
  if (hasGaps && options.paused !== false) toStderr(MAY_NOT_PAUSE);
  if (options.json === true) {
    printLine(JSON.stringify({ clusterId, clusterName, origin, ...facts, directories: written }));
    return;
  }
  printLine(`made cluster ${clusterId} of ${oneLine(origin)}`);
  const naming = clusterName ? ['--cluster-name', clusterName] : [];
  if (clusterName) printLine(`Its nodes must be started with ${oneLine(nameText(clusterName))}.`);
  const list = members.map(({ peerAddress }) => peerAddress).join(',');
  const ports = clientPorts(members.map(({ peerAddress }) => peerAddress));
  if (options.voters !== undefined)
    printLine(
      `Start the replicas of your app as usual, with the dataDir ${oneLine(path.resolve(options.data!))}.`,
    );
  for (const { id, directory } of options.voters === undefined ? written : []) {
    printLine(`node ${id}: ${oneLine(directory)}`);
    // The `start` command runs stacks, and refuses the data of any other state machine.
    const start =
      (machine ?? 'stack') === 'stack' && isOwn !== true && ownPartsIn(features ?? []).length === 0
        ? `${ownCommand()} ${oneLine(shellCommand('start', '--id', id, '--cluster', list, '--port', ports[id - 1]!, '--data', directory, ...naming))}`
        : `start your program with id ${id}, cluster ${list} and this dataDir`;
    printLine(`  ${start}`);
  }
  if (written.length < members.length)
    printLine(
      "To create the other nodes, run the same command on each of their hosts with that node's --id.",
    );
  if (options.paused !== false)
    printLine(
      "The new cluster's queues start paused, including those of workflows, cron jobs and BullMQ, because jobs " +
        'that have finished since may run again. Check the data, and then run: cordwood resume',
    );
  printLine(
    'Clients of the old cluster must be restarted, because their sessions are not valid in the new cluster.',
  );
}
