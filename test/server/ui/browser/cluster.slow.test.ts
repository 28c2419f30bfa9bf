// The dashboard of a real cluster, in a real browser: what people see and do, and what happens while they look.
import t from '../../../support/tap.ts';
import { TestCluster } from '../../../support/cluster/test-cluster.ts';
import { until } from '../../../support/until.ts';
import { TestBrowser } from '../support/browser.ts';

/**
 * A node that pauses for an election timeout loses its leadership, or makes the leader refuse a change. A busy disk causes
 * such pauses with the default.
 */
const ARGS = ['--election-timeout-ms', '4000'];

const browser = await TestBrowser.start(t);

t.test('a cluster of three is shown', { skip: browser === null && 'there is no browser' }, async (t) => {
  const cluster = await TestCluster.start(t, { args: ARGS });
  const client = await cluster.client();
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  const page = await browser!.open(`${follower.url}/`);
  t.equal(page.url(), `${follower.url}/ui/`, 'a browser that opens / gets here');

  const rows = page.getByRole('row', { name: /^Node \d/ });
  const row = (id: number) => page.getByRole('row', { name: new RegExp(`^Node ${id}\\b`) });
  const button = (name: string | RegExp) => page.getByRole('button', { name });
  const allConnected = () =>
    until('the leader to reach all nodes', async () =>
      (await (await cluster.leader()).status())?.peers.every(({ connected }) => connected),
    );
  /** Returns the text with which a change has ended: its success, or the reason for its failure. */
  const outcome = async (): Promise<string | null> => {
    const dialog = page.getByRole('dialog');
    await dialog.getByRole('button', { name: 'Close' }).waitFor();
    return dialog.locator('p').first().textContent();
  };
  await row(leader.id).getByText('Leader').waitFor();
  t.equal(await rows.count(), 3);

  await t.test('leadership can be transferred with the keyboard alone', async (t) => {
    const heir = cluster.nodes.find((node) => node !== leader && node !== follower)!;
    await allConnected();
    await button(new RegExp(`^Change node ${heir.id}`)).focus();
    await page.keyboard.press('Enter');
    await button(`Make node ${heir.id} the leader …`).focus();
    await page.keyboard.press('Enter');
    const confirm = button(new RegExp(`^Make node ${heir.id} the leader$`));
    await page.getByLabel(/^Type/).focus();
    await page.keyboard.type(String(leader.id));
    t.ok(await confirm.isDisabled(), 'another number does nothing');
    await page.keyboard.press('Enter');
    await page.keyboard.press('Backspace');
    await page.keyboard.type(String(heir.id));
    await page.keyboard.press('Enter');
    t.equal(await outcome(), 'Done.');
    await page.keyboard.press('Escape');
    await row(heir.id).getByText('Leader').waitFor();
    t.equal((await heir.status())?.role, 'leader');
    t.equal(await rows.getByText('Leader').count(), 1);
  });

  await t.test('the dashboard shows the requirements of a write, an election and a read', async (t) => {
    const needs = page.getByRole('list', { name: 'Quorums and replication' }).getByRole('listitem');
    const isSo = async (texts: readonly string[]): Promise<boolean> =>
      texts.join() === (await needs.allTextContents()).join();
    await until('those of a majority', () =>
      isSo(['Write quorum: 2 copies', 'Election quorum: 2 of 3 votes', 'Read quorum: 2 nodes']),
    );
    const members = cluster.nodes.map(({ id }) => ({ id, zone: id === follower.id ? 'b' : 'a' }));
    await client.admin.set({ members, copies: 3, zones: 2 });
    await until('the new ones', () =>
      isSo(['Write quorum: 3 copies in 2 zones', 'Election quorum: 2 of 3 votes', 'Read quorum: 2 nodes']),
    );
    await page.getByText('None may fail.').waitFor();
    t.match(await row(follower.id).textContent(), /zone b/);
    await client.admin.set({ copies: 'majority', zones: 1 });
    await page.getByText('One more may fail.').waitFor();
  });

  await t.test('a stack can be shown and dropped', async (t) => {
    const name = '<img src=x onerror=alert(1)>\u202e';
    await client.stack(name).push('<script>alert(2)</script>');
    await client.stack('other').push(1);
    await page.reload();
    const found = page.getByRole('list', { name: 'Stacks' }).getByRole('button', { name: '<img' });
    await found.click();
    t.equal(await found.count(), 1);
    t.equal(await page.getByLabel('Value').count(), 0, 'no value is shown automatically');
    await button('Top').click();
    t.equal(await page.getByLabel('Value').textContent(), '"<script>alert(2)</script>"');
    await client.stack(name).pushMany([['a,"]', 1], ...Array(20).keys()]);
    await button('Show all values').click();
    await page.getByText('Index 19').waitFor();
    t.equal(await page.getByLabel('Value').first().textContent(), '19');
    await client.stack(name).push('later');
    await button('Next page').click();
    await page.getByText('Index 21').waitFor();
    t.strictSame(await page.getByLabel('Value').allTextContents(), [
      JSON.stringify(['a,"]', 1], null, 2),
      '"<script>alert(2)</script>"',
    ]);
    t.equal(await button('Next page').count(), 0);
    await button('Reload from the top').click();
    await page.getByText('Index 19').waitFor();
    await client.stack(name).trim(5);
    await button('Next page').click();
    const dialog = page.getByRole('dialog');
    const alert = dialog.getByRole('alert');
    t.match(await alert.textContent(), /read the range again/);
    const frame = (await dialog.boundingBox())!;
    for (const element of [alert, button('Start again from the top')]) {
      const { y, height } = (await element.boundingBox())!;
      t.ok(y >= frame.y && y + height <= frame.y + frame.height, 'it is visible without scrolling');
    }
    await button('Start again from the top').click();
    await alert.waitFor({ state: 'detached' });
    t.equal(await page.getByLabel('Value').count(), 5);
    // The drop carries the size that was shown, and is refused if that is still the size from before the trim.
    await until('the confirmation to name the present size', async () => {
      await button('Drop this stack …').click();
      await page.getByLabel(/^Type/).waitFor();
      if (await page.getByText('The stack and its 5 values').isVisible()) return true;
      await button('Do nothing').click();
      return false;
    });
    t.ok(await button('Drop the stack').isDisabled());
    await page.getByLabel(/^Type/).fill(name);
    await button('Drop the stack').click();
    await page.getByText('The stack was dropped.').waitFor();
    await page.keyboard.press('Escape');
    await t.rejects(client.stack(name).size(), { code: 'NOT_FOUND' });
    t.equal(await client.stack('other').size(), 1);
  });

  await t.test('when the leader is killed, the next one is shown', async (t) => {
    const old = await cluster.leader();
    await old.kill();
    const killedMs = performance.now();
    const next = await cluster.settled(old);
    await row(next.id).getByText('Leader').waitFor();
    t.comment(`shown after ${Math.round(performance.now() - killedMs)} ms`);
    await row(old.id).getByText('Unreachable').waitFor();
    // On a busy machine there may be another election, and each row is as recent as its node's last answer.
    await t.resolves(until('one leader', async () => (await rows.getByText('Leader').count()) === 1));
    old.start();
    await row(old.id).getByText('Follower').waitFor();
  });

  await t.test('the page shows that its own node has stopped', async (t) => {
    await follower.kill();
    await page.getByRole('heading', { name: `No response from node ${follower.id} since` }).waitFor();
    t.match(await page.title(), /^\?/);
    t.equal(await button(/^Change/).count(), 0, 'nothing can be changed meanwhile');
    const links = page.getByRole('navigation', { name: 'Other nodes' }).getByRole('link');
    const running = cluster.nodes.filter((node) => node !== follower);
    const { clusterIdentity } = (await (await fetch(`${running[0]!.url}/v1/status`)).json()) as {
      clusterIdentity: string;
    };
    const others = running.map(({ url }) => `${url}/ui/?cluster=${clusterIdentity}`);
    t.strictSame(
      await links.evaluateAll((all) => all.map((link) => (link as { href?: string }).href)),
      others,
    );
    follower.start();
    await page.getByRole('heading', { name: 'No response' }).waitFor({ state: 'detached' });
    await rows.getByText('Leader').waitFor();
  });

  await t.test('the page shows that there is no majority', async (t) => {
    const others = cluster.nodes.filter((node) => node !== follower);
    await Promise.all(others.map((node) => node.kill()));
    await page.getByText('Writes unavailable · reads unavailable').waitFor();
    await page.getByRole('heading', { name: 'What to do' }).waitFor();
    await page.getByText('Start the unreachable nodes').first().waitFor();
    t.equal(
      await page.getByText('cordwood local start').count(),
      0,
      'these nodes were not started by local up',
    );
    t.match(await page.title(), /^✕/);
    for (const node of others) node.start();
    await rows.getByText('Leader').waitFor();
    await page.getByText('Writes unavailable').waitFor({ state: 'detached' });
  });

  await t.test('a node that waits to join comes with a command to copy', async () => {
    const waiting = await cluster.add([]);
    const note = page.locator('details', { hasText: /cordwood member add 4 .*--addr/ }).first();
    await note.locator('summary').first().click();
    await note.getByRole('button', { name: 'Copy' }).first().click();
    await page.getByText('Copied').first().waitFor();
    await cluster.remove(waiting);
  });

  await t.test(
    'an update of the findings keeps the notes open, and the confirmation of a copy',
    async (t) => {
      // This renders made-up findings, because a test cannot choose when the warnings of a real cluster end.
      const seen = await page.evaluate(`(async () => {
      const [{ render }, { findingsView }] = await Promise.all([import('/ui/element.js'), import('/ui/verdict.js')]);
      const finding = (level, command) => ({ level, code: command, node: 1, message: 'm', since: null, steps: [], command });
      const [note, warning] = [finding('info', 'first'), finding('warning', 'second')];
      const section = document.body.appendChild(document.createElement('section'));
      render(section, findingsView({ findings: [note] }));
      section.querySelector('summary').click();
      section.querySelector('button').click();
      const seen = [[warning, note], [note]].map((findings) => {
        render(section, findingsView({ findings }));
        const statuses = [...section.querySelectorAll('[role=status]')].map((status) => status.textContent);
        return [section.querySelector('details').open, ...statuses];
      });
      section.remove();
      return seen;
    })()`);
      t.strictSame(seen, [
        [true, '', 'Copied'],
        [true, 'Copied'],
      ]);
    },
  );

  await t.test('a node can be removed after its plan is shown', async (t) => {
    const { id } = cluster.nodes.find((node) => node !== follower)!;
    await allConnected();
    await button(new RegExp(`^Change node ${id}`)).click();
    await button(`Remove node ${id} permanently …`).click();
    await page.getByLabel(/^Type/).waitFor();
    t.ok((await page.getByRole('dialog').getByRole('listitem').count()) > 0, 'the plan has steps');
    t.equal((await follower.status())?.config.voters.length, 3, 'nothing has happened yet');
    await page.getByLabel(/^Type/).fill(String(id));
    await button(`Remove node ${id} permanently`).click();
    t.equal(await outcome(), 'Done.');
    await until('two nodes', async () => (await rows.count()) === 2);
  });
  t.strictSame(browser!.faults, []);
});
