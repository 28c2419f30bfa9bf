import { badArgument } from '../../../../../protocol/errors.ts';
import { isDate } from '../../../../../protocol/msgpack/encodable.ts';
import {
  callback,
  checkOptions,
  filledText,
  flag,
  required,
  type Rule,
  type Rules,
  wholeNumber,
} from '../../../../util/check-options.ts';
import { typed } from '../../../../util/schema-types.ts';
import { asSchema } from '../../../../util/standard-schema.ts';
import { warnOnce } from '../../../../util/warn-once.ts';
import { MAX_DELAY_MS, MAX_LEASE_MS } from '../../../../data/queues/limits.ts';
import { checkStart, Definition, START_RULES } from '../../client/definition.ts';
import type { Entry } from '../../client/run-store.ts';
import { failureOf, StepError } from '../../errors.ts';
import type { Message, StepRecord } from '../../layout.ts';
import { checkName } from '../../limits.ts';
import { uuidOf } from '../../step-key.ts';
import type { ChildOptions, EventOptions, StepChange, StepContext, StepOptions } from '../../types.ts';
import { checkArrival, isRefusal } from './arrivals.ts';
import { Attempts, NestedStep } from './attempts.ts';
import { awaitChild } from './children.ts';
import type { Execution } from './execution.ts';
import { mapItems } from './map-items.ts';
import { Race } from './race.ts';
import { faultyStep } from '../replay/hold.ts';
import type { Call, Replay } from '../replay/replay.ts';
import type { Step, Turn } from '../steps/step.ts';
import { copyPlainData } from '../../../../util/capture-value.ts';

const MAX_EVENTS_OF_WAIT = 100;
const NO_OPTIONS = {};

const span = (min: number, max: number): Rule => ({
  form: `a number of milliseconds from ${min} to ${max}`,
  fits: (value) => typeof value === 'number' && value >= min && value <= max,
});
/** A time that is computed, such as `deadline - now`, may be negative. */
const delay: Rule = {
  form: `a number of milliseconds, at most ${MAX_DELAY_MS}`,
  fits: (value) => typeof value === 'number' && value <= MAX_DELAY_MS,
};
const moment: Rule = {
  form: 'a date, or milliseconds since 1970',
  fits: (value) => (typeof value === 'number' || isDate(value)) && Number(value) < 2 ** 43,
};
const CHANGE_RULES: Rules<StepChange> = { formerly: filledText, added: flag };
const CHILD_RULES: Rules<ChildOptions> = { ...START_RULES, ...CHANGE_RULES };
const EVENT_RULES: Rules<EventOptions> = { timeoutMs: delay, ...CHANGE_RULES };
const TRANSACTION_RULES: Rules<Omit<StepOptions, 'timeLimitMs'>> = {
  ...CHANGE_RULES,
  maxTries: {
    form: 'a whole number from 1 up, or Infinity',
    fits: (value) => value === Infinity || wholeNumber(1).fits(value),
  },
  maxRuns: wholeNumber(1),
  backoffMs: span(0, MAX_DELAY_MS),
  maxBackoffMs: span(0, MAX_DELAY_MS),
  schema: { form: 'a Standard Schema', fits: () => true },
};
const STEP_RULES: Rules<StepOptions> = { ...TRANSACTION_RULES, timeLimitMs: span(1, MAX_LEASE_MS) };

/** Calls the code of a workflow. A dry run passes no `execution`, because it executes no steps. */
export function callCode(replay: Replay, execution?: Execution): unknown {
  const { code, schema } = replay.definition;
  return code!(new Run(replay, execution), typed(schema, replay.journal.input));
}

/** What the code of a workflow gets: see `WorkflowRun`. It checks the calls, and says what each kind of step waits for. */
class Run {
  readonly id: string;
  readonly lowestVersion: number;
  readonly #replay: Replay;
  readonly #execution: Execution | undefined;
  readonly #unnamed = { now: 0, uuid: 0 };

  constructor(replay: Replay, execution: Execution | undefined) {
    this.id = replay.journal.id;
    this.lowestVersion = replay.journal.lowestVersionWith(replay.definition.version);
    this.#replay = replay;
    this.#execution = execution;
    // Bind the methods, because the code may destructure this object: `async ({ step, sleep }) => …`.
    this.step = this.step.bind(this);
    this.transaction = this.transaction.bind(this);
    this.sleep = this.sleep.bind(this);
    this.sleepUntil = this.sleepUntil.bind(this);
    this.waitFor = this.waitFor.bind(this);
    this.waitForAny = this.waitForAny.bind(this);
    this.child = this.child.bind(this);
    this.race = this.race.bind(this);
    this.map = this.map.bind(this);
    this.now = this.now.bind(this);
    this.uuid = this.uuid.bind(this);
    this.onCancel = this.onCancel.bind(this);
    this.continueAsNew = this.continueAsNew.bind(this);
  }

  step(name: string, work: (given: never) => unknown, options: StepOptions = NO_OPTIONS): Promise<unknown> {
    if (options !== NO_OPTIONS) checkOptions(options, STEP_RULES);
    return this.#attempted(name, work, options, false);
  }

