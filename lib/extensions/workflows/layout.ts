import { CordwoodError } from '../../../protocol/errors.ts';
import type { RunFailure, RunHold, RunInfo, RunState, StepInfo } from './types.ts';

/*
 * What a workflow stores. Programs of several versions read and write it at the same time, so within a format, fields can
 * only be added, and must be passed on by those who do not know them. docs/internals/workflows.md explains the design.
 */

/** The format of new runs. Runs of format 1 have no marks, and keep their format. */
export const FORMAT = 2;
/**
 * Like format 2, while a run undoes its steps. A worker that does not support undoing would otherwise
 * continue the run.
 */
export const UNDOING_FORMAT = 3;

/**
 * Ends a run's id in keys. No id has this character, so the range of the run `a` does not include that of
 * `a/b`.
 */
const END = '\x1f';

const PREFIX = 'workflow:';
const UPKEEP = '/upkeep';

/** The name of a workflow's map, and of the queue of its runs. */
export function storeName(workflow: string): string {
  return PREFIX + workflow;
}

/**
 * The name of the queue for a workflow's upkeep, which must continue while the runs are paused or fill all
 * slots.
 */
export function upkeepName(workflow: string): string {
  return PREFIX + workflow + UPKEEP;
}

/** The part of a step's key that says what it is. A `step` may become a transaction in the next deployment. */
export type StepKind = 'step' | 'sleep' | 'event' | 'child' | 'race';

/** Where a step is within its run. The `count` tells apart waits with the same name. */
export function placeOf(round: number, kind: StepKind, count: number, name: string): string {
  return `${round}/${kind}/${count}/${name}`;
}

export function parsePlace(place: string): { round: number; kind: StepKind; count: number; name: string } {
  const kindAt = place.indexOf('/') + 1;
  const countAt = place.indexOf('/', kindAt) + 1;
  const nameAt = place.indexOf('/', countAt) + 1;
  return {
    round: Number(place.slice(0, kindAt - 1)),
    kind: place.slice(kindAt, countAt - 1) as StepKind,
    count: Number(place.slice(countAt, nameAt - 1)),
    name: place.slice(nameAt),
  };
}

/** Returns the name in the place of a step, and the one that the code has given it if that differs. */
export function namesOf(place: string, { renamed }: StepRecord): string[] {
  return [parsePlace(place).name, renamed ?? []].flat();
}

/** The keys of one run in the map. All but `seen` and `taken` begin with `range`, which a worker reads with one list. */
export class RunKeys {
  readonly range: string;
  /** A `Head`. */
  readonly head: string;
  readonly input: string;
  /** A `Frontier`. It has no mark, because a run is complete without it. */
  readonly frontier: string;
  /** Followed by a place: a `StepRecord`. Only the worker that has the run's job writes these. */
  readonly steps: string;
  /** Followed by anything unique: a `Message`. They are received in the order of `byArrival`. */
  readonly inbox: string;
  /** Followed by the idempotency key of an event. */
  readonly seen: string;
  /**
   * Each record and message has a mark here, with the nonce, which is written and deleted with it. The head
   * sorts between the two, so a lost range of keys that includes both also includes the head.
   */
  readonly marks: string;
  /**
   * Holds the run's start time. It reserves the id if the whole `range` is lost. This key and the lists sort
   * on opposite sides of `range`.
   */
  readonly taken: string;

  constructor(id: string) {
    const range = (this.range = `run/${id}${END}`);
    this.head = `${range}head`;
    this.input = `${range}input`;
    this.frontier = `${range}reached`;
    this.steps = `${range}step/`;
    this.inbox = `${range}inbox/`;
    this.seen = `seen/${id}${END}`;
    this.marks = `${range}has/`;
    this.taken = TAKEN + id + END;
  }

  /** Returns the key of the mark for the key of a record or a message, or a prefix of such keys. */
  markOf(key: string): string {
    return this.marks + key.slice(this.range.length);
  }
}

