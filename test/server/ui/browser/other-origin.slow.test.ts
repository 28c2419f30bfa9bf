// What a page of somebody else can do, in a real browser, with a node that its visitor can reach: nothing.
import { once } from 'node:events';
import { createServer } from 'node:http';
import t from '../../../support/tap.ts';
import { startServer } from '../../../../lib/server.ts';
import type { Ending } from '../../../support/ending.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { AuthFile } from '../../access/support/auth-file.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { REBOUND_HOST, TestBrowser } from '../support/browser.ts';

const browser = await TestBrowser.start(t);
const skip = browser === null && 'there is no browser';
const file = new AuthFile(t);
const token = file.add('ops', ['read', 'write', 'admin', 'backup', 'metrics']);
file.write();

async function serveStrangePage(t: Ending): Promise<{ port: number; close: () => Promise<void> }> {
  const server = createServer((_request, response) => {
    response.setHeader('content-type', 'text/html');
    response.end('<!doctype html><title>A page of somebody else</title>');
  });
  const [port] = (await freePorts(1)) as [number];
  await once(server.listen(port, '127.0.0.1'), 'listening');
  const close = async (): Promise<void> => {
    if (!server.listening) return;
    const closed = once(server, 'close');
    server.close();
    server.closeAllConnections();
    await closed;
  };
  t.teardown(close);
  return { port, close };
}

const { port: strangePort } = await serveStrangePage(t);

/** Tries every way that a page has, at the node of the address. Resolves to what the page got to see. */
const ATTACK = `async (node) => {
  const settled = (element, place) => new Promise((resolve) => {
    element.onload = () => resolve('loaded');
    element.onerror = () => resolve('refused');
    document.body.append(element);
    place?.();
  });
  const make = (tag, fields) => Object.assign(document.createElement(tag), fields);
  for (const enctype of ['text/plain', 'application/x-www-form-urlencoded', 'multipart/form-data']) {
    const form = make('form', { action: node + '/sPush', method: 'post', enctype, target: enctype });
    form.append(make('input', { name: 'jobs,form', value: '1' }));
    document.body.append(form);
    await settled(make('iframe', { name: enctype }), () => form.submit());
  }
  const read = (path, options) => fetch(node + path, { credentials: 'include', ...options })
    .then((answer) => answer.type === 'opaque' ? 'opaque' : answer.status, () => 'refused');
  const post = { method: 'POST', body: 'jobs,fetch' };
  const json = { ...post, headers: { 'content-type': 'application/json' } };
  const live = new Promise((resolve) => {
    const socket = new WebSocket(node.replace('http', 'ws') + '/v1/live');
    socket.onmessage = () => resolve('news');
    socket.onclose = () => resolve('refused');
  });
  return {
    blind: await read('/sPush', { ...post, mode: 'no-cors' }),
    fetched: [await read('/sPush', post), await read('/v1/stacks/jobs/push', json), await read('/v1/status')],
    socket: await live,
    image: await settled(make('img', { src: node + '/v1/status' })),
    script: await settled(make('script', { src: node + '/v1/status' })),
  };
}`;

for (const hasCookie of [false, true])
  for (const host of ['127.0.0.1', 'localhost'])
    t.test(`a page of ${host}, ${hasCookie ? 'with' : 'without'} a cookie`, { skip }, async (t) => {
      const node = new FakeNode();
      // Without a cookie nobody checks identities, so only the origin is in the way.
      const server = await startServer({ node, listen: { port: 0 }, ...(hasCookie && { auth: file.path }) });
      t.teardown(() => server.close());
      const url = `http://127.0.0.1:${server.port}`;
      const page = await browser!.open(`${url}/ui/`);
      if (hasCookie) {
        await page.getByLabel('Token').fill(token);
        await page.keyboard.press('Enter');
        await page.getByRole('button', { name: 'Log out' }).waitFor();
      }
      await page.goto(`http://${host}:${strangePort}/`);
      const seen = await page.evaluate(`(${ATTACK})(${JSON.stringify(url)})`);
      t.match(seen, { blind: 'opaque', fetched: ['refused', 'refused', 'refused'], socket: 'refused' });
      t.match(seen, { image: 'refused', script: 'refused' });
      t.equal(node.commandsApplied, 0);

      await page.evaluate(`new Promise((resolve) => {
        const frame = document.createElement('iframe');
        frame.src = ${JSON.stringify(`${url}/ui/`)};
        frame.onload = resolve;
        document.body.replaceChildren(frame);
      })`);
      const framed = page.frames().at(-1)!;
      t.not(framed, page.mainFrame());
      t.equal(await framed.locator('main, form').count(), 0, 'the dashboard is in no frame');
    });

t.test('a page under a name that was redirected to the node is refused', { skip }, async (t) => {
  const before = await serveStrangePage(t);
  const url = `http://${REBOUND_HOST}:${before.port}`;
  const page = await browser!.open(`${url}/`);
  await before.close();
  // For the browser, its page and the node have the same origin now.
  const node = new FakeNode();
  const server = await startServer({ node, listen: { port: before.port } });
  t.teardown(() => server.close());
  const statuses = await page.evaluate(`Promise.all([
    fetch('/sPush', { method: 'POST', body: 'jobs,1' }), fetch('/v1/status'),
  ].map(async (answer) => (await answer).status))`);
  t.strictSame(statuses, [403, 403]);
  t.equal(node.commandsApplied, 0);
  await page.goto(`${url}/ui/`);
  t.match(await page.locator('#verdict:has(h1)').textContent(), /--allow-host/);
});
