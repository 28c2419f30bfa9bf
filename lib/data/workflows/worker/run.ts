import { badArgument, CordwoodError } from '../../../../protocol/errors.ts';
import { isDate } from '../../../../protocol/msgpack/encodable.ts';
import {
  callback,
  checkOptions,
  filledText,
  required,
  type Rule,
  type Rules,
  wholeNumber,
} from '../../../util/check-options.ts';
import { typed } from '../../../util/schema-types.ts';
import { asSchema } from '../../../util/standard-schema.ts';
import { warnOnce } from '../../../util/warn-once.ts';
import { MAX_DELAY_MS, MAX_LEASE_MS } from '../../queues/limits.ts';
import { checkStart, Definition, START_RULES } from '../client/definition.ts';
import type { Entry } from '../client/run-store.ts';
import { describeRun, failureOf, StepError } from '../errors.ts';
import { lowestVersionOf, type Message, type StepKind, type StepRecord } from '../layout.ts';
import { checkName } from '../limits.ts';
import type { ChildOptions, EventOptions, StepOptions } from '../types.ts';
import { checkArrival } from './arrivals.ts';
import { Attempts, NestedStep } from './attempts.ts';
import type { AwaitedEvents } from './steps/changing-names.ts';
import { awaitChild } from './children.ts';
import type { WorkerContext } from './context.ts';
import type { Execution } from './execution.ts';
import { Race } from './race.ts';
import { hasLost, type Step, type Turn } from './steps/step.ts';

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
const TRANSACTION_RULES: Rules<Omit<StepOptions, 'timeLimitMs'>> = {
  maxTries: {
    form: 'a whole number from 1 up, or Infinity',
    fits: (value) => value === Infinity || wholeNumber(1).fits(value),
  },
  backoffMs: span(0, MAX_DELAY_MS),
  maxBackoffMs: span(0, MAX_DELAY_MS),
  schema: { form: 'a Standard Schema', fits: () => true },
};
const STEP_RULES: Rules<StepOptions> = { ...TRANSACTION_RULES, timeLimitMs: span(1, MAX_LEASE_MS) };

/** What the code of a workflow gets: see `WorkflowRun`. It checks the calls, and says what each kind of step waits for. */
export class Run {
  readonly id: string;
  readonly lowestVersion: number;
  readonly #context: WorkerContext;
  readonly #execution: Execution;

