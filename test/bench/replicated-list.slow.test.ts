import { Redis } from 'ioredis';
import t from '../support/tap.ts';
import { installed } from '../../bench/peers/peer-process.ts';
import { startRedisGroup } from '../../bench/peers/stores/redis-server.ts';
import { ReplicatedList } from '../../bench/peers/stores/replicated-list.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';

const skip = installed('redis-server') === null && 'it needs redis-server';

t.test('the writes of one tick share a WAIT, and resolve once a replica has them', { skip }, async (t) => {
  const group = (await startRedisGroup(testDir(t), 2))!;
  const [redis, observer] = [new Redis(group.port, '127.0.0.1'), new Redis(group.port, '127.0.0.1')];
  t.teardown(() => {
    redis.disconnect();
    observer.disconnect();
    return group.kill();
  });
  const list = new ReplicatedList(redis);
  const replicas = group.pids.slice(1);
  for (const pid of replicas) process.kill(pid, 'SIGSTOP');
  let resolved = 0;
  const calls = [list.lpush('a', 'birch'), list.lpush('a', 'oak'), list.lpop('a')].map((call) =>
    call.finally(() => resolved++),
  );
  await until('the primary to run the writes', async () => (await observer.llen('a')) === 1);
  t.match(await observer.info('clients'), /^blocked_clients:1\s/m);
  t.equal(resolved, 0);

  process.kill(replicas[0]!, 'SIGCONT');
  t.strictSame(await Promise.all(calls), [1, 2, 'oak']);
  t.match(await observer.info('commandstats'), /^cmdstat_wait:calls=1,/m);

  await observer.set('text', 'not a list');
  await t.rejects(list.lpush('text', 'birch'), /WRONGTYPE/);
});
