// How many copies a write needs, and in how many zones, is set over HTTP. Everything that tells about it says the same.
import t from '../../support/tap.ts';
import type { Finding } from '../../../lib/util/finding.ts';
import type { MembersView } from '../../../lib/node/8-api/status/status.ts';
import type { Overview } from '../../../lib/server/overview/overview.ts';
import { CommandHost } from '../../bin/support/run-command.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { until } from '../../support/until.ts';
import { ask, errorOf, type HttpAnswer } from '../support/http.ts';

const cluster = await TestCluster.start(t, { nodes: 4 });
const host = new CommandHost();
t.teardown(() => host.close());
await cluster.leader();
// The leader rejects a change of the quorum until it has heard from every member.
await cluster.converged();
const leader = await cluster.leader();
const [asked, ...far] = cluster.nodes.filter((node) => node !== leader);
const { clientPort: port, address } = asked!;

const set = (body: object): Promise<HttpAnswer> =>
  ask(port, '/v1/admin/set', {
    body: JSON.stringify(body),
    headers: { 'content-type': 'application/json' },
  });
const get = async <T>(path: string): Promise<T> => JSON.parse((await ask(port, path)).text) as T;
const quorumText = async (): Promise<string> => (await get<MembersView>('/v1/members')).quorum.text;

// The leader and the node that is asked are in one zone, the two others in another.
const members = cluster.nodes.map((node) => ({ id: node.id, zone: far.includes(node) ? 'far' : 'near' }));

t.test('quorum settings can be set, and are visible on all nodes', async (t) => {
  const before = await quorumText();
  t.match(before, /^a write needs 3 copies, an election 3 of 4 votes/);
  const dry = await set({ members, copies: 2, zones: 2, dryRun: true });
  const steps = [...members.map(({ id, zone }) => `node ${id} is in zone ${zone}`), /from 3 to 2/, /^verify/];
  t.match(JSON.parse(dry.text), { plan: { steps } }, dry.text);
  t.equal(await quorumText(), before, 'a dry run changes nothing');
  t.equal((await set({ members, copies: 2, zones: 2 })).status, 200);

  const text =
    'a write needs 2 copies in 2 zones, an election 3 of 4 votes, a read 2 answers; any one voter may fail';
  await until('all nodes to know', async () => (await quorumText()) === text);
  const view = await get<MembersView>('/v1/members');
  t.match(view.quorum, { copies: 2, zones: 2, isMajority: false, votes: 3, answers: 2 });
  t.strictSame(
    view.members.map(({ id, zone }) => ({ id, zone })),
    members,
  );
  const { findings } = await get<{ findings: Finding[] }>('/v1/explain');
  t.equal(findings.find(({ code }) => code === 'QUORUM')?.message, text);
  t.ok((await host.run(['members', '--addr', address])).stdout.includes(`quorum\t${text}\n`));
  t.ok((await host.run(['explain', '--addr', address])).stdout.includes(text));
  const overview = await get<Overview>('/v1/overview');
  t.strictSame(overview.quorum, view.quorum);
  t.match(
    overview.nodes.map(({ zone }) => zone),
    members.map(({ zone }) => zone),
  );
});

t.test('impossible settings are refused, with a suggestion', async (t) => {
  for (const [body, message] of [
    [{ copies: 5 }, /use --copies 4/],
    [{ copies: 1 }, /use --copies 2/],
    [{ zones: 3 }, /the voters are in (far, near|near, far)/],
    [{ copies: 'most' }, /copies/],
    [{ copies: 2.5 }, /copies/],
  ] as const) {
    const answer = await set(body);
    t.equal(answer.status, 400, JSON.stringify(body));
    t.match(errorOf(answer).message, message);
  }
  t.match(await quorumText(), /2 copies in 2 zones/);
});

t.test('while a required zone is missing, the overview reports it until the number is reduced', async (t) => {
  for (const node of far) await node.kill();
  const overview = await until('the loss of the zone', async () => {
    const news = await get<Overview>('/v1/overview');
    return news.health.canWrite ? null : news;
  });
  t.match(overview.mayFail, { voters: 0, besidesLeader: 0, text: '1 more must come back, in another zone' });
  t.match(overview.health, { canRead: true, sentence: /^Reads work, but writes do not/ });
  const { stdout } = await host.run(['explain', '--addr', address]);
  t.match(
    stdout,
    /: they need 2 copies in 2 zones, and only nodes .* in near\. To .* member set --zones 1$/m,
  );
  const lower = await set({ zones: 1 });
  t.equal(lower.status, 200, lower.text);
  const push = await ask(port, '/sPush', { body: 'jobs,1' });
  t.equal(push.status, 200, push.text);
  const again = await until('writes', async () => {
    const news = await get<Overview>('/v1/overview');
    return news.health.canWrite ? news : null;
  });
  t.equal(again.mayFail.text, 'the leader must not fail until 1 more comes back');
});
