import { randomUUID } from 'node:crypto';
import path from 'node:path';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { checkOthers, chooseHistory, listExtents } from '../../../backup/choose-history.ts';
import { type Claim, Claims } from '../../../backup/claims.ts';
import { listHistories, Pieces } from '../../../backup/object-names.ts';
import { Repository } from '../../../backup/repository.ts';
import { findRestorePoint, type RestorePoint } from '../../../backup/restore-point.ts';
import type { Config } from '../../../core/types.ts';
import { lockDirectory } from '../../../log/directory-lock/directory-lock.ts';
import { identityIn } from '../../../log/directory/data-directory.ts';
import { checkEmpty, streamNewDirectory, writeNewDirectory } from '../../../log/directory/new-directory.ts';
import { makeDirectory, NodeDisk } from '../../../log/disk/node-disk.ts';
import { Restoration } from '../../../machine/sessions/restoration.ts';
import { pause } from '../../../util/runtime.ts';
import type { NodeOptions } from '../../0-base/options/node-options.ts';
import type { ResolvedOptions } from '../../0-base/options/options.ts';
import { clusterIdOf } from '../../8-api/status/cluster-list.ts';
import { mustKnowFeatures } from '../../0-base/peers/peer-registry.ts';
import type { ServiceDefinition } from '../../4-serve-requests/services/node-service.ts';
import type { ResolvedBackup } from '../../../backup/backup-settings.ts';
import { CLAIM_POLL_MS, superseded } from './claim-keeper.ts';
import { LAST_BASE_MS } from './history-writer.ts';
import { checkBackupName } from './name-check.ts';
import { beginningAt, firstConfig } from './restored-log.ts';
import { Obstacle, type ObstacleKind } from '../../../backup/obstacle.ts';

/** A predecessor that is alive needs one poll to notice the new claim, and a moment to ship the rest. */
const HAND_OVER_MS = 4 * CLAIM_POLL_MS;
const RELEASE_POLL_MS = 200;
const STOP_PREDECESSOR =
  'If the previous node is still running, shut it down cleanly, which uploads a new base snapshot';
const BY_HAND =
  "create this node's data directory with cordwood restore --id, and start the node with the same settings";
/**
 * Advice to append to restore errors, whose messages name options of `cordwood restore` that a node does not
 * have.
 */
const ADVICE: Readonly<Record<ObstacleKind, string>> = {
  severalHistories:
    'That option exists only for cordwood restore, not for a node: ' +
    'move the folders of the other histories out of the backup',
  severalBranches: `To continue, ${BY_HAND}`,
  badObject: `${STOP_PREDECESSOR}. Otherwise ${BY_HAND}`,
  noBase:
    `${STOP_PREDECESSOR}. A node has no --history option: to begin with ` +
    "the older state, move the newer history's folder out of the backup",
  notEncrypted: `To continue, ${BY_HAND}`,
};

/**
 * Fills the empty directory of a single node with the latest state in its backup. The node keeps the
 * cluster's ID and identity and continues the history, so it needs no new base, and clients of its predecessor continue. A
 * store that does not answer fails the start, after minutes if it only throttles: it must not be mistaken for
 * an empty store.
 *
 * @throws CordwoodError what `findRestorePoint` throws; `SUPERSEDED`, `UNSUPPORTED`, `INCOMPATIBLE_VERSION`, `WRONG_CLUSTER`
 */
export async function restoreIfEmpty(
  options: NodeOptions,
  resolved: ResolvedOptions,
  settings: ResolvedBackup,
  services: readonly ServiceDefinition[],
): Promise<void> {
  const directory = path.resolve(options.dataDir);
  if (identityIn(directory) !== null) return;
  makeDirectory(directory);
  const lock = await lockDirectory(directory, true);
  try {
    checkEmpty(directory);
    const { id: nodeId, logger, members, runtime } = resolved;
    const warn = (text: string): void => logger.warn({ needsOperator: true }, text);
    const repository = new Repository({ ...settings, runtime, signal: options.joinSignal, onWait: warn });
    const machine = options.machine.name;
    const whose = { clusterName: resolved.clusterName, nodeId, members, machine, incarnation: randomUUID() };
    const check = (config: Config): void => checkConfig(config, resolved);
    await checkBackupName(repository, await listHistories(repository), resolved);
    const latest = await new Claims(repository).latest();
    await checkBeforeClaim(repository, latest, machine, check).catch(withAdvice);
    await claim(
      repository,
      whose.incarnation,
      resolved,
      options.machine.isStable === true ? 0 : LAST_BASE_MS,
    );
    const point = await latestPoint(repository).catch(withAdvice);
    if (point === null) {
      logger.info({ from: repository.shown }, 'there is no backup yet, so this node starts with no data');
      const empty = { hardState: { term: 0, vote: 0 }, snapshot: null, entries: () => [] };
      writeNewDirectory(new NodeDisk(), directory, { ...whose, clusterId: clusterIdOf(resolved) }, empty);
      return;
    }
    const { clusterId, meta } = point.base.about;
    const { index, timeMs } = point.end;
    logger.info(
      { from: repository.shown, index, time: new Date(timeMs).toISOString() },
      'restoring the backup',
    );
    // Unlike the command, this pauses no queue: it runs at every deployment, and only an operator could resume them.
    const successor = { members, restoration: Restoration.skipsIds };
    const owner = services.find(({ journal }) => journal !== undefined)?.journal ?? null;
    const origin = `the backup of this cluster at entry ${index}`;
    const identity = { ...whose, clusterId, origin, features: firstConfig(successor, meta.config).features! };
    await streamNewDirectory(
      new NodeDisk(),
      directory,
      identity,
      beginningAt(point, successor, {
        owner,
        check,
        isUnchecked: settings.acceptOtherReplay,
        warn,
      }),
    );
  } finally {
    await lock.release();
  }
}