  transaction(
    name: string,
    work: (given: never) => unknown,
    options: StepOptions = NO_OPTIONS,
  ): Promise<unknown> {
    if (options !== NO_OPTIONS) checkOptions(options, TRANSACTION_RULES);
    return this.#attempted(name, work, options, true);
  }

  sleep(name: string, ms: number, options: StepChange = NO_OPTIONS): Promise<void> {
    checkName('the name of a step', name);
    checkOptions({ ms }, { ms: required(delay) });
    return this.#sleep(name, options, (nowMs) => nowMs + Math.max(0, ms));
  }

  sleepUntil(name: string, time: Date | number, options: StepChange = NO_OPTIONS): Promise<void> {
    checkName('the name of a step', name);
    checkOptions({ time }, { time: required(moment) });
    return this.#sleep(name, options, () => Math.max(0, Number(time)));
  }

  waitFor(event: string, options: EventOptions = NO_OPTIONS): Promise<unknown> {
    return this.#receive(event, [event], options, (_name, value) => value);
  }

  waitForAny(name: string, events: readonly string[], options: EventOptions = NO_OPTIONS): Promise<unknown> {
    const given: unknown = events;
    if (!Array.isArray(given) || events.length === 0 || events.length > MAX_EVENTS_OF_WAIT)
      throw badArgument(
        new TypeError(
          `waitForAny takes the name of the step, and a list of 1 to ${MAX_EVENTS_OF_WAIT} events`,
        ),
      );
    return this.#receive(name, [...events], options, (event, value) => ({ name: event, value }));
  }

