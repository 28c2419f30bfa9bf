import { randomUUID } from 'node:crypto';
import { checkOptions, filledText } from '../../../util/check-options.ts';
import { checkNow } from '../../../util/standard-schema.ts';
import type { Attempt } from '../../../data/transactions/client/attempt.ts';
import type { Message } from '../layout.ts';
import { checkName } from '../limits.ts';
import { derivedNonce } from '../step-key.ts';
import type { AnyEvents, RunStartOptions } from '../types.ts';
import { checkStart, Definition, START_RULES } from './definition.ts';
import { type NewRun, RunEdit } from './run-edit.ts';
import { RunStore } from './run-store.ts';
import { captureValue } from '../../../util/capture-value.ts';
import { checkArguments } from '../../../client/calls/check-arguments.ts';

/** The attempts that are steps of runs, with the keys of those steps. */
export const stepKeys: WeakMap<Attempt, () => string> = new WeakMap();

/** A workflow inside `client.transaction`. Its methods read the run, so they must be awaited. */
export class WorkflowInTransaction<Input = unknown, Events = AnyEvents> {
  readonly #attempt: Attempt;
  readonly #definition: Definition;
  readonly #store: RunStore;

  /** @internal Use `transaction.workflow`. */
  constructor(attempt: Attempt, workflow: unknown) {
    this.#attempt = attempt;
    this.#definition = Definition.of(workflow);
    this.#store = new RunStore(attempt.calls, this.#definition.name);
  }

  /** Like `workflow.start`. Workers see the run once the transaction has committed. */
  async start(input: Input, options: RunStartOptions = {}): Promise<string> {
    checkArguments('tx.workflow.start', arguments, 1);
    checkOptions(options, START_RULES);
    checkStart(options);
    const { schema, label, name, startVersion: version } = this.#definition;
    const checked = captureValue(checkNow(schema, input, label));
    const { id = randomUUID() } = options;
    const edit = new RunEdit(this.#attempt, name, id);
    const nowMs = this.#store.wallNow();
    const stepKey = stepKeys.get(this.#attempt)?.();
    const nonce = stepKey === undefined ? undefined : derivedNonce(stepKey);
    const run: NewRun = { ...options, version, nonce, isChecked: schema && true };
    if (options.id === undefined) edit.create(checked, nowMs, run);
    // Share one start per id, because two starts that read concurrently would both find the id free.
    else await this.#attempt.handle('run', `${name}/${id}`, () => edit.start(checked, nowMs, run));
    return id;
  }

  /** Like `workflow.send`. */
  async send<Name extends keyof Events & string>(
    id: string,
    event: Name,
    value?: Events[Name],
    options: { readonly idempotencyKey?: string | undefined } = {},
  ): Promise<void> {
    checkArguments('tx.workflow.send', arguments, 3);
    checkName('the run ID', id);
    checkOptions(options, { idempotencyKey: filledText });
    const { idempotencyKey } = options;
    if (idempotencyKey !== undefined) checkName('the idempotency key of an event', idempotencyKey);
    const definition = this.#definition;
    const schema = definition.eventSchema(event);
    const checked = captureValue(checkNow(schema, value, definition.label));
    const message: Message = {
      event,
      value: checked ?? null,
      isChecked: schema && true,
      sentMs: this.#store.wallNow(),
    };
    const edit = new RunEdit(this.#attempt, definition.name, id);
    await edit.send(message, idempotencyKey, this.#store);
  }
}
