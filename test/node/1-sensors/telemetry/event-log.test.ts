// @shares-process
import t from '../../../support/tap.ts';
import { EventLog } from '../../../../lib/node/1-sensors/telemetry/event-log.ts';

t.test('repeated refusals are counted, and do not push out elections', async (t) => {
  let now = 1_000;
  const events = new EventLog({ wallNow: () => now });
  events.add('leader', 'node 1 leads', 1);
  events.add('leader', 'node 1 leads', 1);
  for (let i = 0; i < 1_000; i++) {
    now += 10;
    events.add('refusal', 'node 2 refuses node 1');
    events.add('login', `from ${i}`);
  }
  const list = events.list();
  t.match(list.slice(0, 2), [
    { kind: 'leader', about: 1 },
    { kind: 'leader', times: 1 },
  ]);
  t.match(
    list.filter(({ kind }) => kind === 'refusal'),
    [{ times: 1_000, time: now }],
  );
  t.ok(list.length < 100);
  t.equal(list.at(-1)!.time, now, 'the newest comes last');
});
