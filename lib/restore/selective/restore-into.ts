import { existsSync } from 'node:fs';
import path from 'node:path';
import { Readable } from 'node:stream';
import { checkOthers } from '../../backup/choose-history.ts';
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
import { amendmentsIn, refusedBy } from '../../node/7-repair/data/loss/amendments.ts';
import { commandIn, type JobId } from '../../operations/data-copy.ts';
import { counted, idsText, oneLine, shellCommand } from '../../util/text.ts';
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
  flagOf,
  sourceFlags,
  type SourceOptions,
  targetOf,
} from '../source/backup-source.ts';
import { CopyProgress } from '../copy/copy-progress.ts';
import type { Item } from '../copy/copy-sender.ts';
import { furtherMachines, importMachine } from '../replay/past-machine.ts';
import { ValuesInProgress } from '../copy/values-in-progress.ts';
import { contentOf, type PastContent, PastState } from '../replay/past-state.ts';
import { ProgressDisk } from '../source/progress-disk.ts';
import type { PartRestore, Read } from './part-restore.ts';
import { mergeLostValues, restoreLost } from './restore-lost.ts';
import { laterLogs, unlessObstacle } from '../plan/later-log.ts';
import type { PlanFacts, UnknownJobs } from '../plan/plan-facts.ts';
import { actionOf, planJobs } from '../plan/plan-jobs.ts';
import { amountText, byLine } from '../plan/plan-summary.ts';
import { endDryRun, printSummary, type ShownPlan, showPlan } from '../plan/show-plan.ts';
import { copyAll, findExisting, forAll, interrupted, itemsOf, NEVER_COPIED } from '../copy/copy-items.ts';
import { DestructiveCommands } from '../replay/destructive-commands.ts';
import { mayKeepNotes, Receipts } from '../copy/receipts.ts';
import { NOTES_MAP } from '../../operations/restore-notes.ts';
import { backupLabel, isOwnBackup } from '../source/backup-label.ts';
import { labelText } from '../../../protocol/cluster-label.ts';

export interface RestoreIntoOptions extends ClusterOptions, SourceOptions {
  readonly as?: string;
  readonly machine?: string;
  readonly replace?: boolean;
  readonly merge?: boolean;
  readonly onlyMissing?: boolean;
  readonly unknownJobs?: UnknownJobs;
  readonly dryRun?: boolean;
  readonly repeatJobs?: boolean;
  readonly lost?: boolean;
  readonly paused?: boolean;
}

const WITHOUT_NOTES =
  `this token has no permission for the map ${NOTES_MAP}, so the restore is not recorded, ` +
  'and a later restore or undo may add the same data again. To record restores, add ' +
  `{"kind":"maps","name":"${NOTES_MAP}"} to the "only" list of the token's identity`;

const UNSEEN_COPY =
  'the cluster that made the backup has no record of this copy. If that cluster ' +
  'is still in use, it may run or restore the same jobs without a warning';