  child(
    name: string,
    workflow: unknown,
    input: unknown,
    options: ChildOptions = NO_OPTIONS,
  ): Promise<unknown> {
    const child = Definition.of(workflow);
    checkOptions(options, CHILD_RULES);
    checkStart(options);
    const captured = copyPlainData(input);
    return this.#begin({
      kind: 'child',
      name,
      formerly: options.formerly,
      added: options.added,
      outcomeOf: (record) => valueOf(name, record),
      resume: (step) => awaitChild(this.#execution!, step, child, captured, options),
    });
  }

  race(name: string, branches: unknown, options: StepChange = NO_OPTIONS): Promise<unknown> {
    checkOptions(options, CHANGE_RULES);
    const race = new Race(this.#replay, name, branches);
    return this.#begin({
      kind: 'race',
      name,
      formerly: options.formerly,
      outcomeOf: (record) => race.outcomeOf(record),
      resume: (step) => race.resume(step, options.added),
    });
  }

  map(items: Iterable<unknown>, ...rest: unknown[]): Promise<unknown[]> {
    return mapItems(items, rest, this.#replay);
  }

  now(name?: string, options?: StepChange): Promise<unknown> {
    return this.#stored('now', name, options, () => this.#replay.journal.nowMs);
  }

  uuid(name?: string, options?: StepChange): Promise<unknown> {
    return this.#stored('uuid', name, options, ({ key }) => uuidOf(key));
  }

  onCancel(undo: () => unknown): void {
    checkOptions({ undo }, { undo: required(callback) });
    const { definition, undoing } = this.#replay;
    if (!definition.undoesOnCancel)
      throw badArgument(
        new TypeError(`run.onCancel needs the option undoOnCancel: true for ${definition.label}`),
      );
    undoing?.add(undo);
  }

  continueAsNew(input: unknown): Promise<never> {
    const replay = this.#replay;
    if (replay.undoing?.hasBegun === true)
      throw badArgument(new TypeError('a cancelled run cannot continue as new'));
    const branch = replay.branches.current;
    if ((branch?.defeat ?? branch?.past ?? replay.undoing) === undefined)
      replay.conclude({ kind: 'continued', input: copyPlainData(input) });
    return new Promise(() => undefined);
  }

  /**
   * Executes `now` or `uuid` as a step. Without a name, a call that is added before others would get the
   * stored value of the next one.
   */
  #stored(
    what: 'now' | 'uuid',
    name: string | undefined,
    given: StepChange | undefined,
    make: (context: StepContext) => unknown,
  ): Promise<unknown> {
    // `names.map(run.uuid)` passes an index as the second argument.
    const options = typeof given === 'object' ? given : NO_OPTIONS;
    checkOptions(options, CHANGE_RULES);
    if (options !== NO_OPTIONS) checkName('the name of a step', name);
    if (name !== undefined) return this.#attempted(name, make, options, false);
    return this.#attempted(`${what} #${++this.#unnamed[what]}`, make, { added: false }, false);
  }

  #attempted(
    name: string,
    work: (given: never) => unknown,
    options: StepOptions,
    isTransaction: boolean,
  ): Promise<unknown> {
    checkName('the name of a step', name);
    if (typeof work !== 'function') checkOptions({ work }, { work: required(callback) });
    const schema = options.schema === undefined ? undefined : asSchema(options.schema, 'schema');
    return this.#begin({
      kind: 'step',
      name,
      formerly: options.formerly,
      added: options.added,
      outcomeOf: (record) => typed(schema, valueOf(name, record)),
      resume: (step) => new Attempts(this.#execution!, step, work, options, isTransaction).resume(),
    });
  }

  #sleep(name: string, options: StepChange, endOf: (nowMs: number) => number): Promise<void> {
    checkOptions(options, CHANGE_RULES);
    return this.#begin({
      kind: 'sleep',
      name,
      formerly: options.formerly,
      added: options.added,
      outcomeOf: () => undefined,
      resume: (step) => {
        const execution = this.#execution!;
        const startedMs = execution.journal.nowMs;
        const record = step.record
          ? undefined
          : ({ state: 'waiting', startedMs, untilMs: Math.ceil(endOf(startedMs)) } as const);
        execution.wait(step, { onDue: () => execution.finish(step, { state: 'done' }) }, record);
      },
    });
  }

  #receive(
    name: string,
    events: readonly string[],
    options: EventOptions,
    shape: (event: string, value: unknown) => unknown,
  ): Promise<unknown> {
    const { definition } = this.#replay;
    for (const event of events) definition.eventSchema(event);
    checkOptions(options, EVENT_RULES);
    const { timeoutMs, formerly, added } = options;
    const outcomeOf = (record: StepRecord): unknown => {
      const { event } = record;
      return event === undefined
        ? undefined
        : shape(event, typed(definition.schemaOfReceived(event), valueOf(name, record)));
    };
    const resume = (step: Step): void => {
      const execution = this.#execution!;
      const stored = step.record;
      const startedMs = stored?.startedMs ?? execution.journal.nowMs;
      // A deployment may have added events or a timeout, or removed them.
      const untilMs =
        timeoutMs === undefined
          ? undefined
          : (stored?.untilMs ?? Math.ceil(startedMs + Math.max(0, timeoutMs)));
      const isSame = stored?.untilMs === untilMs && stored?.events?.join('\n') === events.join('\n');
      execution.wait(
        step,
        {
          onDue: () => execution.finish(step, { state: 'timedOut' }),
          onMessage: (message) =>
            execution.receive(step, message, (turn) => this.#accept(step, message, turn)),
        },
        isSame ? undefined : { state: 'waiting', startedMs, untilMs, events },
      );
    };
    const awaited = {
      names: events,
      formerly,
      hasTimeout: timeoutMs !== undefined,
      expectsTimeout: 'timeoutMs' in options,
    };
    return this.#begin({ kind: 'event', name, formerly, added, events: awaited, outcomeOf, resume });
  }

  /** An event that does not fit its schema fails the wait, in whose record it can still be seen. The run waits for an operator first: the schema may be wrong. */
  #accept(step: Step, { key, value: { event, value, isChecked } }: Entry<Message>, turn: Turn): void {
    const execution = this.#execution!;
    const schema = isChecked === true ? undefined : execution.definition.schemaOfReceived(event!);
    if (schema === undefined) {
      execution.finish(step, { state: 'done', event, value }, key, turn);
      return;
    }
    const outcome = checkArrival(schema, value, `the event ${JSON.stringify(event)}`).then(
      (checked) => ({ state: 'done', event, value: checked }) as const,
      (error: unknown) => {
        if (isRefusal(error) && execution.journal.isResumedAt(step.place))
          return { state: 'failed', event, value, error: failureOf(error) } as const;
        const what = isRefusal(error)
          ? 'received an event that does not fit its schema (resuming the run fails this wait)'
          : 'received an event whose schema threw an error';
        execution.holdAt(faultyStep(step.place, what, error, 'a new worker'));
        return undefined;
      },
    );
    execution.request(outcome, (fields) => fields && execution.finish(step, fields, key, turn));
  }

  #begin<Result>(call: Call<Result>): Promise<Result> {
    const { kind, name } = call;
    const [replay, execution] = [this.#replay, this.#execution];
    if (kind !== 'step') checkName('the name of a step', name);
    // Refuse nested steps: a replay skips the outer step, so the steps after it would be counted differently.
    if (replay.isInStep)
      throw badArgument(
        new NestedStep(
          `the step ${JSON.stringify(name)} is inside another step: steps cannot be ` +
            'nested, so call it directly from the workflow function',
        ),
      );
    if (execution?.isInTurn === false) this.#complain(execution, name);
    return replay.begin(call);
  }

  #complain(execution: Execution, step: string): void {
    const what =
      'the workflow code has awaited something that is not a step, or has called a method of run from within a step';
    if (!execution.isParked)
      warnOnce(
        'CORDWOOD_WORKFLOW_AWAIT',
        `${what} (${JSON.stringify(step)}), so a replay may take a different code path`,
      );
    else {
      const message = `${what}. The run was suspended in the meantime, so this step is not executed: move the awaited call into a step`;
      execution.context.onError(badArgument(new TypeError(message)), { id: this.id, step });
    }
  }
}

function valueOf(name: string, { state, value, error }: StepRecord): unknown {
  if (state === 'failed') throw new StepError(name, error!);
  return value;
}
