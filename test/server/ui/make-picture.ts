/**
 * Makes docs/dashboard.png: the dashboard of three nodes that have been at work for some minutes.
 *
 * npm run docs:picture [-- MINUTES]
 */
import { statSync } from 'node:fs';
import path from 'node:path';
import type { Client } from '../../../lib/built-in/client.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { pause } from '../../support/until.ts';
import { root } from '../../support/root.ts';
import { TestBrowser } from './support/browser.ts';

const FILE = path.join(root, 'docs/dashboard.png');
const minutes = Number(process.argv[2] ?? 4);
const endMs = performance.now() + minutes * 60_000;
let isDone = false;

/** Adds jobs as an app at work would: in waves. */
async function work(client: Client, phase: number): Promise<void> {
  for (let i = 0; !isDone; i++) {
    const wave = 2 + Math.sin(performance.now() / 20_000 + phase);
    const queue = i % 20 === 0 ? 'invoices' : i % 7 === 0 ? 'webhooks' : i % 3 === 0 ? 'thumbnails' : 'mails';
    await client
      .queue(queue)
      .push(i)
      .catch(() => undefined);
    await pause(120 / wave);
  }
}

/** Nobody takes the invoices, and some webhooks fail. */
async function startWorkers(client: Client): Promise<void> {
  const options = { concurrency: 4, onError: (): void => undefined };
  await client.queue('webhooks').set({ maxTries: 1 });
  for (const name of ['mails', 'thumbnails']) void client.queue(name).work(() => pause(20), options);
  void client.queue<number>('webhooks').work(({ value }) => {
    if (value % 11 === 0) throw new Error('the receiver answered 502');
  }, options);
  await client.cron('* * * * *', { name: 'report' }, () => undefined);
}

const endings: (() => unknown)[] = [];
const cluster = await TestCluster.open();
try {
  const browser = await TestBrowser.start({ teardown: (action) => endings.push(action) });
  if (browser === null) throw new Error('there is no browser');
  const clients = await Promise.all([1, 2, 3].map(() => cluster.client()));
  await startWorkers(clients[0]!);
  const done = Promise.all(clients.map((client, i) => work(client, i / 3)));
  await pause((endMs - performance.now()) / 2);
  const leader = await cluster.leader();
  await leader.kill();
  leader.start();
  const asked = await cluster.settled();
  // The charts of the queues begin when the page is opened.
  const page = await browser.open(`${asked.url}/`, { viewport: { width: 1_100, height: 2_000 } });
  await pause(endMs - performance.now());
  const charts = page.locator('#history');
  await charts.waitFor();
  await pause(5_000);
  const { y, height } = (await charts.boundingBox())!;
  await page.screenshot({
    path: FILE,
    clip: { x: 0, y: 0, width: 1_100, height: Math.round(y + height + 40) },
  });
  isDone = true;
  await done;
  console.log(`${FILE}: ${Math.ceil(statSync(FILE).size / 1_024)} KiB`);
} finally {
  for (const end of endings) await end();
  await cluster.close();
}
