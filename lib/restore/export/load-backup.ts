import path from 'node:path';
import { Readable } from 'node:stream';
import { checkOthers } from '../../backup/choose-history.ts';
import { findRestorePoint } from '../../backup/restore-point.ts';
import { toStderr } from '../../command-line/numbers.ts';
import { withRefusals } from '../../machine/sessions/state-snapshot.ts';
import { amendmentsIn, refusedBy } from '../../node/7-repair/data/loss/amendments.ts';
import { importMachine } from '../replay/past-machine.ts';
import { contentOf, type PastState } from '../replay/past-state.ts';
import { describeGaps } from '../source/backup-gaps.ts';
import {
  isContinuous,
  openRepository,
  refuseContinuousOptions,
  refuseDirectory,
  shortfallOf,
  type SourceOptions,
  targetOf,
} from '../source/backup-source.ts';
import { openBackup } from '../source/open-backup.ts';
import { ProgressDisk } from '../source/progress-disk.ts';

export interface LoadedBackup {
  readonly cluster: string;
  readonly index: number;
  /** The name and the features of its state machine. */
  readonly machine: string;
  readonly features: readonly string[];
  /** Set if the backup has only one namespace. */
  readonly namespace?: string | undefined;
}

/** Loads a backup file or a continuous backup into `past`. Unlike a selective restore, this needs no running cluster. */
export async function loadBackup(
  past: PastState,
  given: string,
  options: SourceOptions & { readonly machine?: string },
): Promise<LoadedBackup> {
  refuseDirectory(given);
  const own = options.machine === undefined ? undefined : await importMachine(options.machine);
  if (isContinuous(given)) {
    const repository = openRepository(given, options);
    const target = { ...targetOf(options), skipsJournal: true };
    const point = await findRestorePoint(repository, target);
    checkOthers(point, repository.shown);
    const shortfall = shortfallOf(point, target);
    if (shortfall !== null) toStderr(shortfall);
    const content = contentOf(point);
    await past.load(content, own);
    return {
      cluster: point.base.about.clusterId,
      index: point.end.index,
      machine: content.machine,
      features: content.features,
    };
  }
  refuseContinuousOptions(given, options, ['to', 'history', 'acceptGaps', 'backupKeyFile']);
  const { backup } = await openBackup(new ProgressDisk(), path.resolve(given));
  try {
    const { clusterId: cluster, machine, namespace } = backup.origin;
    const { config, index } = backup.end;
    const features = config.features ?? [];
    const gaps = describeGaps(backup);
    if (gaps !== null) toStderr(`the backup lacks ${gaps}`);
    if (index > backup.meta.index)
      toStderr('the last log entries of this backup may never have been committed');
    const refused = [...refusedBy(amendmentsIn(backup.entries())).values()].flat();
    const content = (): AsyncIterable<Uint8Array> => {
      const chunks = Readable.from(backup.content());
      return refused.length === 0 ? chunks : withRefusals(chunks, refused);
    };
    await past.load(
      {
        machine,
        features,
        hasAnswers: false,
        bytes: backup.fileBytes,
        content,
        entries: () => backup.entries(index),
      },
      own,
    );
    return { cluster, index, machine, features, namespace };
  } finally {
    backup.close();
  }
}
