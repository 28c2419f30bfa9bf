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

const WIDTH = 1_100;
const endings: (() => unknown)[] = [];
const cluster = await TestCluster.open({ nodes: 5, proxied: true });
try {
  const browser = await TestBrowser.start({ teardown: (action) => endings.push(action) });
  if (browser === null) throw new Error('there is no browser');
  const isolated = await isolateLeader(cluster);
  const page = await browser.open(`${isolated.url}/ui/#raft`, { viewport: { width: WIDTH, height: 1_400 } });
  await pause(3_000);
  const top = (await page.locator('#page h1').boundingBox())!.y - 8;
  const bottom = (await page.locator('.raft-columns').boundingBox())!.y - 8;
  const clip = { x: 0, y: top, width: WIDTH, height: bottom - top };
  await page.screenshot({ path: path.join(root, 'docs/raft-page.png'), clip });
} finally {
  for (const end of endings) await end();
  await cluster.close();
}