export const RUN_STATES: readonly RunState[] = ['running', 'done', 'failed', 'cancelled'];

export const TAKEN = 'taken/';

export function takenId(key: string): string {
  return key.slice(TAKEN.length, -END.length);
}

/** The index of the runs that are held. Their heads decide, because stored entries may have outlived their runs. */
export const HELD = 'held/';

export function heldKey(id: string): string {
  return HELD + id + END;
}

export function heldId(key: string): string {
  return key.slice(HELD.length, -END.length);
}

/** The index of the steps that transient errors keep postponing. Each entry expires unless its step is postponed again. */
export const POSTPONED = 'postponed/';

export function postponedKey(id: string, place: string): string {
  return POSTPONED + id + END + place;
}

export function parsePostponedKey(key: string): { id: string; step: string } {
  const [id, place = ''] = key.slice(POSTPONED.length).split(END);
  return { id: id!, step: parsePlace(place).name };
}

/**
 * How far the code had come when the run was last parked. Invariant: every step that the code began in this round before it
 * received a result with a higher `order` has a record. Whoever deletes a record must therefore delete the frontier too.
 */
export interface Frontier {
  /** The nonce of its run. A stored frontier may have outlived a run whose ID a later run has. */
  readonly nonce: string;
  readonly round: number;
  readonly order: number;
}

/** The number of attempts of steps that have failed, for the metrics. */
export const FAILURES_KEY = 'failures';

/** The place of the message that tells a worker that its run is to be undone. */
export const CANCEL_PLACE = 'cancel';

export const LISTS = 'list/';

export function listPrefix(state: RunState): string {
  return `${LISTS}${state}/`;
}

const LAST_MS = 10 ** 13 - 1;

/** The key of a `Listed`. The newest run sorts first. */
export function listKey(id: string, { state, startedMs }: Pick<Head, 'state' | 'startedMs'>): string {
  return `${listPrefix(state)}${String(LAST_MS - startedMs).padStart(13, '0')}/${id}`;
}

export function stateInList(key: string): RunState {
  return key.slice(LISTS.length, key.indexOf('/', LISTS.length)) as RunState;
}

export function idInList(key: string): string {
  return key.slice(key.indexOf('/', LISTS.length) + 15);
}

/**
 * The deployed code: that of the worker that started last or, once those workers are gone, of one that
 * remains.
 */
export interface Deployed {
  readonly hash: string;
  readonly sinceMs: number;
  /** Equal to `hash` if that code has `undoOnCancel`. A stored value that differs belongs to earlier code. */
  readonly undoingHash?: string | undefined;
  /** Random, and kept by later deployments. The nonces of scheduled runs derive from it. */
  readonly seed?: string | undefined;
  /** `asked`: a worker with other code wants to know whether this one still has workers. `answered`: it has. */
  readonly rollCall?: 'asked' | 'answered' | undefined;
  /**
   * Workers with this version have stopped renewing its entry in `VERSIONS`. Whoever removes this field must
   * put that entry once more.
   */
  readonly silentVersion?: number | undefined;
  /** Set if a run was cancelled when there was no room for its `close` job, or for a key that records this. */
  readonly lacksJobs?: true | undefined;
}

/** The key of a `Deployed`. */
export const CODE_KEY = 'code';
/** Followed by a version: an entry that lasts while workers of that version live. */
export const VERSIONS = 'version/';

/** Followed by an id: a run that was deleted when there was no room for a job that finishes the deletion. */
export const REMOVING = 'removing/';

/** The options with which all jobs of a run are pushed. */
export interface Routing {
  readonly group?: string | undefined;
  readonly priority?: number | undefined;
  readonly traceparent?: string | undefined;
}

export interface Parent {
  readonly workflow: string;
  readonly id: string;
  /** Distinguishes the parent from a later run with the same id. */
  readonly nonce: string;
  readonly place: string;
}

