import type { SnapshotParity } from '../../../log/log-store.ts';
import { type Finding, warning } from '../../../util/finding.ts';
import type { ResolvedOptions } from '../../0-base/options/options.ts';

const RETRY_MS = 30_000;

type Options = Pick<ResolvedOptions, 'logger' | 'runtime'>;

/** Says that a file has no parity. `fault` is the reason. */
export function lacksParity(what: string, fault: string): Finding {
  const text =
    `${what} has no parity file, so this node could not repair damage in it locally: ` +
    `${fault}. The node retries writing the parity file every ${RETRY_MS / 1000} s`;
  return warning('disk', 'PARITY_MISSING', text);
}

/** Reports a snapshot whose parity could not be written, and writes it later. An idle node would take no other snapshot. */
export class ParityWatch {
  readonly #store: SnapshotParity;
  readonly #what: string;
  readonly #options: Options;
  #isReported = false;
  #isClosed = false;
  #cancelRetry: (() => void) | null = null;

  /** `what` names the newest snapshot of `store` for people. */
  constructor(store: SnapshotParity, what: string, options: Options) {
    this.#store = store;
    this.#what = what;
    this.#options = options;
    store.onParity = () => this.#look();
    this.#look();
  }

  findings(): Finding[] {
    const { parityFault } = this.#store;
    return parityFault === null ? [] : [lacksParity(this.#what, parityFault)];
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelRetry?.();
  }

  #look(): void {
    if (this.#isClosed) return;
    const { logger, runtime } = this.#options;
    const [finding] = this.findings();
    if (finding !== undefined && !this.#isReported) logger.warn({ code: finding.code }, finding.message);
    if (finding === undefined && this.#isReported) logger.info({}, `${this.#what} has its parity file again`);
    this.#isReported = finding !== undefined;
    this.#cancelRetry?.();
    this.#cancelRetry = this.#isReported ? runtime.timer(RETRY_MS, () => void this.#store.addParity()) : null;
  }
}
