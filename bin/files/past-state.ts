import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { recordsIn } from '../../lib/backup/log-pieces.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { UsageError } from '../../lib/command-line/exit-codes.ts';
import type { LogSlice } from '../../lib/log/log-store.ts';
import { PageThread } from '../../lib/log/thread/page-thread.ts';
import { WORK } from '../../lib/machine/abilities.ts';
import { CLUSTER_FEATURES, covers, isOfEngine, supportedFeatures } from '../../lib/machine/features.ts';
import { endsOf } from '../../lib/machine/router.ts';
import { ReplicatedState } from '../../lib/machine/sessions/replicated-state.ts';
import { askMachine, type StateMachine } from '../../lib/machine/state-machine.ts';
import { applyRecord } from '../../lib/node/loop/applier.ts';
import type { CopySource } from '../../lib/operations/data-copy.ts';
import { ByteWriter } from '../../protocol/byte-writer.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { DEFAULT_NAMESPACE, namespacePrefix } from '../../protocol/namespaces.ts';
import { StepProgress } from './progress-disk.ts';

/** Data beyond this goes to page files in a temporary directory. */
const CACHE_BYTES = 192 << 20;
export const PAGE_WAIT_MS = 60_000;

export interface PastContent {
  readonly machine: string;
  readonly bytes: number;
  content(): AsyncIterable<Uint8Array>;
  entries(): AsyncIterable<LogSlice> | Iterable<LogSlice>;
}

/** The state in a backup, computed in this process. It has no node, so its time stands still and no timer fires. */
export class PastState {
  readonly #state = new ReplicatedState(builtInMachine());
  readonly #directory = mkdtempSync(path.join(tmpdir(), 'cordwood-restore-'));
  readonly #pages = new PageThread(this.#directory, PAGE_WAIT_MS);
  /** The copy of the data must not outlast a command that is interrupted. */
  readonly remove = (): void => rmSync(this.#directory, { recursive: true, force: true });

  async load(backup: PastContent): Promise<void> {
    const state = this.#state;
    if (backup.machine !== state.machine.name) throw ownMachine(`the machine "${backup.machine}"`);
    state.startPaging(this.#pages, CACHE_BYTES);
    const progress = new StepProgress('reading the backup', backup.bytes);
    async function* counted(): AsyncGenerator<Uint8Array> {
      for await (const chunk of backup.content()) {
        progress.add(chunk.length);
        yield chunk;
      }
    }
    try {
      await state.restore(counted());
      for await (const { bytes } of backup.entries()) {
        progress.add(bytes.length);
        for (const at of recordsIn(bytes)) {
          if (state.pager.isBehind) await state.pager.caughtUp();
          applyRecord(state, state.appliedIndex + 1, bytes, at, []);
        }
      }
    } finally {
      progress.end();
    }
    const known = knownFeatures(state.machine);
    const unknown = state.features.find((feature) => !covers(known, feature));
    if (unknown !== undefined) throw ownMachine(`"${unknown}"`);
    // Older data is read with today's operations.
    for (const feature of known) if (!isOfEngine(feature)) state.machine.activate?.(feature);
  }

  /** @throws CordwoodError `NOT_FOUND` */
  source(namespace: string, nowMs: number): CopySource {
    const { appliedIndex: index, machine, pager, revision, timeMs } = this.#state;
    const parts = [...endsOf(machine, WORK)]
      .filter((part) => (part.namespace ?? DEFAULT_NAMESPACE) === namespace)
      .map((part) => part.machine);
    if (parts.length === 0) throw new CordwoodError('NOT_FOUND', `the backup has no namespace ${namespace}`);
    const prefix = namespacePrefix(namespace);
    const meta = { index, revision, timeMs };
    const run: CopySource['run'] = (body, right) => {
      const bytes = Buffer.concat([prefix, body]);
      const out = new ByteWriter(256);
      const status = pager.bad.strictly(() =>
        right === 'read'
          ? askMachine(machine, bytes, 0, bytes.length, out, meta)
          : machine.apply(bytes, 0, bytes.length, out, meta),
      );
      pager.maintain();
      if (pager.failure !== null) throw pager.failure;
      return { status, body: out.take() };
    };
    return { parts, hasGaps: pager.files!.void.liveBytes > 0, run, timeMs, nowMs };
  }

  async close(): Promise<void> {
    await this.#pages.close().finally(this.remove);
  }
}

export function knownFeatures(machine: StateMachine): string[] {
  return [...supportedFeatures(machine), ...CLUSTER_FEATURES];
}

function ownMachine(what: string): UsageError {
  return new UsageError(
    `the backup needs ${what}, which this command does not have: restore a whole cluster, and start your program on it`,
  );
}