export interface Held extends RunHold {
  /** If the failure of a step has led to the hold: what `retryFrom` becomes when an operator ends it. */
  readonly retryFrom?: number | undefined;
  /** Set if only another attempt can show whether the cause is gone: who may make that without a `resume`. */
  readonly awaits?: 'a new worker' | 'other code' | 'a higher version' | undefined;
  /**
   * The place of a step that ended just before the code threw. It may be a refund, so other code must reach
   * it first.
   */
  readonly beforeError?: string | undefined;
  /** The code does not reach `step` as the journal records it. */
  readonly isDivergence?: true | undefined;
  /** The run was not woken for the hold, so its job is still due when its waits end. */
  readonly isAsleep?: true | undefined;
  /** Set if the run is held because it is newer than the workers: their `version`, and the hold that this one has replaced. */
  readonly rollback?: { readonly version: number; readonly earlier?: Held | undefined } | undefined;
}

/**
 * The main record of a run. Steps and events do not change it, so both can use it as a condition without
 * conflicting.
 */
export interface Head extends Routing {
  readonly format: number;
  readonly state: RunState;
  /**
   * Distinguishes this run from others with the same id: earlier ones, and those of other namespaces and
   * clusters.
   */
  readonly nonce: string;
  readonly startedMs: number;
  readonly endedMs?: number | undefined;
  /** The workflow's schema has accepted the input. */
  readonly isChecked?: true | undefined;
  /**
   * The highest version of the code that has started the run or worked on it. It is absent until the first worker stores its own
   * if the run was started without the code. A stored head may also omit the version 0.
   */
  readonly version?: number | undefined;
  /** The lowest version that has worked on the run's current journal. If absent, it equals `version`. */
  readonly lowestVersion?: number | undefined;
  /**
   * True if changes to the run's code must be declared. Otherwise a worker has yet to adopt it. False once
   * that worker has held it: `held` and `tried` then no longer show the mode in which it ran.
   */
  readonly isDeclared?: boolean | undefined;
  /** The places of the steps that count as `added: true`, because the run had begun these additions before it was adopted. */
  readonly additions?: readonly string[] | undefined;
  /** How many times the run has continued as new. */
  readonly round?: number | undefined;
  readonly parent?: Parent | undefined;
  readonly result?: unknown;
  readonly error?: RunFailure | undefined;
  /** The failed job that stands for the failed run in the queue. */
  readonly failedJob?: number | undefined;
  /** A retry repeats the steps that have failed or timed out, from this `order` on. */
  readonly retryFrom?: number | undefined;
  /** A retry also repeats the failed steps with these names. */
  readonly retrySteps?: readonly string[] | undefined;
  /**
   * Set if a retry would repeat no step: the hash of the code that has failed, and the failed steps that it
   * has continued past.
   */
  readonly deadEnd?: { readonly code: string; readonly steps: readonly string[] } | undefined;
  readonly held?: Held | undefined;
  /** The last attempt that has led to a hold, the `identity` of its code, and how many there have been at that step. */
  readonly tried?:
    | {
        readonly step?: string | undefined;
        readonly code: string;
        readonly atMs: number;
        readonly count: number;
      }
    | undefined;
  /** Set if the latest hold was for events that may not have been received: the place of the first. Only its `resume` passes them on. */
  readonly doubted?: string | undefined;
  /** An operator has resumed the run. */
  readonly isResumed?: true | undefined;
  /**
   * With `isResumed`: a worker whose code diverges from the journal at this step waives the records that it
   * does not reach.
   */
  readonly resumedAt?: string | undefined;
  /** An operator has let this older version of the code continue the run. Cleared when another version works on it. */
  readonly acceptedVersion?: number | undefined;
  /** An operator has resumed the run while it was undoing its steps. */
  readonly isUndoResumed?: true | undefined;
  /** Code with `undoOnCancel` has worked on the run. */
  readonly canUndo?: true | undefined;
  /** The run has been cancelled, and stays `running` until it has undone its steps. */
  readonly isCancelling?: true | undefined;
  /** The results from this order on belong to the undoing. */
  readonly undoFrom?: number | undefined;
  /** Distinguishes a lost input from `undefined`. */
  readonly hasInput?: true | undefined;
  /**
   * Parts of the run are lost, as `error` says. It never continues, and its parent is told only if it is
   * cancelled.
   */
  readonly isLost?: true | undefined;
  /** The run's keys are being deleted, in several commands. */
  readonly isRemoved?: true | undefined;
}

