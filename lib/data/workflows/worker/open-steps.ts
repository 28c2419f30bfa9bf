import { warnOnce } from '../../../util/warn-once.ts';
import type { StepKind } from '../layout.ts';

/** Follows the steps whose results the code has not got yet, and warns of mistakes that cause no error. */
export class OpenSteps {
  /** Waits are left out: the loser of a race is often still open in the next turn of a loop. */
  readonly #open = new Set<string>();
  /** The last step that the code has begun since it got a result. */
  #latest: string | undefined;

  /**
   * Steps with one name are told apart by the order in which they begin. If a deployment puts a step before `pay` in
   * parallel branches, the fastest branch gets the stored result of the first `pay`, whoever that has paid.
   */
  noteBegin(kind: StepKind, name: string, counted: string): void {
    this.#latest = name;
    if (kind !== 'step' && kind !== 'child') return;
    if (this.#open.has(counted))
      warnOnce(
        'CORDWOOD_WORKFLOW_NAME',
        `parallel steps of a workflow share the name ${JSON.stringify(name)}. If a deployment or a retry changes the ` +
          "order in which they begin, they get each other's results: put the id of each one's item into its name",
      );
    this.#open.add(counted);
  }

  noteResult(counted: string): void {
    this.#latest = undefined;
    this.#open.delete(counted);
  }

  /** The losers of a race are open, too, but they began before its winner's result. */
  noteReturn(): void {
    if (this.#latest === undefined) return;
    warnOnce(
      'CORDWOOD_WORKFLOW_UNAWAITED',
      `the code of a workflow has returned without awaiting the step ${JSON.stringify(this.#latest)}, which may not ` +
        'finish: await it, and use Promise.all instead of forEach',
    );
  }
}
