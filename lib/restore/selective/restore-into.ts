import { existsSync } from 'node:fs';
import path from 'node:path';
import { Readable } from 'node:stream';
import { severalHistories } from '../../backup/choose-history.ts';
import { clusterTagOf } from '../../backup/object-names.ts';
import { findRestorePoint } from '../../backup/restore-point.ts';
import { UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import { PART_OPTIONS } from '../../built-in/copy-imports.ts';
import type { Client } from '../../client/client.ts';
import { type ClusterOptions, connectionFlags } from '../../command-line/cluster-options.ts';
import { connectOptions } from '../../command-line/connect-options.ts';
import { ExitCode, UsageError } from '../../command-line/exit-codes.ts';
import { toStderr } from '../../command-line/numbers.ts';
import { printLine } from '../../command-line/print.ts';
import { whileConnected } from '../../command-line/with-client.ts';
import type { BackupFile } from '../../log/snapshots/backup-file.ts';
import { withRefusals } from '../../machine/sessions/state-snapshot.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import { amendmentsIn, refusedBy } from '../../node/repair/loss/amendments.ts';
import { commandIn, type CopySource } from '../../operations/data-copy.ts';
import { counted, oneLine, shellCommand } from '../../util/text.ts';
import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { DEFAULT_NAMESPACE, isNamespace, NAMESPACE_FORM } from '../../../protocol/namespaces.ts';
import { openBackup } from '../source/open-backup.ts';
import { describeLostEntries, WITHOUT_ENTRIES } from '../source/backup-gaps.ts';
import {
  describePoint,
  isContinuous,
  openRepository,
  refuseContinuousOptions,
  shortfallOf,
  sourceFlags,
  type SourceOptions,
  successorsOf,
  targetOf,
} from '../source/backup-source.ts';
import { CopyProgress, type Origin } from '../copy/copy-progress.ts';
import { type Item, WINDOW } from '../copy/copy-sender.ts';
import { importMachine, sharesParts } from '../replay/past-machine.ts';
import { contentOf, type PastContent, PastState } from '../replay/past-state.ts';
import { ProgressDisk } from '../source/progress-disk.ts';
import { mergeLostValues, restoreLost } from './restore-lost.ts';
import { chooseJobs } from './choose-jobs.ts';
import { JobReplay } from './job-replay.ts';
import { type LaterLog, laterLogs } from './later-log.ts';
import { copyAll, itemsOf, NEVER_COPIED } from '../copy/copy-items.ts';
import { DestructiveCommands } from '../replay/destructive-commands.ts';
import { repeatedRuns } from './repeated-runs.ts';
import { mayKeepNotes, Receipts } from '../copy/receipts.ts';
import { Obstacle } from '../../backup/obstacle.ts';
import { NOTES_MAP } from '../../operations/restore-notes.ts';

export interface RestoreIntoOptions extends ClusterOptions, SourceOptions {
  readonly as?: string;
  readonly machine?: string;
  readonly replace?: boolean;
  readonly merge?: boolean;
  readonly repeatJobs?: boolean;
  readonly lost?: boolean;
  readonly paused?: boolean;
}

const WITHOUT_NOTES =
  `this token has no permission for the map ${NOTES_MAP}, so the restore is not recorded, ` +
  'and a later restore or undo may add the same data again. To record restores, add ' +
  `{"kind":"maps","name":"${NOTES_MAP}"} to the "only" list of the token's identity`;

/** The state that was read. */
interface Read extends Origin {
  readonly text: string;
  readonly later: LaterLog | null;
  /** See `JobFacts`. */
  readonly successors: readonly LaterLog[];
}

/** `cordwood restore SOURCE --map NAME` and the like. Resolves to the exit status. */
export async function restoreInto(given: string, options: RestoreIntoOptions): Promise<number> {
  const [kind, second] = PART_OPTIONS.filter((each) => each in options);
  if (second !== undefined) throw new UsageError(`give --${kind} or --${second}, not both`);
  if (options.replace === true && options.merge === true)
    throw new UsageError('give --replace or --merge, not both');
  if (options.lost === true) {
    const other = ['as', 'merge', 'replace', 'paused'].find((each) => each in options);
    if (options.repeatJobs === true) throw new UsageError('give --lost or --repeat-jobs, not both');
    if (other !== undefined) throw new UsageError(`give --lost or --${other}, not both`);
    if ((kind ?? 'map') !== 'map')
      throw new UsageError(
        `--lost is for maps only: restore the ${kind!} under another name with --as, and copy the data that you need`,
      );
  }
  const named = connectOptions(options).namespace;
  try {
    return await restorePart(given, kind, named ?? DEFAULT_NAMESPACE, options);
  } catch (error) {
    // Only the refusal of a login tells the namespace of a token or a certificate.
    const [, own] =
      /refuses the login: .* is confined to the namespace ([\w.-]*\w)/.exec(messageOf(error)) ?? [];
    if (own === undefined || !CordwoodError.is(error) || error.outcome === 'unknown') throw error;
    if (named !== undefined) {
      // With `--replace`, another namespace would overwrite the data of whoever the token belongs to.
      const other =
        kind === undefined
          ? `restore into ${own} with --as, if that is the intended namespace`
          : `give --namespace ${own}`;
      const advice = `use a token that may write to ${kind === undefined ? (options.as ?? named) : named}${options.replace === true ? '' : `, or ${other}`}`;
      throw new CordwoodError(error.code, `${error.message}: ${advice}`, { cause: error });
    }
    return restorePart(given, kind, own, options);
  }
}

async function restorePart(
  given: string,
  kind: string | undefined,
  from: string,
  options: RestoreIntoOptions,
): Promise<number> {
  const to = kind === undefined ? (options.as ?? from) : from;
  if (!isNamespace(to)) throw new UsageError(`the name of a namespace ${NAMESPACE_FORM}`);
  const newMachine = async (): Promise<StateMachine | undefined> =>
    options.machine === undefined ? undefined : importMachine(options.machine, { anyVersion: true });
  const machine = await newMachine();
  const destination = { namespace: to, connection: connectionFlags(options) };
  // Connected first, so that a wrong address is not found out after an hour of reading.
  return whileConnected({ ...options, namespace: to }, async (client) => {
    const past = new PastState();
    const replay = new JobReplay(from, async () => {
      const another = await newMachine();
      // If the module reuses a machine or its parts, a second replay would overwrite the state to be restored.
      return another !== undefined && sharesParts(another, machine!) ? undefined : another;
    });
    try {
      const origin = await withContent(given, options, { from, client }, (content) =>
        past.load(content, machine),
      );
      if (origin.clusterId !== client.clusterId)
        toStderr(
          `this is the backup of another cluster, ${origin.clusterId}; the destination cluster is ${client.clusterId}`,
        );
      const source = past.source(from, Date.now());
      const lost: string[] = [];
      const items = await itemsOf(source, kind, options, (what) => lost.push(what));
      const read = { client, source, origin, items };
      if (options.lost === true) {
        for (const what of lost) toStderr(`the backup lacks ${what}`);
        const needsPin = isContinuous(given) && options.to === undefined;
        return await restoreLost(read, { namespace: to, needsPin, json: options.json === true });
      }
      const target = [from, ...(kind === undefined ? [] : [kind, items[0]!.name, items[0]!.as])];
      const progress = new CopyProgress(client, target, origin);
      const failed = (error: unknown): never => partly(error, isContinuous(given) ? origin : null, options);
      if (options.replace === true) await progress.forget();
      const done = await progress.find(destination);
      const isBeside = to !== from || items.some(({ as, name }) => as !== name);
      const isOwn = origin.clusterId === client.clusterId && !isBeside;
      const isContinued = origin.clusterId === client.clusterId || origin.successors.length > 0;
      const isInPlace = isContinued && !isBeside;
      const preview = async (replaces: boolean): Promise<void> => {
        // A copy under another name consists of new jobs by request.
        for (const { as, copy, jobs, name } of isBeside ? [] : items)
          for (const text of (await copy.jobs?.preview?.(source, name, {
            as,
            client,
            destination,
            jobs,
            keepsIds: isInPlace,
            replaces,
          })) ?? [])
            toStderr(oneLine(text));
      };
      if (options.replace === true) await preview(true);
      if (done === null) await makeRoom(client, source, items, options, failed);
      else
        toStderr(
          'this continues a restore that was interrupted; to restart it from the beginning, use --replace',
        );
      await warnOfPieces(
        origin,
        from,
        items,
        shellCommand(
          'cordwood',
          'undo',
          given,
          origin.index + 1,
          ...sourceFlags(options),
          ...destination.connection,
        ),
      );
      const receipts = (await mayKeepNotes(client))
        ? new Receipts(client, origin.clusterId, from, isContinued ? past.revision : 0)
        : null;
      if (receipts === null && items.some(({ copy }) => copy.jobs !== undefined || copy.accumulates === true))
        toStderr(WITHOUT_NOTES);
      const repeats = options.repeatJobs === true || options.replace === true;
      const facts = {
        client,
        source,
        namespace: from,
        receipts,
        later: origin.later,
        successors: origin.successors,
        replay,
        isInPlace,
        isBeside,
        repeats,
      };
      const doubts = [...(await chooseJobs(items, facts)), ...(await repeatedRuns(items, facts))];
      for (const doubt of doubts) toStderr(doubt);
      if (options.replace !== true) await preview(false);
      if (done === null) await progress.begin().catch(failed);
      if (isOwn && origin.later !== null && items.some(({ copy }) => copy.accumulates === true))
        await receipts?.noteRestore(kind === undefined ? undefined : items[0]).catch(failed);
      const skipsIds = kind === undefined && to !== DEFAULT_NAMESPACE;
      const copying = {
        client,
        destination,
        isInPlace,
        keepsIds: isInPlace,
        isPaused: options.paused === true,
        skipsIds,
      };
      await copyAll(source, items, copying, { progress, receipts }, done ?? 0).catch(failed);
      if (options.replace === true && !isBeside)
        for (const { jobs, notes, written } of items)
          if (jobs !== undefined && written > 0)
            notes.push('with --replace, jobs that finished after the restore point will run again');
      if (options.merge === true && to === from) await mergeLostValues(read).catch(failed);
      // Not a failure: if the counter is gone after all, a repeat would add everything again.
      await progress.forget().catch((error: unknown) => {
        toStderr(
          `${messageOf(error)}. All data was restored, but the restore's progress counter may still ` +
            `exist. Delete it with: ${commandIn(destination, 'counter', 'delete', progress.name)}`,
        );
      });
      report(origin.text, to, items, lost, options.json === true);
      if (options.json !== true)
        printLine(
          `Not restored: data written after entry ${origin.index}${kind === undefined ? `; ${NEVER_COPIED}` : ''}.`,
        );
      if (kind === undefined && options.replace === true && options.json !== true)
        printLine(
          'All other data in the namespace is unchanged, including maps that were empty at the restore point.',
        );
      if (isContinuous(given) && options.to === undefined && items.every(({ written }) => written === 0))
        toStderr(
          "nothing was added from the backup's latest state. To restore the state " +
            'before a mistake, give --to with the entry that cordwood inspect shows',
        );
      return ExitCode.ok;
    } finally {
      await Promise.all([past.close(), replay.close()]);
    }
  });
}

/** No single state has all that a deletion in pieces has removed, because clients write between the pieces. */
async function warnOfPieces(
  { index, later }: Read,
  namespace: string,
  items: readonly Item[],
  undoCommand: string,
): Promise<void> {
  try {
    for await (const { bytes } of later?.entries(index + 1) ?? [])
      for (const next of (await DestructiveCommands.load()).deletionsAt(bytes, 0))
        if (
          next.namespace === namespace &&
          next.capture &&
          items.some(({ kind, name }) => kind === next.kind && name === next.name)
        )
          toStderr(
            `"${oneLine(next.text)}" may also have removed data that was written while it ran, and this restore ` +
              `point does not contain that data. To restore exactly the removed data, run: ${undoCommand}`,
          );
  } catch (error) {
    // The state right before damage, or before two branches part, can still be restored.
    if (!(error instanceof Obstacle)) throw error;
  }
}

async function withContent(
  given: string,
  options: RestoreIntoOptions,
  { from, client }: { readonly from: string; readonly client: Client },
  use: (content: PastContent) => Promise<void>,
): Promise<Read> {
  if (isContinuous(given)) {
    const repository = openRepository(given, options);
    const target = {
      ...targetOf(options),
      cluster: clusterTagOf(client.clusterId ?? ''),
      skipsJournal: true,
    };
    const point = await findRestorePoint(repository, target);
    // A warning would come too late: this changes the cluster.
    if (point.passedOver.length > 0)
      throw severalHistories(repository.shown, [point.extent, ...point.passedOver]);
    const shortfall = shortfallOf(point, target);
    if (shortfall !== null && options.replace === true)
      throw new CordwoodError(
        'NOT_FOUND',
        `${shortfall}. Nothing was changed. To replace the data with ` +
          `the backup's last state, use --to ${point.end.index}`,
      );
    if (shortfall !== null) toStderr(shortfall);
    const { base } = point;
    await use(contentOf(point));
    const lineage = await successorsOf(client.clusterId ?? '', repository, point);
    const [later, ...successors] = laterLogs(client, repository, point, lineage, options);
    return {
      later: later!,
      successors,
      text: describePoint(point),
      clusterId: base.about.clusterId,
      index: point.end.index,
      gaps: point.gaps,
    };
  }
  if (!existsSync(given)) refuseContinuousOptions(given, options, ['to']);
  refuseContinuousOptions(given, options, ['history', 'acceptGaps', 'backupKeyFile']);
  const { backup } = await openBackup(new ProgressDisk(), path.resolve(given));
  try {
    const { fileBytes: bytes, origin } = backup;
    if ((origin.namespace ?? from) !== from)
      throw new CordwoodError(
        'NOT_FOUND',
        `${given} holds only the namespace ${origin.namespace!}: select it with --namespace`,
      );
    const { clusterId } = origin;
    const index = lastIndexIn(backup, given, options);
    const entries = describeLostEntries(backup, index);
    if (entries !== null)
      toStderr(
        `this backup lacks ${entries}: ${WITHOUT_ENTRIES}. Use --to to stop before the missing entries`,
      );
    // An amendment comes after the commands that it refuses, so those beyond `index` count, too.
    const amendments = amendmentsIn(backup.entries());
    const last = amendments.at(-1)?.config.amendment;
    if (last?.outcome === null && last.index <= index)
      toStderr(
        `this restore applies commands at or after entry ${last.index} that the original ` +
          `cluster may have rejected: --to ${last.index - 1} stops before those commands`,
      );
    const refused = [...refusedBy(amendments).values()].flat();
    const content = (): AsyncIterable<Uint8Array> => Readable.from(backup.content());
    await use({
      machine: origin.machine,
      features: backup.end.config.features ?? [],
      hasAnswers: false,
      bytes,
      content: () => (refused.length === 0 ? content() : withRefusals(content(), refused)),
      entries: () => backup.entries(index),
    });
    return {
      text: `a backup of cluster ${clusterId} at entry ${index}`,
      clusterId,
      index,
      later: null,
      successors: [],
    };
  } finally {
    backup.close();
  }
}

/** A last copy ends with entries that may never have been committed, so `--to` can leave them out. */
function lastIndexIn({ end, meta }: BackupFile, given: string, options: SourceOptions): number {
  if (end.index === meta.index) refuseContinuousOptions(given, options, ['to']);
  if (options.to === undefined) return end.index;
  const { index = -1 } = targetOf(options);
  if (index < meta.index || index > end.index)
    throw new UsageError(
      `for ${given}, --to must be the index of an entry from ${meta.index} to ${end.index}`,
    );
  return index;
}

/** Runs `work` for all items, many at a time: a namespace may have a million counters. */
async function forAll(items: readonly Item[], work: (item: Item) => Promise<void>): Promise<void> {
  for (let at = 0; at < items.length; at += WINDOW) await Promise.all(items.slice(at, at + WINDOW).map(work));
}

async function makeRoom(
  client: Client,
  source: CopySource,
  items: readonly Item[],
  { merge, replace }: RestoreIntoOptions,
  failed: (error: unknown) => never,
): Promise<void> {
  // The copy will end at the same gap.
  const unlessGap = (error: unknown): void => {
    if (!(error instanceof UnreadablePage)) throw error;
  };
  if (merge === true) {
    for (const { copy, name, as } of items) {
      const obstacle = await copy.obstacle?.(source, name, client, as).catch(unlessGap);
      if (typeof obstacle === 'string')
        throw new CordwoodError(
          'CONFLICT',
          `the ${copy.noun} ${as} ${obstacle}, and nothing was changed: use --as to restore under another name`,
        );
    }
  } else if (replace !== true)
    await forAll(items, async ({ copy, as }) => {
      if (!(await copy.exists(client, as))) return;
      const choices =
        'use --as to restore under another name, --merge to add to the ' +
        'existing data, or --replace to delete the existing data first';
      throw new CordwoodError(
        'CONFLICT',
        `the ${copy.noun} ${as} is not empty, and nothing was changed: ${choices}`,
      );
    });
  const replaces = replace === true && merge !== true;
  await forAll(items, async ({ copy, name, as }) =>
    copy.prepare?.(source, name, client, as, replaces).catch(unlessGap),
  );
  if (!replaces) return;
  await forAll(items, async ({ copy, name, as, notes }) => {
    const onNote = (text: string): void => void notes.push(text);
    await copy.remove(client, as, { source, name, onNote }).catch(failed);
  });
}

/** `origin` is null for a file, which has only one state. */
function partly(error: unknown, origin: Origin | null, { replace, to }: RestoreIntoOptions): never {
  const pinned = origin === null || to !== undefined ? '' : ` with --to ${origin.index}`;
  const effect =
    replace === true
      ? 'restarts the restore from the beginning'
      : 'continues the restore without adding duplicates';
  // The running cluster has lost data under that name, so a repeat would stop at the same place.
  const isLost = CordwoodError.is(error) && error.code === 'DATA_LOST';
  const isRefused =
    CordwoodError.is(error) && ['DISK_FULL', 'MEMORY_FULL', 'UNAUTHORIZED'].includes(error.code);
  const advice = isLost
    ? 'for map keys, use --lost first. For other data types, remove the lost ' +
      'data and repeat the command, or restore under another name (--as)'
    : `${isRefused ? 'fix the cause of this error, and ' : ''}repeat the command${pinned}, which ${effect}`;
  const message = `${messageOf(error).replace(/\.$/, '')}. Some data may have been restored: ${advice}`;
  throw new CordwoodError(CordwoodError.is(error) ? error.code : 'OUTCOME_UNKNOWN', message, {
    outcome: 'unknown',
    cause: error,
  });
}

function report(
  origin: string,
  namespace: string,
  items: readonly Item[],
  unlisted: readonly string[],
  json: boolean,
): void {
  const lost = [
    ...unlisted,
    ...items.flatMap((item) => item.lost.map((what) => `${item.copy.noun} ${item.name}: ${what}`)),
  ];
  if (lost.length > 0)
    toStderr(
      'everything was restored except the following data, which ' +
        'the cluster had already lost when the backup was made:',
    );
  for (const text of lost) toStderr(oneLine(text));
  if (json) {
    const restored = items.map(({ kind, name, as, written, kept, jobs, notes }) => ({
      kind,
      name,
      as,
      written,
      kept,
      ...(jobs !== undefined && jobs.spent.size > 0 && { leftOut: [...jobs.spent] }),
      ...(notes.length > 0 && { notes }),
    }));
    printLine(JSON.stringify({ origin, namespace, restored, ...(lost.length > 0 && { lost }) }));
    return;
  }
  printLine(`restored from ${oneLine(origin)}, into the namespace ${namespace}:`);
  for (const { copy, as, written, kept, notes } of items) {
    const newer = kept === 0 ? '' : `; ${kept} more exist already, and were left as they are`;
    printLine(`${copy.noun} ${oneLine(as)}: ${counted(written, copy.item)}${newer}`);
    for (const note of notes) printLine(`  ${note}`);
  }
}