  constructor(context: WorkerContext, execution: Execution) {
    this.id = execution.journal.id;
    this.lowestVersion = lowestVersionOf(execution.journal.head!);
    this.#context = context;
    this.#execution = execution;
    // The code may take it apart: `async ({ step, sleep }) => …`.
    this.step = this.step.bind(this);
    this.transaction = this.transaction.bind(this);
    this.sleep = this.sleep.bind(this);
    this.sleepUntil = this.sleepUntil.bind(this);
    this.waitFor = this.waitFor.bind(this);
    this.waitForAny = this.waitForAny.bind(this);
    this.child = this.child.bind(this);
    this.race = this.race.bind(this);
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

  sleep(name: string, ms: number): Promise<void> {
    checkName('the name of a step', name);
    checkOptions({ ms }, { ms: required(delay) });
    return this.#sleep(name, (nowMs) => nowMs + Math.max(0, ms));
  }

  sleepUntil(name: string, time: Date | number): Promise<void> {
    checkName('the name of a step', name);
    checkOptions({ time }, { time: required(moment) });
    return this.#sleep(name, () => Math.max(0, Number(time)));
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
    checkOptions(options, START_RULES);
    checkStart(options);
    return this.#begin(
      'child',
      name,
      (record) => valueOf(name, record),
      (step) => awaitChild(this.#execution, step, child, input, options),
    );
  }

  race(name: string, branches: unknown): Promise<unknown> {
    const race = new Race(this.#execution, name, branches, this.#context.onError);
    return this.#begin(
      'race',
      name,
      (record) => race.outcomeOf(record),
      (step) => race.resume(step),
    );
  }

  continueAsNew(input: unknown): Promise<never> {
    const execution = this.#execution;
    const branch = execution.branches.current;
    if ((branch?.defeat ?? branch?.past) === undefined) execution.end({ kind: 'continued', input });
    return new Promise(() => undefined);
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
    return this.#begin(
      'step',
      name,
      (record) => typed(schema, valueOf(name, record)),
      (step) => new Attempts(this.#context, this.#execution, step, work, options, isTransaction).resume(),
    );
  }

  #sleep(name: string, endOf: (nowMs: number) => number): Promise<void> {
    const execution = this.#execution;
    return this.#begin(
      'sleep',
      name,
      () => undefined,
      (step) => {
        const startedMs = execution.journal.nowMs;
        const record = step.record
          ? undefined
          : ({ state: 'waiting', startedMs, untilMs: Math.ceil(endOf(startedMs)) } as const);
        execution.wait(step, { onDue: () => execution.finish(step, { state: 'done' }) }, record);
      },
    );
  }

  #receive(
    name: string,
    events: readonly string[],
    options: EventOptions,
    shape: (event: string, value: unknown) => unknown,
  ): Promise<unknown> {
    const execution = this.#execution;
    const { definition } = this.#context;
    for (const event of events) definition.eventSchema(event);
    checkOptions(options, { timeoutMs: delay, formerly: filledText });
    const { timeoutMs, formerly } = options;
    const outcomeOf = (record: StepRecord): unknown => {
      const { event } = record;
      return event === undefined
        ? undefined
        : shape(event, typed(definition.schemaOfReceived(event), valueOf(name, record)));
    };
    const resume = (step: Step): void => {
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
    return this.#begin('event', name, outcomeOf, resume, {
      names: events,
      formerly,
      hasTimeout: timeoutMs !== undefined,
      expectsTimeout: 'timeoutMs' in options,
    });
  }

  /** An event that does not fit its schema fails the wait, in whose record it can still be seen. */
  #accept(step: Step, { key, value: { event, value, isChecked } }: Entry<Message>, turn: Turn): void {
    const execution = this.#execution;
    const schema = isChecked === true ? undefined : this.#context.definition.schemaOfReceived(event!);
    if (schema === undefined) {
      execution.finish(step, { state: 'done', event, value }, key, turn);
      return;
    }
    const outcome = checkArrival(schema, value, `the event ${JSON.stringify(event)}`).then(
      (checked) => ({ state: 'done', event, value: checked }) as const,
      (error: unknown) => ({ state: 'failed', event, value, error: failureOf(error) }) as const,
    );
    execution.request(outcome, (fields) => execution.finish(step, fields, key, turn));
  }

  #begin<Result>(
    kind: StepKind,
    name: string,
    outcomeOf: (record: StepRecord) => Result,
    resume: (step: Step) => void,
    events?: AwaitedEvents,
  ): Promise<Result> {
    if (kind !== 'step') checkName('the name of a step', name);
    // A replay skips the outer step, so the steps after it would be counted differently.
    if (this.#execution.isInStep)
      throw badArgument(
        new NestedStep(`the step ${JSON.stringify(name)} is inside another step: call it from the code`),
      );
    if (!this.#execution.isInTurn) this.#complain(name);
    const isChecked = this.#execution.journal.checksCourse && (kind === 'step' || kind === 'child');
    const start = isChecked ? (step: Step): void => this.#checkCourse(step, resume) : resume;
    return this.#execution.begin(kind, name, outcomeOf, start, events);
  }

  /**
   * An error of the code is not stored. If a `catch` has answered it with a refund, mended code would skip that, and ship.
   * The check waits for the end of the turn, in which the code may still ask for the steps beside this one.
   */
  #checkCourse(step: Step, resume: (step: Step) => void): void {
    const execution = this.#execution;
    const turnEnd = new Promise<void>((resolve) => execution.journal.store.calls.runtime.defer(resolve));
    execution.request(turnEnd, () => {
      const skipped = execution.changing.skipped(step.after);
      if (skipped === undefined) {
        if (execution.isUndisturbed && !hasLost(step)) resume(step);
        return;
      }
      const error = new CordwoodError(
        'CONFLICT',
        `the retry would begin the step ${JSON.stringify(step.name)} without having come to the finished step ` +
          `${JSON.stringify(skipped)}, which may have undone earlier work. If that is safe, retry ` +
          `${describeRun(this.#context.definition.name, this.id)} with the option steps: []`,
      );
      execution.end({ kind: 'failed', error, retryFrom: Number.MAX_SAFE_INTEGER });
    });
  }

  #complain(step: string): void {
    const what =
      'the code of a workflow has awaited something that is no step, or has called run from within a step';
    if (!this.#execution.isParked)
      warnOnce(
        'CORDWOOD_WORKFLOW_AWAIT',
        `${what} (${JSON.stringify(step)}), so a replay may take another course`,
      );
    else {
      const message = `${what}. The run was parked meanwhile, and this step does not run: move what was awaited into a step`;
      this.#context.onError(badArgument(new TypeError(message)), { id: this.id, step });
    }
  }
}

function valueOf(name: string, { state, value, error }: StepRecord): unknown {
  if (state === 'failed') throw new StepError(name, error!);
  return value;
}
