import { RECORD_HEADER_BYTES } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { decodeConfig, encodeConfig } from '../../../../protocol/peer/config-codec.ts';
import { recordBodyBytes, recordKind, recordsIn } from '../../../../protocol/record.ts';
import type { RestorePoint } from '../../../backup/restore-point.ts';
import {
  type Amendment,
  type Config,
  EntryKind,
  type Index,
  type Member,
  type Term,
} from '../../../core/types.ts';
import type { StreamedBeginning, WriteContent } from '../../../log/directory/new-directory.ts';
import type { LogSlice } from '../../../log/log-store.ts';
import { encodeRecord } from '../../../log/segments/log-record.ts';
import { RESTORATION_LEVEL } from '../../../machine/engine-levels.ts';
import { engineFeature, LATE_PAUSES, MERGED, QUORUMS, withFeatures } from '../../../machine/features.ts';
import { encodeRestoration, pausesNeedUpgrade, Restoration } from '../../../machine/sessions/restoration.ts';
import { bootstrapOf } from '../../0-base/options/options.ts';
import type { JournalOwner } from '../../4-serve-requests/services/node-service.ts';

/** A cluster that begins with the data of another. */
export interface Successor {
  readonly members: readonly Member[];
  /** The flags of `Restoration`. */
  readonly restoration: number;
  /** What `recover` has decided about the old entries. */
  readonly amendments?: readonly Amendment[];
}

/** Returns the first configuration of a successor. Of the old one, only the features remain: the data needs them. */
export function firstConfig({ members, restoration }: Successor, { features: old }: Config): Config {
  const marks = pausesLate(restoration, old) ? [LATE_PAUSES] : [];
  const needed = [QUORUMS, MERGED, engineFeature(RESTORATION_LEVEL), ...marks];
  const features = restoration === 0 ? old : withFeatures(old ?? [], needed);
  return { ...bootstrapOf(members), ...(features === undefined ? {} : { features }) };
}

function pausesLate(restoration: number, features: Config['features']): boolean {
  return (restoration & Restoration.pauses) !== 0 && pausesNeedUpgrade(features);
}

/** Returns the entries of `term` that follow the last old one. They are the same on every host. */
export function firstEntries(
  successor: Successor,
  config: Config,
  term: Term,
  { index, timeMs }: { readonly index: Index; readonly timeMs: number },
): LogSlice {
  const { restoration } = successor;
  const flags = restoration | (pausesLate(restoration, config.features) ? Restoration.afterUpgrade : 0);
  const first = firstConfig(successor, config);
  const bodies = [
    ...(flags === 0 ? [] : [[EntryKind.noop, encodeRestoration(flags)] as const]),
    ...(successor.amendments ?? []).map(
      (amendment) => [EntryKind.config, encodeConfig({ ...first, amendment })] as const,
    ),
    [EntryKind.config, encodeConfig(first)] as const,
  ];
  const records = bodies.map(([kind, body], i) => encodeRecord(kind, term, index + 1 + i, timeMs, body));
  return { first: index + 1, last: index + records.length, bytes: Buffer.concat(records) };
}

export interface RestoreSteps {
  /** Null if the program has no service for a journal. */
  readonly owner: JournalOwner | null;
  /** Is given the old cluster's last configuration, and may refuse it. */
  readonly check?: ((config: Config) => void) | undefined;
  readonly onBytes?: ((bytes: number) => void) | undefined;
  /** Leaves the old answers out, so that the replay is not checked. */
  readonly isUnchecked?: boolean | undefined;
  readonly writeBase?: WriteContent | undefined;
  /** Is told if the replay of some entries cannot be checked. */
  readonly warn?: ((text: string) => void) | undefined;
}

/** Returns what a directory of `successor` holds when it is restored from `point`. The node applies the entries. */
export function beginningAt(
  point: RestorePoint,
  successor: Successor,
  steps: RestoreSteps,
): StreamedBeginning {
  const { base, end, journal } = point;
  const { owner, check, onBytes, warn } = steps;
  const term = end.term + 1;
  let { config } = base.about.meta;
  return {
    hardState: { term, vote: 0 },
    snapshot: {
      meta: base.about.meta,
      write: steps.writeBase,
      async *content() {
        for await (const chunk of base.content()) {
          onBytes?.(chunk.length);
          yield chunk;
        }
      },
    },
    async *entries() {
      let unchecked = 0;
      for await (const slice of point.entries()) {
        unchecked += slice.last + 1 - slice.first - (slice.answers?.length ?? 0);
        config = lastConfigIn(slice.bytes) ?? config;
        onBytes?.(slice.bytes.length);
        yield steps.isUnchecked === true ? { ...slice, answers: [] } : slice;
      }
      check?.(config);
      if (steps.isUnchecked === true && base.about.hasAnswers === true && end.index > base.about.meta.index)
        warn?.(
          `acceptOtherReplay is set, so ${end.index - base.about.meta.index} entries are replayed ` +
            'without checking their results: remove the option unless the state machine needs it',
        );
      if (base.about.hasAnswers === true && unchecked > 0)
        warn?.(
          `the backup lacks the answers to ${unchecked} of its entries, so their replay cannot ` +
            'be checked: for the first start, use the code that originally applied them',
        );
      yield firstEntries(successor, config, term, end);
    },
    async journal() {
      if (owner !== null) return owner.resume(journal?.content() ?? null, config);
      if (journal === null) return null;
      throw new CordwoodError(
        'INCOMPATIBLE_VERSION',
        'the backup contains CRDT data, but this program runs without CRDT support',
      );
    },
  };
}

function lastConfigIn(records: Uint8Array): Config | null {
  let config: Config | null = null;
  for (const at of recordsIn(records)) {
    const body = at + RECORD_HEADER_BYTES;
    if (recordKind(records, at) === EntryKind.config)
      config = decodeConfig(records, body, body + recordBodyBytes(records, at));
  }
  return config;
}