/** The nonce of a head that stands in for a lost one. */
export const LOST_NONCE = '';

export function hasMarks({ format }: Head): boolean {
  return format > 1;
}

export interface Listed extends Routing {
  readonly startedMs: number;
  readonly endedMs?: number | undefined;
  /** The beginning of the error's message. */
  readonly reason?: string | undefined;
  readonly held?: RunHold | undefined;
}

export interface StepRecord {
  readonly state: StepInfo['state'];
  /**
   * Set once the step has ended. Results are handed to the code in this order, so a race has the same winner
   * in each replay.
   */
  readonly order?: number | undefined;
  /** The order of the last result that the code had received when it began the step; 0 for none. */
  readonly after?: number | undefined;
  /** Set if a deployment may have added the step: the highest order in the journal at that time. */
  readonly since?: number | undefined;
  /** No longer written. Present if the record comes from a mode that inferred added steps. */
  readonly stamp?: string | undefined;
  /** Set if the code had no step or child under way when this wait began. */
  readonly isAlone?: true | undefined;
  /** The step's name in the code, if `formerly` has kept it at the place of its old name. */
  readonly renamed?: string | undefined;
  readonly startedMs: number;
  readonly endedMs?: number | undefined;
  /** The end of a sleep, a timeout, or the pause before the next attempt. */
  readonly untilMs?: number | undefined;
  /** The attempts that count, or how many children the step has started. Absent: one. */
  readonly tries?: number | undefined;
  /** How many of those attempts ended in a bug. They lead to a hold, but not to a failure. */
  readonly bugs?: number | undefined;
  /** The attempts that a lost lock or the time limit of a transaction has ended. */
  readonly lapses?: number | undefined;
  /** The attempts that did not count. Each makes the next pause longer. */
  readonly postponed?: number | undefined;
  /**
   * With `maxRuns`: how often the step's function was started. It is stored before each start, so it is never
   * too low.
   */
  readonly runs?: number | undefined;
  readonly value?: unknown;
  readonly error?: RunFailure | undefined;
  /** The step's last attempt threw an error that indicates a bug, such as a `TypeError`. */
  readonly isBug?: true | undefined;
  readonly isTransaction?: true | undefined;
  /** The events that the step waits for, and the one that it received. */
  readonly events?: readonly string[] | undefined;
  readonly event?: string | undefined;
  readonly child?: StepInfo['child'] | undefined;
  /** The earlier name of a wait that has taken over from another, or of a step whose key has that name. */
  readonly formerly?: string | undefined;
  /** An operator or an adoption has accepted that the code does not reach this step. */
  readonly isWaived?: true | undefined;
  /** No longer written. The run has continued with code that does not reach this step. */
  readonly isSkipped?: true | undefined;
  /**
   * No longer written. For a race: the run has continued with code whose losing branches stop earlier than
   * they did.
   */
  readonly isReported?: true | undefined;
  /** For a race: the winning branch, and the places that the other branches have used. */
  readonly winner?: string | undefined;
  readonly lost?: readonly string[] | undefined;
}

export function lowestVersionOf({ lowestVersion, version = 0 }: Head): number {
  return lowestVersion ?? version;
}

export function hasFailed({ state }: StepRecord): boolean {
  return state === 'failed' || state === 'timedOut';
}

