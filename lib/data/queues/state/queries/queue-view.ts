import { Status } from '../../../../../protocol/constants.ts';
import { writeArrayHeader, writeText, writeUint } from '../../../../bytes/msgpack-in-place.ts';
import type { PartView } from '../../../../machine/read-views.ts';
import { KeyedPartView } from '../../../../machine/shared/keyed-part.ts';
import { QueueOp } from '../../operations.ts';
import type { JobStore } from '../job-store.ts';
import type { QueueCommand } from '../queue-command.ts';
import { Head, HEAD_SETTINGS, QueueHead, STATES } from '../queue-head.ts';

const head = new QueueHead();

/** The queues at one moment. Transactions read only how many jobs they have, so `info` has only the settings of the head. */
export function queueView(jobs: JobStore, command: QueueCommand): PartView {
  return new KeyedPartView(jobs.queues, (queues, bytes, start, end, out) => {
    if (command.query(bytes, start, end) !== QueueOp.info || command.details.number === 1) return null;
    const { name } = command;
    if (!queues.find(name.bytes, name.start, name.end)) {
      writeText(out, 'there is no such queue');
      return Status.notFound;
    }
    head.open(queues.entry);
    writeArrayHeader(out, 2);
    writeArrayHeader(out, STATES.length);
    for (const state of STATES) writeUint(out, head.count(state));
    writeArrayHeader(out, HEAD_SETTINGS.length);
    for (const setting of HEAD_SETTINGS) writeUint(out, head.get(Head[setting]));
    return Status.ok;
  });
}