/** `cordwood restore SOURCE --map NAME` and the like. Resolves to the exit status. */
export async function restoreInto(given: string, options: RestoreIntoOptions): Promise<number> {
  const [kind, second] = PART_OPTIONS.filter((each) => each in options);
  if (second !== undefined) throw new UsageError(`give --${kind} or --${second}, not both`);
  const exclusive = [
    ['lost', 'replace', 'merge', 'onlyMissing'],
    ...['repeatJobs', 'as', 'paused', 'unknownJobs', 'dryRun'].map((other) => ['lost', other]),
  ];
  for (const [one, other] of exclusive.map((names) => names.filter((name) => name in options).map(flagOf)))
    if (other !== undefined) throw new UsageError(`give ${one!} or ${other}, not both`);
  if (options.lost === true && (kind ?? 'map') !== 'map')
    throw new UsageError(
      `--lost is for maps only: restore the ${kind!} under another name with --as, and copy the data that you need`,
    );
  const named = connectOptions(options).namespace;
  try {
    return await restorePart(given, kind, named ?? DEFAULT_NAMESPACE, options);
  } catch (error) {
    // The namespace of a token or certificate is revealed only by the message that refuses its login.
    const [, own] =
      /refuses the login: .* is confined to the namespace ([\w.-]*\w)/.exec(messageOf(error)) ?? [];
    if (own === undefined || !CordwoodError.is(error) || error.outcome === 'unknown') throw error;
    if (named !== undefined) {
      // With `--replace`, no other namespace is suggested: that would overwrite the data of the token's
      // owner.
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
  const machine =
    options.machine === undefined ? undefined : await importMachine(options.machine, { anyVersion: true });
  const destination = { namespace: to, connection: connectionFlags(options) };
  // Connected first, so that a wrong address is not found out after an hour of reading.
  return whileConnected({ ...options, namespace: to }, async (client) => {
    const past = new PastState();
    try {
      const origin = await withContent(given, options, { from, client }, (content) =>
        past.load(content, machine),
      );
      if (!isOwnBackup(origin, client))
        toStderr(
          `this is the backup of another cluster, ${labelText(origin)}; the destination cluster is ${labelText(client.clusterLabel!)}`,
        );
      const source = past.source(from, Date.now());
      const lost: string[] = [];
      const stacks = kind === 'stack' && options.lost !== true ? [Reflect.get(options, kind) as string] : [];
      const inProgress = new ValuesInProgress(stacks).returnAll(source, (what) => lost.push(what));
      for (const warning of inProgress.describe()) toStderr(oneLine(warning));
      const items = await itemsOf(source, kind, options, (what) => lost.push(what));
      const part = { client, origin, namespace: from, source, items };
      if (options.lost === true) {
        for (const what of lost) toStderr(`the backup lacks ${what}`);
        return await restoreLost(part, options.json === true);
      }
      const target = [from, ...(kind === undefined ? [] : [kind, items[0]!.name, items[0]!.as])];
      const progress = new CopyProgress(client, target, origin, options.onlyMissing);
      const failed = (error: unknown): never => partly(error, origin, options);
      const isBeside = to !== from || items.some(({ as, name }) => as !== name);
      const isRelated = isOwnBackup(origin, client) || origin.logs.length > 1;
      const isInPlace = isRelated && !isBeside;
      const replaces = options.replace === true;
      const receipts = (await mayKeepNotes(client))
        ? new Receipts(client, origin.clusterId, from, isRelated ? past.revision : 0, isBeside)
        : null;
      const facts: PlanFacts = {
        mode: replaces ? 'replace' : 'merge',
        client,
        destination,
        isRelated,
        receipts,
        isBeside,
        logs: origin.logs,
        repeats: options.repeatJobs === true || replaces,
        unknownJobs: options.unknownJobs,
        newState: () => new PastState(),
        newMachine: furtherMachines(options.machine, machine),
        caughtUp: () => past.caughtUp(),
        warn: toStderr,
      };
      /** Refuses what cannot be restored. Resolves as `CopyProgress.find` does. */
      const check = async (): Promise<number | null> => {
        const done = replaces ? null : await progress.find(destination);
        if (done === null && !replaces) await checkRoom(part, options);
        return done;
      };
      const makePlan = async (done: number | null): Promise<ShownPlan> => {
        if (done !== null)
          toStderr(
            'this continues a restore that was interrupted; to restart it from the beginning, use --replace',
          );
        const undo = ['undo', given, origin.index + 1, ...sourceFlags(options), ...destination.connection];
        await warnOfPieces(part, shellCommand('cordwood', ...undo)).catch(unlessObstacle);
        if (receipts === null && items.some(({ copy }) => copy.jobs ?? copy.accumulates))
          toStderr(WITHOUT_NOTES);
        if (!isRelated && items.some(({ copy }) => copy.jobs)) toStderr(UNSEEN_COPY);
        if (!replaces) await findExisting(client, items, options.onlyMissing);
        if (done !== null && options.onlyMissing === true) await progress.recallMissing(items);
        const plan = showPlan([part], await planJobs([part], facts), facts);
        for (const text of items.flatMap((item) => item.plan?.cautions ?? [])) toStderr(oneLine(text));
        return plan;
      };
      // Checks before taking the guards, so that a refused command does not stop another restore that is
      // running.
      const doneBefore = await check();
      if (options.dryRun === true) {
        const shown = await makePlan(doneBefore);
        printSummary(options, shown);
        endDryRun(options, origin.text, { namespace: to, plan: shown.entries });
        return ExitCode.ok;
      }
      const plan = await progress.guarded(items, async () => {
        const done = await check();
        const shown = await makePlan(done);
        await progress.checkGuards();
        if (replaces) await progress.forget();
        else progress.requireGuards();
        if (done === null) await makeRoom(part, replaces, failed);
        // A replacement may have freed the space for the guards. Its plan does not depend on what it has deleted.
        await progress.claimGuards(items).catch(failed);
        if (done === null) await progress.begin(options.onlyMissing === true ? items : []).catch(failed);
        // Kept counters and stacks get no receipt, because a later undo must still restore what a deletion
        // took from them.
        const added = items.filter(
          ({ copy, existing }) => copy.accumulates !== undefined && existing !== 'kept',
        );
        if (isOwnBackup(origin, client) && !isBeside && origin.logs.length > 0 && added.length > 0)
          await (
            kind === undefined && options.onlyMissing !== true
              ? receipts?.noteRestore()
              : forAll(added, async (item) => receipts?.noteRestore(item))
          )?.catch(failed);
        const skipsIds = kind === undefined && to !== DEFAULT_NAMESPACE;
        const isPaused = options.paused === true;
        const copying = { client, destination, isInPlace, keepsIds: isInPlace, isPaused, skipsIds };
        await copyAll(source, items, copying, { progress, receipts, done }).catch(failed);
        if ((options.merge ?? options.onlyMissing) === true && to === from)
          await mergeLostValues(part).catch(failed);
        // Only a warning: the counter may have been deleted after all, and a repeated restore would then add
        // everything again.
        await progress.forget().catch((error: unknown) => {
          toStderr(
            `${messageOf(error)}. All data was restored, but the restore's progress counter may still ` +
              `exist. Delete it with: ${commandIn(destination, 'counter', 'delete', progress.name)}`,
          );
        });
        return shown;
      });
      for (const item of items) item.notes.unshift(...notesOf(item, facts));
      report(origin.text, to, items, lost, options.json === true ? plan.entries : null);
      if (options.json !== true)
        printLine(
          `Not restored: data written after entry ${origin.index}${kind === undefined ? `; ${NEVER_COPIED}` : ''}.`,
        );
      if (kind === undefined && options.replace === true && options.json !== true)
        printLine(
          'All other data in the namespace is unchanged, including maps that were empty at the restore point.',
        );
      printSummary(options, plan);
      if (origin.isLatest && items.every(({ written }) => written === 0))
        toStderr(
          "nothing was added from the backup's latest state. To restore the state " +
            'before a mistake, give --to with the entry that cordwood inspect shows',
        );
      return ExitCode.ok;
    } finally {
      await past.close();
    }
  });
}

/**
 * Warns if the next entry begins a deletion in pieces. Clients write between the pieces, so no single state
 * has all that it removed.
 */
async function warnOfPieces({ items, namespace, origin }: PartRestore, undoCommand: string): Promise<void> {
  for await (const { bytes } of origin.logs[0]?.entries(origin.index + 1) ?? [])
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
    checkOthers(point, repository.shown);
    const shortfall = shortfallOf(point, target);
    if (shortfall !== null && options.replace === true)
      throw new CordwoodError(
        'NOT_FOUND',
        `${shortfall}. Nothing was changed. To replace the data with ` +
          `the backup's last state, use --to ${point.end.index}`,
      );
    if (shortfall !== null) toStderr(shortfall);
    await use(contentOf(point));
    return {
      logs: await laterLogs(client, repository, point, options),
      text: describePoint(point),
      isLatest: options.to === undefined,
      ...backupLabel(point.base.about.clusterId, point.base.about.meta.config),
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
    const text = `a backup of cluster ${clusterId} at entry ${index}`;
    return { text, ...backupLabel(clusterId, backup.end.config), index, isLatest: false, logs: [] };
  } finally {
    backup.close();
  }
}

/**
 * Returns the last entry to replay. A node's last-copy backup ends with entries that may never have been
 * committed, so `--to` can leave them out.
 */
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

/** Ignores a gap in the backup, because the copy will stop at the same gap and report it. */
function unlessGap(error: unknown): void {
  if (!(error instanceof UnreadablePage)) throw error;
}

async function checkRoom({ client, items, source }: PartRestore, options: RestoreIntoOptions): Promise<void> {
  const merges = (options.merge ?? options.onlyMissing) === true;
  await forAll(items, async ({ copy, name, as }) => {
    const obstacle = merges
      ? await copy.obstacle?.(source, name, client, as).catch(unlessGap)
      : (await copy.exists(client, as)) && 'is not empty';
    if (typeof obstacle !== 'string') return;
    const choices = merges
      ? ''
      : ', --only-missing to restore only the data that is missing, or --replace to delete the existing data first';
    throw new CordwoodError(
      'CONFLICT',
      `the ${copy.noun} ${as} ${obstacle}, and nothing was changed: use --as to restore under another name${choices}`,
    );
  });
}

async function makeRoom(
  { client, items, source }: PartRestore,
  replaces: boolean,
  failed: (error: unknown) => never,
): Promise<void> {
  await forAll(items, async ({ copy, name, as }) =>
    copy.prepare?.(source, name, client, as, replaces).catch(unlessGap),
  );
  if (!replaces) return;
  await forAll(items, async ({ copy, name, as, notes }) => {
    const onNote = (text: string): void => void notes.push(text);
    await copy.remove(client, as, { source, name, onNote }).catch(failed);
  });
}

function partly(error: unknown, origin: Read, { replace }: RestoreIntoOptions): never {
  const pinned = origin.isLatest ? ` with --to ${origin.index}` : '';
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
  interrupted(error, advice);
}

function* notesOf(item: Item, { isBeside, mode, repeats }: PlanFacts): Generator<string> {
  const { jobs, plan } = item;
  const text = (ids: readonly JobId[]): string =>
    `${counted(ids.length, 'job')} (${oneLine(idsText(ids, 10))})`;
  if (plan === undefined) return;
  const { finished = [], unrecorded = [] } = plan.verdicts;
  if (
    mode === 'replace' &&
    isBeside !== true &&
    [...finished, ...unrecorded].some((id) => actionOf(item, id) === 'run')
  )
    yield 'with --replace, jobs that finished after the restore point will run again';
  if (repeats) return;
  const failed = (plan.verdicts.failed ?? []).filter((id) => actionOf(item, id) === 'fail');
  if (failed.length > 0 && isBeside !== true)
    yield `removed after the restore point, and restored as failed: ${text(failed)}`;
  const skipped = finished.filter((id) => jobs!.spent.has(id));
  if (skipped.length > 0)
    yield `skipped, because already finished or restored earlier: ${text(skipped)}. Use --repeat-jobs to restore these jobs too`;
}

function report(
  origin: string,
  namespace: string,
  items: readonly Item[],
  unlisted: readonly string[],
  plan: object[] | null,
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
  if (plan !== null) {
    const restored = items.map(({ kind, name, as, written, kept, jobs, notes }) => ({
      kind,
      name,
      as,
      written,
      kept,
      ...(jobs !== undefined && jobs.spent.size > 0 && { leftOut: [...jobs.spent] }),
      ...(notes.length > 0 && { notes }),
    }));
    printLine(JSON.stringify({ origin, namespace, restored, plan, ...(lost.length > 0 && { lost }) }));
    return;
  }
  printLine(`restored from ${oneLine(origin)}, into the namespace ${namespace}:`);
  for (const group of byLine(items)) {
    const kept = group.reduce((sum, item) => sum + item.kept, 0);
    const newer = kept === 0 ? '' : `; ${kept} more exist already, and were left as they are`;
    printLine(amountText(group, ({ written }) => written) + newer);
    for (const note of group[0]!.notes) printLine(`  ${note}`);
  }
}
