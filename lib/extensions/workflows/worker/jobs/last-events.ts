import { CordwoodError } from '../../../../../protocol/errors.ts';
import type { RunEdit } from '../../client/run-edit.ts';
import type { Entry } from '../../client/run-store.ts';
import type { Message } from '../../layout.ts';
import type { WorkerContext } from '../context.ts';
import { type Journal, RunLost } from '../execution/journal.ts';
import type { Step } from '../steps/step.ts';

/** Limits the retries, so that a stream of events that the run does not wait for cannot keep it from ending. */
const MAX_TRIES = 10;

/**
 * Commits the end of a run, on condition that no event has come meanwhile. If one has come for one of its last `timeouts`, that
 * wait begins again instead: the code has done nothing since, so nobody has seen the timeout. Other events are reported.
 */
export async function endUnlessEventCame(
  { onError }: WorkerContext,
  journal: Journal,
  timeouts: readonly Step[],
  end: (edit: RunEdit) => void,
): Promise<void> {
  const { store, keys, job, id } = journal;
  let inbox: { readonly entries: readonly Entry<Message>[]; readonly revision: number } = {
    entries: [],
    revision: 0,
  };
  for (let tries = 1; ; tries++) {
    try {
      await journal.changeHead((edit) => {
        if (tries < MAX_TRIES) edit.requireInbox(inbox.entries.length, inbox.revision);
        end(edit);
      });
      break;
    } catch (error) {
      if (!(error instanceof RunLost) || tries === MAX_TRIES) throw error;
      const known = inbox.revision;
      inbox = await journal.retryCall(() => store.range<Message>(keys.inbox));
      if (!inbox.entries.some(({ revision }) => revision > known)) throw error;
    }
    const at = timeouts.findLastIndex((step) =>
      inbox.entries.some((event) => isFor(step, event, journal.revision)),
    );
    if (at < 0) continue;
    return journal.commit((edit) => {
      for (const { place } of timeouts.slice(at)) edit.deletePart(keys.steps + place);
      edit.map.delete(keys.frontier);
      edit.park(job, journal.head!, 0);
    });
  }
  // A cancelled run may leave events behind that it could have received.
  const names = inbox.entries
    .filter(({ revision }) => journal.head!.isCancelling !== true || revision > journal.revision)
    .flatMap(({ value }) => value.event ?? []);
  if (names.length === 0) return;
  const message =
    `the run has ended without receiving ${names.length} of its events, such as ` +
    `${JSON.stringify(names[0])}; inspect lists them. To receive all events, end the code with a loop of ` +
    'waitFor(event, { timeoutMs: 0 }). To let a sender detect this, pass the option untilReceived to send';
  onError(new CordwoodError('CONFLICT', message), { id });
}

/**
 * Whether an event should restart a wait that has timed out. An event that had missed a deadline before the
 * worker loaded the run stays late. A timeout of 0 is no deadline.
 */
function isFor(
  { record }: Step,
  { revision, value: { event } }: Entry<Message>,
  loadedRevision: number,
): boolean {
  const { events, startedMs, untilMs } = record!;
  return events!.includes(event!) && (revision > loadedRevision || untilMs === startedMs);
}
