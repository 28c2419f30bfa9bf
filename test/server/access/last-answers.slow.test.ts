// What a client has taken off exists nowhere else: its answer arrives, whatever becomes of the client's right or the server.
import t, { type Test } from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { type Server, startServer } from '../../../lib/server.ts';
import { run } from '../../bin/support/run-command.ts';
import { until } from '../../support/until.ts';
import { HoldingNode } from '../support/holding-node.ts';
import { ask, errorOf } from '../support/http.ts';
import { AuthFile } from './support/auth-file.ts';

const holding = await HoldingNode.start(t);
const { real, node } = holding;
const local = Client.local(real);
t.teardown(() => local.close());

const file = new AuthFile(t);
file.write();

interface Taker {
  readonly name: string;
  readonly server: Server;
  readonly client: Client;
  readonly token: string;
  readonly headers: Readonly<Record<string, string>>;
}

/** Takes something off what has the name of the taker. Resolves to the value, or to an error. */
type Take = (taker: Taker, waitMs: number | undefined) => Promise<unknown>;

const post = (path: (name: string) => string): Take => {
  return async ({ name, server, headers }, waitMs) => {
    const answer = await ask(server.port, path(name), { body: JSON.stringify({ waitMs }), headers });
    return answer.status === 200 ? (JSON.parse(answer.text) as { value: unknown }).value : errorOf(answer);
  };
};

const overHttp: readonly Take[] = [
  post((name) => `/v1/stacks/${name}/pop`),
  post((name) => `/v1/queues/${name}/take`),
];
const withClient: readonly Take[] = [
  ({ client, name }, waitMs) => client.stack(name).pop({ waitMs }),
  async ({ client, name }, waitMs) => (await client.queue(name).take({ waitMs }))?.value,
];
const withNc: readonly Take[] = [
  async ({ name, server, token }, waitMs) => {
    const input = `pop ${name}${waitMs === undefined ? '' : ` --wait ${waitMs}ms`}\n`;
    const env = { CORDWOOD_TOKEN: token };
    const { stdout } = await run(['nc', '--json', '--timeout', '60000ms', server.address], { input, env });
    const reply = JSON.parse(stdout) as { readonly value?: unknown; readonly error?: unknown };
    return reply.error ?? reply.value;
  },
];
const ways = [...withNc, ...overHttp, ...withClient];

let names = 0;

/** Lets one client in for each way. */
async function enter(t: Test, ways: readonly Take[]): Promise<{ server: Server; takers: Taker[] }> {
  const tokens = ways.map(() => {
    const name = `taker-${++names}`;
    return { name, token: file.add(name, ['read', 'write']) };
  });
  file.write();
  const server = await startServer({ node, listen: { port: 0 }, auth: file.path });
  t.teardown(() => server.close());
  const takers = tokens.map(async ({ name, token }) => {
    const client = await Client.connect({ addresses: [server.address], token });
    t.teardown(() => client.close());
    const headers = { authorization: `Bearer ${token}` };
    // From here on, the client has a session, and so has the one of the server.
    await client.stack(`${name}-warm`).push(1);
    t.equal((await ask(server.port, '/sPop', { body: `${name}-warm`, headers })).text, '1\n');
    return { name, server, client, token, headers };
  });
  return { server, takers: await Promise.all(takers) };
}

async function fill({ name }: Pick<Taker, 'name'>): Promise<void> {
  await local.stack(name).push(name);
  await local.queue(name).push(name);
}

type End = (server: Server, takers: readonly Taker[]) => Promise<unknown>;

const losses: Readonly<Record<string, End>> = {
  'the client is no longer known': (server, takers) => {
    for (const { name } of takers) file.users[name]!.tokens = [];
    file.write();
    return server.reload();
  },
  'the right is taken away': (server, takers) => {
    for (const { name } of takers) file.users[name]!.rights = [];
    file.write();
    return server.reload();
  },
};
const stop: End = async (server) => void server.close();

for (const [title, end] of Object.entries({ ...losses, 'the server stops': stop })) {
  for (const waitMs of [undefined, 60_000]) {
    const what = waitMs === undefined ? 'what is taken' : 'what is taken after a wait';
    t.test(`${title}: ${what} arrives`, async (t) => {
      const { server, takers } = await enter(t, ways);
      for (const taker of takers) await fill(taker);
      holding.hold();
      const ncIsHeld = holding.untilHeld(withNc.length);
      const taken = takers.map(async (taker, i) => {
        // A held call would time out while the process of nc starts, so the other calls begin after that.
        if (i >= withNc.length) await ncIsHeld;
        return ways[i]!(taker, waitMs);
      });
      // Both requests over HTTP go through one client, which may send them together.
      await holding.untilHeld(ways.length);
      await end(server, takers);
      holding.release();
      t.strictSame(
        await Promise.all(taken),
        takers.map(({ name }) => name),
      );
    });
  }
}

for (const [title, end] of Object.entries({ ...losses, 'the server stops': stop })) {
  t.test(`${title}: who still waits is told, and takes nothing`, async (t) => {
    // A client of the library continues waiting at another node.
    const waiting = end === stop ? overHttp : ways;
    const before = real.metrics().takers;
    const { server, takers } = await enter(t, waiting);
    const taken = takers.map((taker, i) => waiting[i]!(taker, 60_000).catch((error: unknown) => error));
    await until('all to wait', () => real.metrics().takers === before + waiting.length);
    await end(server, takers);
    const code = end === stop ? 'SHUTTING_DOWN' : /^UNAUTH/;
    for (const answer of await Promise.all(taken)) t.match(answer, { code, outcome: 'not_applied' });
    for (const taker of takers) {
      await fill(taker);
      t.equal(await local.stack(taker.name).pop(), taker.name);
      t.match(await local.queue(taker.name).take(), { value: taker.name });
    }
  });
}

t.test('a signal ends a wait, and no command that has begun', async (t) => {
  const client = Client.local(node);
  t.teardown(() => client.close());
  await client.stack('signalled').push('value');
  const ending = new AbortController();
  holding.hold();
  const popped = client.stack('signalled').pop({ waitMs: 60_000, signal: ending.signal });
  await holding.untilHeld(1);
  ending.abort();
  holding.release();
  t.equal(await popped, 'value');

  const leaving = new AbortController();
  const before = real.metrics().takers;
  const waiting = client.stack('signalled').pop({ waitMs: 60_000, signal: leaving.signal });
  await until('it to wait', () => real.metrics().takers === before + 1);
  leaving.abort();
  await t.rejects(waiting, { code: 'ABORTED', outcome: 'not_applied' });
});
