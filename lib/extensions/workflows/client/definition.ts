import { createHash } from 'node:crypto';
import { badArgument } from '../../../../protocol/errors.ts';
import {
  checkOptions,
  filledText,
  flag,
  object,
  type Rules,
  wholeNumber,
} from '../../../util/check-options.ts';
import { asSchema, type StandardSchema } from '../../../util/standard-schema.ts';
import { refuseGeneratorFunction } from '../../../client/generator-functions.ts';
import { MAX_DELAY_MS, MAX_PRIORITY } from '../../../data/queues/limits.ts';
import { checkName, checkWorkflowName, DEFAULT_KEEP_MS } from '../limits.ts';
import type { RunStartOptions, WorkflowOptions } from '../types.ts';

const RULES: Rules<WorkflowOptions> = {
  schema: { form: 'a Standard Schema', fits: () => true },
  events: object,
  keepMs: wholeNumber(0, MAX_DELAY_MS),
  version: wholeNumber(0),
  undoOnCancel: flag,
};

export const START_RULES: Rules<RunStartOptions> = {
  id: filledText,
  group: filledText,
  priority: wholeNumber(-MAX_PRIORITY, MAX_PRIORITY),
};

export function checkStart({ id, group }: RunStartOptions): void {
  if (id !== undefined) checkName('the run ID', id);
  if (id === '.' || id === '..')
    throw badArgument(
      new TypeError('the run ID must not be "." or "..", because these cannot be used in a URL path'),
    );
  if (group !== undefined) checkName('the name of a group', group);
}

/** The code and options that a program has given for a workflow. */
export class Definition {
  readonly name: string;
  readonly code: ((run: object, input: unknown) => unknown) | undefined;
  readonly schema: StandardSchema | undefined;
  readonly keepMs: number;
  /** A failed run is unfinished work that a retry can continue, so only a `keepMs` of the program removes it. */
  readonly keepsFailed: boolean;
  readonly version: number;
  readonly undoesOnCancel: boolean;
  /** Names the workflow in the errors of its schemas. */
  readonly label: string;
  readonly #events: ReadonlyMap<string, StandardSchema> | undefined;
  #hash: string | undefined;

  /** `rest`: the further arguments of `client.workflow`. */
  constructor(name: string, rest: readonly unknown[] = []) {
    checkWorkflowName(name);
    const [options = {}, code, ...others] = typeof rest[0] === 'function' ? [{}, ...rest] : rest;
    if ((code !== undefined && typeof code !== 'function') || others.length > 0)
      throw badArgument(new TypeError('workflow takes a name, an optional options object, and a function'));
    refuseGeneratorFunction('the workflow function', code);
    checkOptions(options as WorkflowOptions, RULES);
    const { schema, events, keepMs, version = 0, undoOnCancel = false } = options as WorkflowOptions;
    this.name = name;
    this.code = code as Definition['code'];
    this.schema = schema === undefined ? undefined : asSchema(schema, 'schema');
    this.keepMs = keepMs ?? DEFAULT_KEEP_MS;
    this.keepsFailed = keepMs === undefined;
    this.version = version;
    this.undoesOnCancel = undoOnCancel;
    this.label = `the workflow ${JSON.stringify(name)}`;
    this.#events =
      events &&
      new Map(Object.entries(events).map(([event, one]) => [event, asSchema(one, `events.${event}`)]));
  }

  /** Returns the definition of a workflow handle, or a definition without schemas for a name. */
  static of(workflow: unknown): Definition {
    if (typeof workflow === 'string') return new Definition(workflow);
    const { definition } = Object(workflow) as { definition?: unknown };
    if (definition instanceof Definition) return definition;
    throw badArgument(
      new TypeError('specify a workflow by its name, or by the handle that client.workflow returned'),
    );
  }

  /**
   * The version of the runs that this handle starts. Undefined if the handle has neither the code nor the
   * `version` option.
   */
  get startVersion(): number | undefined {
    return this.code === undefined && this.version === 0 ? undefined : this.version;
  }

  /**
   * Identifies this code among deployments. The hash is stored, so changing the hashed text would look like a
   * deployment.
   */
  get hash(): string {
    return (this.#hash ??= createHash('sha256')
      .update(`${this.version} ${String(this.code)}`)
      .update(` strict${this.undoesOnCancel ? ' undo' : ''} declared`)
      .digest('base64url'));
  }

  /** Identifies the code that made a failed attempt, so that the same code does not repeat it. */
  get identity(): string {
    return `version ${this.version}`;
  }

  /** Checks the name of an event, and returns the schema of its value. */
  eventSchema(event: unknown): StandardSchema | undefined {
    checkName('the name of an event', event);
    if (this.#events === undefined || this.#events.has(event)) return this.#events?.get(event);
    const known = [...this.#events.keys()].join(', ');
    throw badArgument(
      new TypeError(`${this.label} has no event ${JSON.stringify(event)}: its events are ${known}`),
    );
  }

  /**
   * Like `eventSchema`, but accepts any name, because the code that received the event may have declared
   * other events.
   */
  schemaOfReceived(event: string): StandardSchema | undefined {
    return this.#events?.get(event);
  }
}
