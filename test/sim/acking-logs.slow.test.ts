import t from 'tap';
import { runSeeds } from './support/seeds.ts';

// Stories in which the followers' logs tell the leader what is durable, as they do in production (`hasAckingLogs`).
const FROM = 1_000_000_000;

t.test('random runs of cores keep all rules when logs acknowledge writes themselves', async (t) => {
  const happened = await runSeeds(t, 'core', FROM, 600);
  t.ok(happened.get('logAcks')! > 600 * 20, `${happened.get('logAcks')} acks of logs`);
});

t.test('random runs of clusters keep all rules when logs acknowledge writes themselves', async (t) => {
  const happened = await runSeeds(t, 'cluster', FROM, 60);
  t.ok(happened.get('acks of logs')! > 60 * 20, `${happened.get('acks of logs')} acks of logs`);
});