/**
 * Checks that the restore can succeed before the claim is taken. A node that cannot restore, because of a
 * wrong key or a damaged object, must not stop the node that is serving.
 */
async function checkBeforeClaim(
  repository: Repository,
  latest: Claim | null,
  machine: string,
  check: (config: Config) => void,
): Promise<void> {
  const claims = new Claims(repository);
  const serving = latest === null || (await claims.isReleased(latest)) ? null : latest;
  const extents = await listExtents(repository);
  if (extents.length === 0) return checkNeverShipped(repository);
  const { chosen, ...others } = chooseHistory(extents, {}, repository.shown);
  checkOthers({ extent: chosen, ...others }, repository.shown);
  try {
    await checkBackup(repository, machine, check, serving !== null);
  } catch (error) {
    if (serving !== null && CordwoodError.is(error) && error.code === 'BACKUP_DAMAGED')
      await claims.reportDamage(serving, chosen.bases.at(-1)!).catch(() => undefined);
    throw error;
  }
}

/** `readsAll` costs a second download, which is worth it while a predecessor may have the only whole copy. */
async function checkBackup(
  repository: Repository,
  machine: string,
  check: (config: Config) => void,
  readsAll: boolean,
): Promise<void> {
  const point = await findRestorePoint(repository, {});
  const { about } = point.base;
  if (about.machine !== machine)
    throw new CordwoodError(
      'INCOMPATIBLE_VERSION',
      `the backup is from the state machine "${about.machine}", but this node runs "${machine}"`,
    );
  check(about.meta.config);
  if (!readsAll) return;
  for (const items of [point.base.content(), point.entries(), point.journal?.content()])
    while (items !== undefined && (await items.next()).done !== true);
}

function checkConfig(config: Config, { features }: ResolvedOptions): void {
  mustKnowFeatures(config, features);
  if (config.members.length === 1) return;
  const message =
    'this backup is from a multi-node cluster that may still be running: restore it with cordwood restore';
  throw new CordwoodError('UNSUPPORTED', message);
}

/** Takes the next claim, and gives the holder of the one before the time to stop. */
async function claim(
  repository: Repository,
  holder: string,
  { logger, runtime }: ResolvedOptions,
  baseMs: number,
): Promise<void> {
  const claims = new Claims(repository);
  const before: Claim | null = await claims.latest();
  if ((await claims.take(before, holder)) === null) throw superseded(repository.shown);
  if (before === null) return;
  for (const untilMs = runtime.now() + HAND_OVER_MS + baseMs; runtime.now() < untilMs;) {
    if (await claims.isReleased(before)) return;
    await pause(runtime, RELEASE_POLL_MS);
  }
  logger.warn(
    { needsOperator: true },
    'the previous node did not shut down cleanly: its last writes may be lost',
  );
}

/** Resolves to null only if nothing has ever been shipped. */
async function latestPoint(repository: Repository): Promise<RestorePoint | null> {
  if ((await listExtents(repository)).length === 0) {
    await checkNeverShipped(repository);
    return null;
  }
  const point = await findRestorePoint(repository, {});
  checkOthers(point, repository.shown);
  return point;
}

/**
 * Throws if a backup without a base shows signs of earlier use, so that a lost base is not mistaken for a new
 * backup.
 */
async function checkNeverShipped(repository: Repository): Promise<void> {
  let isUsed = await new Claims(repository).wasEverReleased();
  for (const history of await listHistories(repository))
    isUsed ||= (await Pieces.list(repository, history).next()).done !== true;
  // A predecessor may have completed its first base meanwhile.
  if (!isUsed || (await listExtents(repository)).length > 0) return;
  throw new CordwoodError(
    'BACKUP_DAMAGED',
    `${repository.shown} contains backup objects, but has no base snapshot to restore. ` +
      `${STOP_PREDECESSOR}. To start without the data, use another backup path`,
  );
}

function withAdvice(error: unknown): never {
  if (!(error instanceof Obstacle)) throw error;
  throw new CordwoodError(error.code, `${error.message}. ${ADVICE[error.kind]}`, { cause: error });
}
