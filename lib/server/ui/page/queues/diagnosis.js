import { ask } from '../api.js';
import { h } from '../element.js';
import { count, shortened } from '../format.js';
import { symbolOf } from '../verdict.js';
import { sampleFailures } from './failures.js';

/** @import { WorkList } from '../../../../../protocol/client/work-list.ts' */
/** @import { Place } from './failures.js' */

const SAMPLE = 100;
const REASONS_SHOWN = 3;

/**
 * Resolves to the top of a queue's page: what is wrong with it, and why its jobs fail. A user who may not read one of
 * these gets the page without it.
 *
 * @param {Place} queue
 * @param {number} failed the number of its failed jobs
 */
export async function diagnose(queue, failed) {
  /** @type {Promise<WorkList | null>} */
  const listing = ask(`v1/work?${new URLSearchParams({ search: queue.name, limit: '500' })}`).catch(
    () => null,
  );
  const reasons = failed === 0 ? [] : await sampleFailures(queue, SAMPLE).catch(() => []);
  const { troubles = [] } =
    (await listing)?.queues.find(
      ({ type, name, namespace }) =>
        type === queue.type && name === queue.name && namespace === queue.namespace,
    ) ?? {};
  return (
    troubles.length + reasons.length > 0 &&
    h(
      'div',
      { class: 'diagnosis', role: 'group', 'aria-label': 'Problems' },
      troubles.map(({ code, text }) =>
        h(
          'p',
          { class: 'trouble' },
          symbolOf(code === 'QUEUE_PAUSED' ? 'info' : 'warning'),
          h(
            'span',
            null,
            text.replace(/^./, (first) => first.toUpperCase()),
          ),
        ),
      ),
      failed > SAMPLE && h('small', null, `In a sample of ${SAMPLE} failed jobs:`),
      reasons
        .slice(0, REASONS_SHOWN)
        .map(({ jobs, reason }) =>
          h('p', null, h('strong', null, `${count(jobs)} × `), h('bdi', null, shortened(reason))),
        ),
    )
  );
}
