// The dashboard on a small screen, in the dark, with the keyboard, and for a screen reader, on the worst of days.
import t from '../../../support/tap.ts';
import type { Page } from 'playwright-core';
import { startServer } from '../../../../lib/server.ts';
import { until } from '../../../support/until.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { badDay } from '../support/bad-day.ts';
import { TestBrowser } from '../support/browser.ts';

const browser = await TestBrowser.start(t);
const server = await startServer({ node: new FakeNode(), listen: { port: 0 } });
t.teardown(() => server.close());

async function open(width: number, colorScheme: 'light' | 'dark'): Promise<Page> {
  const page = await browser!.open('about:blank', { viewport: { width, height: 740 }, colorScheme });
  await page.routeWebSocket(/\/v1\/live/, (socket) => {
    const figures = Object.fromEntries(['writes', 'commitMs', 'syncMs'].map((name) => [name, 1e9]));
    const newest = { time: Math.floor(Date.now() / 1_000) * 1_000, figures };
    const send = (): void => socket.send(JSON.stringify({ type: 'overview', overview: badDay(), newest }));
    const ticks = setInterval(send, 1_000);
    socket.onClose(() => clearInterval(ticks));
    t.teardown(() => clearInterval(ticks));
    send();
  });
  await page.goto(`http://${server.address}/ui/`);
  await page.getByRole('heading', { name: 'No leader is known' }).waitFor();
  for (const summary of await page.locator('summary').all()) await summary.click();
  return page;
}

/** Returns the contrast of each colour of texts with each colour behind them (WCAG 2.2, 1.4.3). */
const CONTRASTS = `(() => {
  const canvas = new OffscreenCanvas(1, 1).getContext('2d', { willReadFrequently: true });
  const luminance = (name) => {
    canvas.fillStyle = getComputedStyle(document.documentElement).getPropertyValue(name);
    canvas.fillRect(0, 0, 1, 1);
    const [r, g, b] = [...canvas.getImageData(0, 0, 1, 1).data].map((value) => {
      const part = value / 255;
      return part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4;
    });
    return 0.2126 * r + 0.7152 * g + 0.0722 * b;
  };
  return ['--ink', '--soft', '--accent', '--warning', '--problem'].flatMap((text) =>
    ['--paper', '--raised', '--tint'].map((behind) => {
      const [light, dark] = [luminance(text), luminance(behind)].sort((a, b) => b - a);
      return [text + ' on ' + behind, (light + 0.05) / (dark + 0.05)];
    }),
  );
})()`;

for (const [width, scheme] of [
  [360, 'light'],
  [360, 'dark'],
  [1_200, 'light'],
] as const)
  t.test(`${width} pixels, ${scheme}`, { skip: browser === null && 'there is no browser' }, async (t) => {
    const page = await open(width, scheme);
    t.equal(
      await page.evaluate('document.documentElement.scrollWidth - innerWidth'),
      0,
      'nothing sticks out',
    );
    const contrasts: [string, number][] = await page.evaluate(CONTRASTS);
    for (const [what, ratio] of contrasts) t.ok(ratio >= 4.5, `${what}: ${ratio.toFixed(1)}`);

    const tree = await page.locator('body').ariaSnapshot();
    t.match(tree, /Problem/, 'a word says what the colour says');
    t.match(tree, /1[01][\d.]* Gi?B paged 10\d Mi?B cached 512 cache misses/);
    const nameless = tree
      .split('\n')
      .filter((line) => /- (button|link|textbox|slider|checkbox|table)( \[.*\])?:?$/.test(line));
    t.strictSame(nameless, [], 'everything that can be used has a name');
    t.equal(
      await page.locator('b, i, script:not([src])').filter({ hasText: 'xxx' }).count(),
      0,
      'texts stay texts',
    );
    const links = await page
      .locator('a')
      .evaluateAll((all) => all.map((a) => (a as { protocol?: string }).protocol));
    t.ok(links.every((protocol) => protocol === 'http:'));

    const moment = page.getByRole('status').filter({ hasText: /^(now|\d\d:\d\d:\d\d)$/ });
    await page.getByLabel('Point in time').press('ArrowLeft');
    t.match(await moment.textContent(), /^\d/, 'the figures of an earlier moment');
    await page.getByLabel('Point in time').press('End');
    t.equal(await moment.textContent(), 'now');

    const controls = await page.locator('main :is(a, button, input, summary):visible').count();
    const reached = new Set<unknown>();
    for (let i = 0; i < controls + 10; i++) {
      await page.keyboard.press('Tab');
      reached.add(
        await page.evaluate(
          `[...document.querySelectorAll('main :is(a, button, input, summary)')].indexOf(document.activeElement)`,
        ),
      );
    }
    reached.delete(-1);
    t.equal(reached.size, controls, 'the keyboard gets everywhere, also while news come in');
    await page.context().close();
    t.strictSame(browser!.faults, []);
  });

t.test(
  'the browser reports violations of the page’s policy',
  { skip: browser === null && 'there is no browser' },
  async (t) => {
    const page = await browser!.open(`http://${server.address}/ui/`);
    t.strictSame(browser!.faults, []);
    await page.evaluate(`document.body.setAttribute('style', 'color: red')`);
    await until('a report', () => browser!.faults.some((fault) => fault.includes('Content Security Policy')));
    browser!.faults.length = 0;
  },
);