export function awaitsChild({ child, order }: StepRecord): boolean {
  return child !== undefined && order === undefined;
}

/**
 * An event, or a notice for the step at a place: that its child has ended, or that it must make its next
 * attempt now.
 */
export interface Message {
  readonly event?: string | undefined;
  readonly place?: string | undefined;
  readonly sentMs: number;
  /** The event's schema has accepted the value. */
  readonly isChecked?: true | undefined;
  /** A wait had taken the event when the run continued as new, but no code had read it. */
  readonly isCarried?: true | undefined;
  /**
   * Lets the sender find the event: its idempotency key, or a random ID if the sender waits until it is
   * received.
   */
  readonly receipt?: string | undefined;
  readonly value?: unknown;
  readonly error?: RunFailure | undefined;
}

/** Orders messages by their arrival. A carried event sorts before all messages that stayed in the inbox. */
export function byArrival(a: Stored, b: Stored): number {
  const rank = ({ revision, value }: Stored): number => (value.isCarried === true ? -revision : revision);
  return rank(a) - rank(b) || (a.key < b.key ? -1 : 1);
}

interface Stored {
  readonly key: string;
  readonly revision: number;
  readonly value: Message;
}

/** The value of a job in the queue of the runs. Its key is the run's id. */
export interface RunJob {
  readonly run: string;
  /** Unlike a wake-up, such a job never outlives its run. */
  readonly isParked?: true;
  /** True if the run was started with a version, and no worker had taken it. Stored jobs have other values too, which mean false. */
  readonly untaken?: unknown;
}

/** The progress of a run's job: its attempts that have been running for a while. */
export interface RunProgress {
  readonly running: readonly { readonly name: string; readonly startedMs: number; readonly tries: number }[];
}

/** The value of a job in the upkeep queue. */
export type UpkeepJob =
  /** Tells the parent of a run that has ended, and cancels its children. */
  | { readonly task: 'close'; readonly run: string }
  | { readonly task: 'expire'; readonly run: string }
  | {
      readonly task: 'start';
      readonly schedule: string;
      readonly input?: unknown;
      readonly isChecked?: true | undefined;
    }
  /** Calls `onFailed`. The job carries the whole argument, because the run may be retried or removed first. */
  | { readonly task: 'report'; readonly run: string; readonly info: RunInfo }
  /** Delivers the outcomes of its children to a restored run, and reports the children that are gone. */
  | { readonly task: 'rejoin'; readonly run: string }
  /** Gives a job to each run that has lost its own, and looks for lost data. `after` is a key of the lists, or of `TAKEN`. */
  | { readonly task: 'mend'; readonly after?: string | undefined }
  /** Checks one run for lost data. */
  | { readonly task: 'check'; readonly run: string }
  /** Wakes the runs for which new code does not wait as the old code did. */
  | { readonly task: 'wake'; readonly after?: string | undefined };

/** The key of a run's `close` or `expire`. */
export function upkeepKey(id: string): string {
  return `run/${id}`;
}

export function rejoinKey(id: string): string {
  return `rejoin/${id}`;
}

export const WAKE_KEY = 'wake';
/** The job key of the task that repairs runs. That task is stored as 'mend'. */
export const REPAIR_KEY = 'mend';

/** The name that a schedule has in the queue, and so the key of its jobs. */
export const SCHEDULES = 'schedule/';

export function isKnownFormat(format: number): boolean {
  return format >= 1 && format <= UNDOING_FORMAT;
}

/** @throws CordwoodError `UNSUPPORTED` */
export function checkFormat(id: string, { format }: Head): void {
  if (isKnownFormat(format)) return;
  throw new CordwoodError(
    'UNSUPPORTED',
    `the run ${JSON.stringify(id)} is stored in format ${format}, but this version of ` +
      `Cordwood supports formats up to ${UNDOING_FORMAT}: upgrade Cordwood`,
  );
}
