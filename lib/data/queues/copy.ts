import type { Fields, Result } from '../../../protocol/operations/operation.ts';
import {
  type CopySource,
  type CopyStep,
  type DataCopy,
  encoded,
  itemsIn,
  namesIn,
  runOn,
  tryOn,
} from '../../operations/data-copy.ts';
import { EARLIER_SETTINGS } from './job-fields.ts';
import { QUEUE_SETTINGS, QueueOp, Queues } from './operations.ts';
import { QueuePart } from './state/queue-part.ts';

/** Failed jobs free their keys for the later ones, and taken jobs were ahead of the waiting ones. */
const STATES = ['failed', 'taken', 'waiting', 'delayed'];

/** Jobs get new ids. Those that workers had wait again, and only failed ones keep their count of attempts. */
export const copy: DataCopy = {
  noun: 'queue',
  item: 'job',
  names: (source) => namesIn(source, Queues.queues),
  *steps(source, name, { as, isPaused, skipsIds }) {
    const part = source.parts.find((each) => each instanceof QueuePart)!;
    const [details] = runOn(source, Queues.queues, { prefix: name, limit: 1, details: true })![
      'queues'
    ] as Result[];
    if (isPaused || details!['paused'] === true) yield setup(Queues.pause, { name: as });
    const settings = runOn(source, Queues.info, { name })!['settings'] as Result;
    // A queue may hold more jobs than its limit, if that was lowered.
    yield setup(Queues.set, {
      name: as,
      settings: listOf({ ...settings, maxJobs: 0 }),
      ...(skipsIds && { skipsIds }),
    });
    yield* groupSteps(source, name, as, settings);
    for (const state of STATES)
      for (const { id } of itemsIn(source, Queues.jobs, { name, state })) {
        const push = part.pushOf(name, id as number);
        if (push !== null) yield { body: encoded(Queues.push, { ...push, name: as }), items: 1 };
      }
    yield setup(Queues.set, { name: as, settings: listOf(settings) });
    for (const { name: schedule, rule, value } of runOn(source, Queues.schedules, { name })![
      'schedules'
    ] as Result[])
      yield setup(Queues.schedule, { name: as, schedule, rule, value });
  },
  async exists(client, name) {
    const info = await tryOn(client, Queues.info, { name });
    return info !== null && STATES.some((state) => info[state] !== 0);
  },
  remove: (client, name) => tryOn(client, Queues.drop, { name }),
  destructive: [QueueOp.drop, QueueOp.discard, QueueOp.unschedule],
  describe([op, name, which, , from]) {
    if (op === QueueOp.drop) return `queue drop ${String(name)}`;
    if (op === QueueOp.unschedule) return `queue unschedule ${String(name)} ${String(which)}`;
    return which || from ? null : `queue discard ${String(name)}`;
  },
};

function setup(operation: Parameters<typeof encoded>[0], fields: Fields): CopyStep {
  return { body: encoded(operation, fields), items: 0 };
}

/** The later settings are left out unless they are used, because they would end an upgrade of the cluster. */
function listOf(settings: Result): (number | null)[] {
  const list = QUEUE_SETTINGS.map(({ name }) => (settings[name] as number | undefined) ?? null);
  return list.slice(EARLIER_SETTINGS).some(Boolean) ? list : list.slice(0, EARLIER_SETTINGS);
}

function* groupSteps(source: CopySource, name: string, as: string, settings: Result): Generator<CopyStep> {
  for (const { name: group, maxTaken, perMinute, paused } of itemsIn(source, Queues.groups, { name })) {
    const own = {
      ...(maxTaken !== settings['groupMaxTaken'] && { maxTaken }),
      ...(perMinute !== settings['groupPerMinute'] && { perMinute }),
    };
    if (Object.keys(own).length > 0) yield setup(Queues.setGroup, { name: as, group, ...own });
    if (paused === true) yield setup(Queues.pause, { name: as, group });
  }
}
