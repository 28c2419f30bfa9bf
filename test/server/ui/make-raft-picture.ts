/**
 * Makes docs/raft-page.png: five nodes, one of which is an isolated former leader with an uncommitted push.
 *
 * node test/server/ui/make-raft-picture.ts
 */
import path from 'node:path';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { root } from '../../support/root.ts';
import { pause } from '../../support/until.ts';
import { TestBrowser } from './support/browser.ts';
import { isolateLeader } from './support/isolated-leader.ts';

const WIDTH = 1_200;
const endings: (() => unknown)[] = [];
const cluster = await TestCluster.open({ nodes: 5, proxied: true });
try {
  const browser = await TestBrowser.start({ teardown: (action) => endings.push(action) });
  if (browser === null) throw new Error('there is no browser');
  const isolated = await isolateLeader(cluster);
  const connected = cluster.nodes.find((node) => node !== isolated)!;
  const page = await browser.open(`${connected.url}/ui/#raft`, { viewport: { width: WIDTH, height: 1_400 } });
  await page.getByLabel('Stack name').fill('1');
  await page.locator('.pile li').first().waitFor();
  await page.getByLabel('Text to push').fill('50');
  await page.getByRole('button', { name: 'Push' }).click();
  await page.getByText('The stack now has').waitFor();
  await pause(3_000);
  const top = (await page.locator('#page h1').boundingBox())!.y - 8;
  const bottom = (await page.locator('.raft-columns').boundingBox())!.y - 8;
  const clip = { x: 0, y: top, width: WIDTH, height: bottom - top };
  await page.screenshot({ path: path.join(root, 'docs/raft-page.png'), clip });
} finally {
  for (const end of endings) await end();
  await cluster.close();
}
