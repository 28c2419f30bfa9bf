import { createHash } from 'node:crypto';
import { existsSync, rmSync } from 'node:fs';
import path from 'node:path';
import { lockDirectory } from '../../lib/log/directory-lock/directory-lock.ts';
import type { Identity } from '../../lib/log/directory/identity.ts';
import { makeDirectory } from '../../lib/log/disk/node-disk.ts';
import { type Beginning, checkEmpty, writeNewDirectory } from '../../lib/log/directory/new-directory.ts';
import type { Config, Member } from '../../lib/core/types.ts';
import { bootstrapOf } from '../../lib/node/options/options.ts';
import { counted, oneLine, shellCommand } from '../../lib/util/text.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { clientPorts, peerList } from '../../lib/command-line/addresses.ts';
import { UsageError } from '../../lib/command-line/exit-codes.ts';
import { ownCommand } from '../../lib/command-line/own-command.ts';
import { printLine } from '../../lib/command-line/print.ts';
import type { ProgressDisk } from './progress-disk.ts';

/** Options of the commands that write the data directories of a new cluster. */
export interface NewClusterOptions {
  readonly data?: string;
  readonly cluster?: string;
  readonly id?: number;
  readonly newId?: string;
  readonly json?: boolean;
}

/** A cluster that is not running yet. */
export interface NewCluster {
  readonly clusterId: string;
  readonly members: readonly Member[];
  /** The directories to write, all of which are empty. */
  readonly places: readonly { readonly id: number; readonly directory: string }[];
}

/**
 * Plans the directories. `source` identifies the data from which the cluster is created: with the same source,
 * addresses and `--new-id`, the cluster id is the same on every host.
 */
export function planCluster(options: NewClusterOptions, source: readonly string[]): NewCluster {
  if (options.cluster === undefined || options.data === undefined)
    throw new UsageError('--cluster (the new nodes) and --data (where to write) are required');
  const addresses = peerList(options.cluster);
  if (new Set(addresses).size !== addresses.length)
    throw new UsageError('--cluster contains the same address twice');
  if (options.id !== undefined && options.id > addresses.length)
    throw new UsageError(`--id ${options.id}: --cluster names ${counted(addresses.length, 'node')}`);
  const members = addresses.map((peerAddress, i) => ({ id: i + 1, peerAddress }));
  const text = JSON.stringify([options.newId ?? '', source, addresses]);
  const clusterId = createHash('sha256').update(text).digest('hex').slice(0, 32);
  const base = path.resolve(options.data);
  const { id: only } = options;
  const places =
    only === undefined
      ? members.map(({ id }) => ({ id, directory: path.join(base, String(id)) }))
      : [{ id: only, directory: base }];
  checkPlaces(places);
  return { clusterId, members, places };
}

/** Returns the first configuration of a new cluster. Of the old one, only the features remain: the data needs them. */
export function firstConfig({ members }: Pick<NewCluster, 'members'>, { features }: Config): Config {
  return { ...bootstrapOf(members), ...(features === undefined ? {} : { features }) };
}

function checkPlaces(places: NewCluster['places']): void {
  try {
    for (const { directory } of places) checkEmpty(directory);
  } catch (error) {
    if (places.length === 1 || !CordwoodError.is(error)) throw error;
    const advice =
      'if an earlier attempt was interrupted, write the missing ones one by one: --id N --data DIR/N';
    throw new CordwoodError(error.code, `${error.message}; ${advice}`, { cause: error });
  }
}

/** The data from which a new cluster is created. */
export interface ClusterSource {
  /** A description for people. */
  readonly origin: string;
  /** Name of the state machine; undefined if it was not recorded. */
  readonly machine: string | undefined;
  /** Features that the data depends on. */
  readonly features: readonly string[] | undefined;
  readonly beginning: Beginning;
  /** The disk from which `beginning` is read, and about how large it is. */
  readonly disk: ProgressDisk;
  readonly bytes: number;
}

/** Writes a directory while holding its lock, because a node that started there would consider it empty. */
async function writeLocked(
  disk: ProgressDisk,
  directory: string,
  whose: Parameters<typeof writeNewDirectory>[2],
  beginning: Beginning,
): Promise<Identity> {
  const isNew = !existsSync(directory);
  makeDirectory(directory);
  const lock = await lockDirectory(directory, true);
  let identity: Identity | null = null;
  try {
    return (identity = writeNewDirectory(disk, directory, whose, beginning));
  } finally {
    await lock.release();
    if (isNew && identity === null) rmSync(directory, { recursive: true, force: true });
  }
}

/** Writes all directories, and prints the next steps. */
export async function writeCluster(
  cluster: NewCluster,
  { origin, machine, features, beginning, disk, bytes }: ClusterSource,
  options: NewClusterOptions,
): Promise<void> {
  const { clusterId, members, places } = cluster;
  const written: { id: number; directory: string; incarnation: string }[] = [];
  for (const { id, directory } of places) {
    const whose = {
      clusterId,
      nodeId: id,
      members,
      origin,
      ...(machine === undefined ? {} : { machine }),
      ...(features === undefined ? {} : { features }),
    };
    const { incarnation } = await disk.during(`writing ${directory}`, 2 * bytes, () =>
      writeLocked(disk, directory, whose, beginning),
    );
    written.push({ id, directory, incarnation });
  }
  if (options.json === true) {
    printLine(JSON.stringify({ clusterId, origin, directories: written }));
    return;
  }
  printLine(`made cluster ${clusterId} of ${oneLine(origin)}`);
  const list = members.map(({ peerAddress }) => peerAddress).join(',');
  const ports = clientPorts(members.map(({ peerAddress }) => peerAddress));
  for (const { id, directory } of written) {
    printLine(`node ${id}: ${oneLine(directory)}`);
    // The `start` command runs stacks, and refuses the data of any other state machine.
    const start =
      machine === undefined || machine === 'stack'
        ? `${ownCommand()} ${oneLine(shellCommand('start', '--id', id, '--cluster', list, '--port', ports[id - 1]!, '--data', directory))}`
        : `start your program with id ${id}, cluster ${list} and this dataDir`;
    printLine(`  ${start}`);
  }
  if (written.length < members.length)
    printLine('The other nodes: the same command there, each with its own --id.');
  printLine('Clients of the old cluster must be restarted: their sessions mean nothing to this one.');
}
