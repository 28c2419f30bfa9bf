// @shares-process
import { type EventEmitter, once } from 'node:events';
import t from '../support/tap.ts';
import { Client } from '../../lib/built-in/client.ts';
import { EventSource } from '../../lib/util/listeners.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';
import { until } from '../support/until.ts';

class News extends EventSource<{ news: number }> {
  publish(news: number): void {
    this.emitEvent('news', news);
  }
}

t.test('listeners are called until they are removed', async (t) => {
  const emitter = new News();
  const heard: string[] = [];
  const always = (event: number): void => void heard.push(`always ${event}`);
  const first = (event: number): void => void heard.push(`first ${event}`);
  const stop = emitter.on('news', always);
  emitter.on('news', always);
  emitter.once('news', first);
  emitter.publish(1);
  emitter.publish(2);
  t.strictSame(heard, ['always 1', 'first 1', 'always 2']);
  stop();
  emitter.on('news', first);
  emitter.off('news', first);
  emitter.once('news', first);
  emitter.off('news', first);
  emitter.publish(3);
  t.equal(heard.length, 3);
});

t.test('a listener that is removed during an event is not called any more', async (t) => {
  const emitter = new News();
  const second = (): void => {
    t.fail('it was removed');
  };
  emitter.on('news', () => emitter.off('news', second));
  emitter.on('news', second);
  emitter.publish(1);
});

t.test('events.once waits for events of clients and nodes', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const node = await cluster.leader();
  await until('the listeners to know the leader', () => node.leader);
  const client = Client.local(node);
  const unwanted = (): void => {
    t.fail('it was removed');
  };
  client.on('leader', unwanted);
  t.equal(client.off('leader', unwanted), client);
  // The types of Node ask for an `on` that returns the emitter.
  const waitFor = (source: unknown, name: string): Promise<unknown[]> => once(source as EventEmitter, name);
  t.match(await waitFor(client, 'connect'), [{ nodeId: 1 }]);
  const news = waitFor(node, 'leader');
  await cluster.stop(1);
  t.strictSame(await news, [null]);
});
