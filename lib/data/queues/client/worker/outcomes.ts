import { isOutage } from '../../../../client/outage.ts';
import { isUnrecoverable } from '../failure.ts';

/*
 * An attempt counts only if this job's handler ran and failed, or crashed its worker. The cluster judges
 * crashes, when a lease ends. This file decides the rest; docs/job-outcomes.md has the same table.
 */

/** How a handler has ended. */
export type Ending =
  | 'unstarted'
  | 'returned'
  | 'threw'
  /** It threw an `UnrecoverableError`. */
  | 'gaveUp'
  /** It threw an error that says nothing about the job: see `isOutage`. */
  | 'outage';

/** The state of the job when its handler ended. */
export type Standing =
  /**
   * The worker has the job, or the handler was not told that the lease ended. Its work is then complete, and
   * the cluster accepts a late ack.
   */
  | 'held'
  /** The client is closing. The program may have closed what the handler needs, such as its database. */
  | 'closing'
  /** The handler was told of the close, or of a cancellation in its batch, so it may have returned early. */
  | 'toldOfClose'
  /** The handler was told that the lease ended, so it may have returned early. */
  | 'toldOfLease'
  | 'timedOut'
  | 'cancelled'
  /** The handler has settled the job itself. */
  | 'settled';

/** What the worker sends. Only `fail` costs an attempt. */
export type Report =
  | 'ack'
  | 'fail'
  /** For a cancelled job, this removes it and frees its place at once. */
  | 'giveBack'
  /** `giveBack` with a pause that grows. */
  | 'postpone'
  | 'nothing';

// prettier-ignore
export const OUTCOMES: Readonly<Record<Standing, Readonly<Record<Ending, Report>>>> = {
  held:        { unstarted: 'giveBack', returned: 'ack',      threw: 'fail',     gaveUp: 'fail',     outage: 'postpone' },
  closing:     { unstarted: 'giveBack', returned: 'ack',      threw: 'giveBack', gaveUp: 'fail',     outage: 'giveBack' },
  toldOfClose: { unstarted: 'giveBack', returned: 'giveBack', threw: 'giveBack', gaveUp: 'fail',     outage: 'giveBack' },
  toldOfLease: { unstarted: 'giveBack', returned: 'postpone', threw: 'postpone', gaveUp: 'fail',     outage: 'postpone' },
  timedOut:    { unstarted: 'giveBack', returned: 'fail',     threw: 'fail',     gaveUp: 'fail',     outage: 'fail' },
  cancelled:   { unstarted: 'giveBack', returned: 'giveBack', threw: 'giveBack', gaveUp: 'giveBack', outage: 'giveBack' },
  settled:     { unstarted: 'nothing',  returned: 'nothing',  threw: 'nothing',  gaveUp: 'nothing',  outage: 'nothing' },
};

/** Returns how a handler has ended that threw this. `isStopping`: its worker takes no more jobs. */
export function endingOf(thrown: unknown, isStopping: boolean): Ending {
  if (isUnrecoverable(thrown)) return 'gaveUp';
  return isOutage(thrown, isStopping) ? 'outage' : 'threw';
}

/** Whether `onError` hears of it. A job that is simply given back was stopped on purpose. */
export function isError(report: Report, ending: Ending): boolean {
  if (report === 'nothing') return ending !== 'returned' && ending !== 'unstarted';
  return report === 'fail' || report === 'postpone';
}
