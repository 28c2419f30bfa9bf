import { act } from '../actions.js';
import { ask, messageOf, Refused } from '../api.js';
import { openConfirmation } from '../confirmation.js';
import { closeView, openDialog, wayBack } from '../dialog.js';
import { h } from '../element.js';
import { count, counted, shortened } from '../format.js';
import { panels } from '../panels.js';
import { button, buttons, readOnlyView } from '../widgets.js';

/** @import { QueueHealth } from '../../../../../protocol/client/work-list.ts' */
/** @typedef {Pick<QueueHealth, 'type' | 'name' | 'namespace'>} Place */
/**
 * Jobs with one kind of reason. The node chooses them by `pattern` if it can, and otherwise the page by their `ids`.
 *
 * @typedef {{ reason: string, jobs: number, readonly pattern?: string, readonly lastFailedMs?: number, readonly ids?: (number | string)[] }} FailureGroup
 */

const MOST_JOBS = 1000;
const MOST_GROUPS = 20;
const AT_ONCE = 20;
/** The status of HTTP or SMTP in a reason, by the rule with which nodes summarize their own queues. */
const STATUS =
  /(?<=^|[:>] |\(|(?:status|code|http|http\/[0-9.]+|smtp|error|response|answered|returned|responded|replied|said|says|got|received|with)[":= ]{1,4})(?:40[0-9]|41[035]|42[1-9]|45[0-2]|50[0-4]|52[0-9]|55[0-4])(?![0-9a-z_@/-]|\.[0-9]| ms)|(?<= )[45][0-9][0-9](?= (?:bad|unauthorized|forbidden|too many|internal|service|gateway))/i;
const NO_REASON = 'no reason given';
/** For a request that goes through all jobs of a queue. */
export const LONG = { timeoutMs: 60_000 };

/**
 * Sends a request about a queue. Every data type that has queues offers the same paths for these.
 *
 * @param {Place} queue
 * @param {string} part
 * @param {Parameters<typeof ask>[1]} [options]
 */
export function askQueue({ type, name, namespace }, part, options) {
  const where =
    namespace === undefined
      ? ''
      : `${part.includes('?') ? '&' : '?'}namespace=${encodeURIComponent(namespace)}`;
  return ask(`v1/${type}/${encodeURIComponent(name)}${part && '/'}${part}${where}`, options);
}

/**
 * Groups the first failed jobs by their reasons, the largest group first. Reasons that differ only in numbers, ids and
 * addresses are one, unless their statuses differ.
 * A group shows only the words that all its reasons have, so that no customer is blamed for the others.
 *
 * @param {Place} queue
 * @param {number} limit
 * @returns {Promise<FailureGroup[]>}
 */
export async function sampleFailures(queue, limit) {
  /** @type {Map<string, FailureGroup>} */
  const groups = new Map();
  for (const { id, reason } of (await askQueue(queue, `failed?limit=${limit}`)).jobs) {
    const words = /** @type {string} */ (reason || NO_REASON).split(' ');
    const key =
      words.map((word) => (/[\d@/]/.test(word) ? '…' : word)).join(' ') + (STATUS.exec(reason)?.[0] ?? '');
    const group = groups.get(key) ?? { reason: words.join(' '), jobs: 0, ids: /** @type {string[]} */ ([]) };
    group.reason = group.reason
      .split(' ')
      .map((word, i) => (word === words[i] ? word : '…'))
      .join(' ');
    group.jobs++;
    group.ids?.push(id);
    groups.set(key, group);
  }
  return [...groups.values()].sort((a, b) => b.jobs - a.jobs);
}

/**
 * Shows why the jobs of a queue have failed, and retries or discards those with one reason.
 *
 * @param {Place} queue
 * @param {boolean} mayWrite
 */
export function openFailures(queue, mayWrite) {
  /** @type {FailureGroup[] | null} */
  let groups = null;
  let otherJobs = 0;
  const hasReasons = panels.some((panel) => panel.path === queue.type && panel.hasReasons === true);
  /**
   * @param {FailureGroup} group
   * @param {'retried' | 'discarded'} verb also the field of a response that has the number of jobs
   * @param {(pattern: string, seen: object) => Promise<any>} changeAll
   * @param {(id: number | string) => Promise<unknown>} changeOne
   */
  const change = ({ pattern, jobs, lastFailedMs, ids = [] }, verb, changeAll, changeOne) =>
    act(async () => {
      if (pattern !== undefined)
        return jobsWere((await changeAll(pattern, { jobs, lastFailedMs }))[verb], verb);
      let done = 0;
      while (done < ids.length) {
        const results = await Promise.allSettled(ids.slice(done, done + AT_ONCE).map(changeOne));
        const errors = results.flatMap((result) => (result.status === 'rejected' ? [result.reason] : []));
        done += results.length - errors.length;
        if (errors.length === 0) continue;
        const text = `Only ${count(done)} of ${counted(ids.length, 'job')} could be ${verb}. For another one: ${messageOf(errors[0])}`;
        throw done === 0 ? errors[0] : new Refused(text, 412, 'CONFLICT', false);
      }
      return jobsWere(done, verb);
    });
  const retry = (/** @type {FailureGroup} */ group) =>
    change(
      group,
      'retried',
      (pattern, seen) =>
        askQueue(queue, 'failed/retry', { ...LONG, method: 'POST', body: { pattern }, seen }),
      (id) => askQueue(queue, 'failed/retry', { method: 'POST', body: { id } }),
    );
  const reasonView = (/** @type {FailureGroup} */ { reason }) =>
    h('bdi', null, shortened(reason || NO_REASON));
  const discard = (/** @type {FailureGroup} */ group) =>
    openConfirmation(
      {
        title: `Discard ${counted(group.jobs, 'job')} of ${queue.name}`,
        warning: ['These jobs failed with: ', reasonView(group), '. Discarded jobs cannot be recovered.'],
        expected: queue.name,
        label: 'Type the name of the queue to continue',
        action: 'Discard the jobs',
      },
      () => {
        openFailures(queue, mayWrite);
        return change(
          group,
          'discarded',
          (pattern, seen) =>
            askQueue(queue, `failed?pattern=${encodeURIComponent(pattern)}`, {
              ...LONG,
              method: 'DELETE',
              seen,
            }),
          (id) =>
            askQueue(queue, `jobs/${encodeURIComponent(id)}`, {
              method: 'DELETE',
              seen: { state: 'failed' },
            }),
        );
      },
      wayBack(),
    );
  const groupView = (/** @type {FailureGroup} */ group) =>
    h(
      'li',
      { key: group.pattern ?? group.reason },
      h('p', null, h('strong', null, `${count(group.jobs)} × `), reasonView(group)),
      mayWrite &&
        buttons(
          button('Retry', () => retry(group)),
          button('Discard …', () => discard(group)),
        ),
    );
  const content = () => {
    const read = groups?.reduce((sum, { jobs }) => sum + jobs, otherJobs) ?? 0;
    const hidden = (groups?.length ?? 0) - MOST_GROUPS;
    return [
      read === 0 && h('p', { role: 'status' }, groups === null ? 'Loading …' : 'There are no failed jobs.'),
      h(
        'ul',
        { class: 'names jobs reasons', 'aria-label': 'Reasons' },
        groups?.slice(0, MOST_GROUPS).map(groupView),
      ),
      hidden > 0 &&
        h(
          'p',
          { class: 'small' },
          `And ${otherJobs > 0 ? 'more than ' : ''}${counted(hidden, 'less frequent reason')}.`,
        ),
      read > 0 &&
        h(
          'p',
          { class: 'small' },
          `This summary covers ${counted(read, 'job')}.${hasReasons ? '' : ' Any further failed jobs appear after these are retried or discarded.'}`,
        ),
      readOnlyView(mayWrite),
      closeView(),
    ];
  };
  openDialog(`Failed jobs of ${queue.name}`, content, async () => {
    if (hasReasons) ({ reasons: groups, otherJobs } = await askQueue(queue, 'failed/reasons', LONG));
    else groups = await sampleFailures(queue, MOST_JOBS);
  });
}

/**
 * "1 job was retried.", "3 jobs were retried."
 *
 * @param {number} jobs
 * @param {string} verb
 */
export function jobsWere(jobs, verb) {
  return `${counted(jobs, 'job')} ${jobs === 1 ? 'was' : 'were'} ${verb}.`;
}
