// @shares-process
// Follows the manual's triggers as KEDA's metrics-api scaler does: a GET with a bearer token, status 200, and a number at a GJSON path.
import { once } from 'node:events';
import { connect } from 'node:net';
import { parse } from 'yaml';
import t from '../support/tap.ts';
import { Client } from '../../lib/index.ts';
import { section } from '../docs/support/fences.ts';
import { AuthFile } from '../server/access/support/auth-file.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';
import { until } from '../support/until.ts';

interface Trigger {
  readonly type: string;
  readonly metadata: { readonly url: string; readonly valueLocation: string; readonly authMode: string };
}

interface Listing {
  readonly stacks: readonly { readonly name: string; readonly size: number }[];
}

/** What GJSON makes of these paths. `[a,b]` leaves out a path that finds nothing, and `!0` is a literal. */
const PATHS: Readonly<Record<string, (body: Listing) => number>> = {
  '[stacks.#(name=="work").size,!0].0': ({ stacks }) => stacks.find(({ name }) => name === 'work')?.size ?? 0,
  'stacks.#': ({ stacks }) => stacks.length,
};

t.test("the manual's triggers follow a list from its first value to its last", async (t) => {
  const { triggers } = parse(section('docs/monitoring.md', 'Scale workers with KEDA').blocks[0]!.code) as {
    triggers: Trigger[];
  };
  for (const trigger of triggers) t.has(trigger, { type: 'metrics-api', metadata: { authMode: 'bearer' } });
  const file = new AuthFile(t);
  const [ofKeda, token] = [file.add('keda', ['read']), file.add('app', ['read', 'write'])];
  file.write();
  const { port } = await serveOneNode(t, { auth: file.path });
  const poll = (): Promise<number[]> =>
    Promise.all(
      triggers.map(async ({ metadata: { url, valueLocation } }) => {
        const { pathname, search } = new URL(url);
        const headers = { authorization: `Bearer ${ofKeda}` };
        const response = await fetch(`http://127.0.0.1:${port}${pathname}${search}`, { headers });
        if (response.status !== 200) throw new Error(`${pathname}: api returned ${response.status}`);
        return PATHS[valueLocation]!((await response.json()) as Listing);
      }),
    );
  const redis = connect(port, '127.0.0.1');
  t.teardown(() => void redis.destroy());
  const send = (line: string): Promise<unknown> => (redis.write(`${line}\r\n`), once(redis, 'data'));
  await send(`AUTH ${token}`);
  await using client = await Client.connect({ addresses: [`127.0.0.1:${port}`], token });
  t.strictSame(await poll(), [0, 0], 'before the first push');

  await Promise.all(
    ['work/failed', 'workshop', 'work/ann/1'].map((name) => client.stack(name).pushMany([1, 2])),
  );
  await send('LPUSH work a b c');
  t.strictSame(await poll(), [3, 0]);
  await send('LPOP work 3');
  t.equal(await client.stack('work').exists(), false);
  t.strictSame(await poll(), [0, 0], 'an emptied list');

  const stopping = new AbortController();
  let finish: (() => void) | undefined;
  await client.stack('work').push(1);
  const working = client
    .stack('work')
    .work(() => new Promise<void>((resolve) => (finish = resolve)), { signal: stopping.signal });
  await until('the value is in progress', () => finish !== undefined);
  t.strictSame(await poll(), [0, 1]);
  finish!();
  await until('an idle worker counts for nothing', async () => (await poll()).join() === '0,0');
  stopping.abort();
  await working;
});
