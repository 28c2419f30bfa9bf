import { createHash } from 'node:crypto';
import { CordwoodError } from '../../../../../protocol/errors.ts';
import { encodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import { sendChecked } from '../../../../util/standard-schema.ts';
import type { Definition } from '../../client/definition.ts';
import { hasRemains } from '../../client/remains.ts';
import { removeRun } from '../../client/run-changes.ts';
import { isChildOf, RunEdit } from '../../client/run-edit.ts';
import { RunStore } from '../../client/run-store.ts';
import { describeRun, failureOf } from '../../errors.ts';
import { awaitsChild, type Head, type Message, parsePlace, RunKeys, type StepRecord } from '../../layout.ts';
import { checkSize, MAX_NAME_BYTES, MAX_VALUE_BYTES } from '../../limits.ts';
import { derivedNonce } from '../../step-key.ts';
import type { ChildOptions, RunFailure } from '../../types.ts';
import type { Execution } from './execution.ts';
import type { Journal } from './journal.ts';
import { faultyStep } from '../replay/hold.ts';
import type { Step } from '../steps/step.ts';

/** Starts the child of a step, unless the step already has one, and makes the step wait for it. */
export function awaitChild(
  execution: Execution,
  step: Step,
  child: Definition,
  input: unknown,
  options: ChildOptions,
): void {
  const wait = (): void =>
    execution.wait(step, {
      onMessage: ({ key, value: { value, error } }) => {
        execution.journal.openChildren--;
        execution.finish(
          step,
          error === undefined ? { state: 'done', value } : { state: 'failed', error },
          key,
        );
      },
    });
  if (step.record?.child !== undefined) {
    wait();
    return;
  }
  const { journal } = execution;
  const startedMs = journal.nowMs;
  execution.request(startChild(journal, step, child, input, options), (started) => {
    // Hold the run if the child cannot start. If its id is taken, an operator can resume the run to fail the
    // step, and the code then undoes its work.
    if (!('state' in started) && !(started.code === 'CONFLICT' && journal.isResumedAt(step.place))) {
      const what =
        started.code === 'CONFLICT'
          ? 'with its ID (the step fails if the ID is still in use when you resume the run)'
          : 'with its input';
      execution.holdAt(faultyStep(step.place, `cannot be started ${what}`, started, 'a new worker'));
      return;
    }
    step.record = 'state' in started ? started : { ...step.record, state: 'waiting', startedMs };
    if (!('state' in started)) {
      execution.finish(step, { state: 'failed', error: started });
      return;
    }
    journal.openChildren++;
    wait();
  });
}

/**
 * Commits the child together with the record of its step. Resolves to the record, or to why the child cannot
 * be started.
 */
async function startChild(
  journal: Journal,
  { place, after, since, renamed, record: earlier }: Step,
  { name: workflow, schema, label, startVersion: version }: Definition,
  given: unknown,
  options: ChildOptions,
): Promise<StepRecord | RunFailure> {
  let input = given;
  try {
    if (schema !== undefined) input = await sendChecked(schema, [given], label, async ([checked]) => checked);
    checkSize('the input of a run', encodeValue(input), MAX_VALUE_BYTES);
  } catch (error) {
    return failureOf(error);
  }
  const key = journal.keys.steps + place;
  const { id: chosen } = options;
  if (earlier !== undefined && chosen !== undefined)
    await journal.retryCall(() => removeCancelled(journal, place, workflow, chosen));
  return journal.commit(async (edit, attempt) => {
    for (let taken = 0; ; taken++) {
      const id = options.id ?? defaultId(journal, place, taken);
      const child = new RunEdit(attempt, workflow, id);
      const [stored, isTaken] = await Promise.all([
        edit.map.get(key) as Promise<StepRecord | undefined>,
        child.isTaken(),
      ]);
      if (stored?.child !== undefined) return stored;
      if (isTaken && options.id === undefined) continue;
      if (isTaken)
        return failureOf(
          new CordwoodError(
            'CONFLICT',
            `${describeRun(workflow, id)} exists already: delete it, or give the child another id`,
          ),
        );
      const tries = stored && (stored.tries ?? 1) + 1;
      const record: StepRecord = {
        state: 'waiting',
        after,
        since,
        renamed,
        startedMs: journal.nowMs,
        tries,
        child: { workflow, id },
      };
      const nonce = derivedNonce(journal.head!.nonce, place, tries ?? 1);
      child.create(
        input,
        record.startedMs,
        { ...options, version, nonce, isChecked: schema && true },
        journal.parentAt(place),
      );
      edit.putPart(journal.head!, key, record);
      return record;
    }
  });
}

/**
 * Returns the default id of a child. It is not random, so that the keys of the child's steps are the same if
 * a restore makes the parent start it again.
 */
function defaultId({ store, id }: Journal, place: string, taken: number): string {
  const { round, count, name } = parsePlace(place);
  const numbers = round > 0 ? [count, round] : count > 0 ? [count] : [];
  const whole = [store.workflow, id, name, ...numbers].join(':') + (taken === 0 ? '' : `~${taken}`);
  return Buffer.byteLength(whole) <= MAX_NAME_BYTES
    ? whole
    : createHash('sha256').update(whole).digest('hex');
}

/**
 * Removes a cancelled child to free its id, because a retry of the parent starts a new child with the id that
 * the code has chosen.
 */
async function removeCancelled(journal: Journal, place: string, workflow: string, id: string): Promise<void> {
  const store = new RunStore(journal.store.calls, workflow);
  const [found] = (await store.page<Head>(new RunKeys(id).head, undefined, 1)).entries;
  if (found === undefined) return;
  const { value: head, revision } = found;
  if (head.isRemoved === true || (head.state === 'cancelled' && isChildOf(head, journal.parentAt(place))))
    await removeRun(store, id, undefined, (edit) => edit.requireHead(revision));
}

/**
 * Stores the results of the children that were done before they could be cancelled, so that the code reaches
 * their `onCancel`. Resolves to the highest order in the journal.
 */
export async function collectDoneChildren(journal: Journal): Promise<number> {
  const { records, keys, store, messages } = journal;
  let order = [...records.values()].reduce((last, record) => Math.max(last, record.order ?? 0), 0);
  const told = new Map(messages.map(({ value }) => [value.place, value]));
  for (const [place, record] of records) {
    if (!awaitsChild(record) || record.state !== 'waiting') continue;
    let end: Pick<Message, 'value' | 'error'> | undefined = told.get(place);
    if (end === undefined) {
      const { workflow, id } = record.child!;
      const { head } = await journal.retryCall(() =>
        new RunStore(store.calls, workflow).head(id, new RunKeys(id)),
      );
      if (head?.state === 'done' && isChildOf(head, journal.parentAt(place))) end = { value: head.result };
    }
    if (end === undefined || end.error !== undefined) continue;
    const done: StepRecord = {
      ...record,
      state: 'done',
      value: end.value,
      endedMs: journal.nowMs,
      order: ++order,
    };
    await journal.commit((edit) => {
      edit.putPart(journal.head!, keys.steps + place, done);
      edit.deletePart(`${keys.inbox}child/${place}`);
    });
  }
  return order;
}

/** Returns the steps whose children have failed after the run itself. Their messages would fail it again right after a retry. */
export function unheardFailures({ messages, records }: Journal): [string, StepRecord][] {
  const places = new Set(
    messages.filter(({ value }) => value.error?.code === 'RUN_FAILED').map(({ value }) => value.place),
  );
  return [...records].filter(
    ([place, { state, child }]) => places.has(place) && state === 'waiting' && child !== undefined,
  );
}

/**
 * Retries a child when its parent is retried. The child continues from its own failed step, or is replaced by
 * a new child if it cannot.
 */
export function retryChild(
  journal: Journal,
  place: string,
  { after, renamed, startedMs, tries, child }: StepRecord,
): Promise<void> {
  const key = journal.keys.steps + place;
  const kept = { after, renamed, startedMs, tries };
  return journal.commit(async (edit, attempt) => {
    const own = new RunEdit(attempt, child!.workflow, child!.id);
    const head = await own.readHead();
    edit.deletePart(`${journal.keys.inbox}child/${place}`);
    // Do not replace a child that was lost rather than deleted, because a new child would repeat its steps.
    const isLost =
      (await own.readAnyHead()) === undefined
        ? await hasRemains(new RunStore(journal.store.calls, child!.workflow), child!.id)
        : head?.isLost === true && head.state !== 'cancelled';
    if (!isLost && (head?.state === 'cancelled' || !isChildOf(head, journal.parentAt(place)))) {
      edit.putPart(journal.head!, key, { state: 'abandoned', ...kept } satisfies StepRecord);
      return;
    }
    edit.putPart(journal.head!, key, { state: 'waiting', ...kept, child } satisfies StepRecord);
    if (isLost) edit.planRejoin();
    else if (head?.state === 'done') await own.tellParent(head);
    else await own.retry([], []);
  });
}
