// The life of one cluster in the setup that the manual recommends: hosts with names, a service user, required TLS and
// tokens. Every command, setting and program comes from the pages. Clients keep a ledger throughout, and no call may fail.
import fs from 'node:fs';
import { chromium } from 'playwright-core';
import t, { type Test } from '../support/tap.ts';
import type { MembersView } from '../../lib/node/8-api/status/status.ts';
import { findBrowser } from '../server/ui/support/browser.ts';
import { run } from '../support/run-program.ts';
import { PATIENCE_MS, until } from '../support/until.ts';
import { type Fence, section } from './support/fences.ts';
import { Ledger } from './support/ledger.ts';
import { type Host, NamedHosts, type Server } from './support/named-hosts.ts';
import { procedure, type Title } from './support/procedures.ts';
import { Services } from './support/services.ts';
import { askAsStranger, checkNothingTold } from './support/stranger.ts';

const FIRST: readonly Server[] = ['db1', 'db2', 'db3'];
/** The hosts after a replacement. A restore gives db4 the ID 3. */
const LAST: readonly Server[] = ['db1', 'db2', 'db4'];
const BACKUP = '/mnt/cordwood-backup';
/** A shell ends a command at an `&` that is not quoted. */
const BACKUP_URL = `file://${BACKUP}/this&that`;
const withOwnBackup = (settings: string): string => settings.replace(/s3:[^'\n]*/, BACKUP_URL);
const PLAIN_CLIENT = `const client = await Client.connect({ addresses: ${JSON.stringify(FIRST.map((server) => `${server}.example:12380`))} });`;

function skip(why: string): never {
  t.plan(0, why);
  process.exit();
}

for (const program of ['rsync', 'curl'])
  if ((await run(program, ['--version'])).code !== 0) skip(`this test needs ${program}`);
const hosts = await NamedHosts.open(t).catch((error: unknown) => {
  // .ci/run sets it where namespaces can be made.
  if (process.env['NEEDS_NAMESPACES'] === '1') throw error;
  const why = (error as { stderr?: Buffer }).stderr?.toString().trim() ?? (error as Error).message;
  return skip(`namespaces cannot be made here (this takes root on Linux, and the program ip): ${why}`);
});
const services = await Services.open(t, hosts);
const ledgers = new Set<Ledger>();
services.aroundStop = async (stop) => {
  // A stop happens while the clients push without a pause.
  let event = stop;
  for (const { load } of ledgers) event = load.rush.bind(load, event);
  await event();
};

/** Runs a script that must succeed, and returns its output. */
async function shell(script: string, host: Host = 'desk'): Promise<string> {
  const running = hosts.start(host, script);
  const describe = (): string => `${script}\n${running.stdout()}${running.stderr()}`;
  running.child.stdin!.end();
  await until(describe, () => {
    services.check();
    return running.child.exitCode !== null;
  });
  const { code, stdout } = await running.finished;
  if (code !== 0) throw new Error(`exit status ${code}: ${describe()}`);
  return stdout;
}

/** The terminal of somebody who follows one page. It keeps that page's variables and functions, and has no others. */
class Terminal {
  static #count = 0;
  readonly #state = `.terminal-${++Terminal.#count}`;

  type(code: string): Promise<string> {
    return shell(`if [ -e ${this.#state} ]; then . ./${this.#state}; fi
${code}
{ export -p; declare -f; declare -p nodes 2> /dev/null || true; umask -p; } > ${this.#state}`);
  }

  /** Follows blocks in their order. Settings go to each of the servers, and a program becomes a client. */
  async follow(blocks: readonly Fence[], servers = FIRST): Promise<void> {
    for (const { language, code, name } of blocks)
      if (language === 'sh') await this.type(code);
      else if (language === 'ini') for (const server of servers) services.set(server, withOwnBackup(code));
      else if (language === 'js') await startClient(code);
      else throw new Error(`this test does not know what a reader does with ${name}`);
  }
}

const blocksOf = (title: Title): readonly Fence[] => procedure(title).blocks;
const codeOf = (title: Title): string[] => blocksOf(title).map(({ code }) => code);

/** Returns a command that a procedure gives in its text. */
function quoted(title: Title, beginning: string): string {
  const spans = Array.from(procedure(title).text.matchAll(/`([^`\n]+)`/g), ([, code]) => code!);
  const found = spans.find((code) => code.startsWith(beginning));
  if (found === undefined) throw new Error(`"${title}" does not mention ${beginning}`);
  return found;
}

/** The number of acknowledged pushes of each client that has ended. */
const acknowledged = new Map<string, number>();
const codeOfClient = new Map<Ledger, string>();

async function startClient(code: string): Promise<void> {
  const ledger = new Ledger(hosts, `private-${codeOfClient.size}`, code);
  codeOfClient.set(ledger, code);
  ledgers.add(ledger);
  await ledger.load.more(1);
}

async function closeClients(which: readonly Ledger[] = [...ledgers]): Promise<void> {
  for (const ledger of which) {
    await ledger.close();
    ledgers.delete(ledger);
    acknowledged.set(ledger.name, ledger.load.done);
  }
}

const anyClient = (): Ledger => [...ledgers][0]!;
const stackOf = async (name: string): Promise<number[]> =>
  ((await anyClient().ask(`client.stack('${name}').range(0, -1)`)) as number[]).reverse();
const numbersBelow = (count: number): number[] => Array.from({ length: count }, (_, n) => n);

const termsSeen = (): number => new Set(services.log.match(/ term=\d+/g)).size;

const curl = (ca: string, token: string, route: string): string =>
  `curl -sS --cacert ${ca}/ca.crt -H "Authorization: Bearer $(cat ${token}.token)" https://db1.example:12380/${route}`;

async function allReady(): Promise<void> {
  const names = services.running.map((server) => `${server}.example`).join(' ');
  await shell(`for host in ${names}; do until curl -fs http://$host:12380/readyz; do sleep 0.2; done; done`);
}

/** Asks node 1 with curl, which starts much sooner than the command. */
async function get<T>(route: string): Promise<T> {
  return JSON.parse(await shell(`${curl('certs/ca', 'ops', route)} -f -H 'Accept: application/json'`)) as T;
}

/** Node 1 may be a follower, so a read first brings it up to date. */
async function voters(): Promise<string[]> {
  await get('v1/stacks');
  const { members } = await get<MembersView>('v1/members');
  return members.map(({ id, kind, peerAddress }) => `${id} ${kind} ${peerAddress.split('.')[0]!}`);
}

/** Each step needs the cluster that the previous one has left, so the first failure ends the test. */
async function step(name: string, body: (t: Test) => Promise<void>): Promise<void> {
  if (!t.passing()) return;
  await t.test(name, async (t) => {
    await body(t);
    for (const { load } of ledgers) await load.more(1);
    services.check();
    t.pass('no call has failed, and no node has exited');
  });
  if (!t.passing()) t.comment(services.log);
}

const [installation, settings, trust, enable] = codeOf('systemd') as [string, string, string, string];
const security = new Terminal();

async function install(): Promise<void> {
  await shell(`install -d -m 1777 '${new URL(BACKUP_URL).pathname}'`);
  for (const server of FIRST) {
    await shell(installation.replace('useradd', 'id cordwood || useradd'), server);
    services.set(server, withOwnBackup(settings));
  }
}

async function checkIsClosed(t: Test): Promise<void> {
  t.match(await shell('curl -sS http://db1.example:12380/v1/stacks'), /requires TLS/);
  t.match(await hosts.run('desk', 'cordwood size woodpile --addr db1.example:12380 --ca certs/ca/ca.crt'), {
    code: 3,
    stderr: /UNAUTHENTICATED/,
  });
}

await step('start a new cluster with TLS and tokens', async (t) => {
  await install();
  const start = 'set -a; . /etc/cordwood/cordwood.env; cordwood start --id auto --data /var/lib/refused';
  t.match(await hosts.run('db1', start), { code: 2, stderr: /client port.*--auth.*--trusted-network/ });
  t.match(
    await hosts.run('db1', `${start} --host 127.0.0.1`),
    { code: 2, stderr: /peer port.*--certs.*--trusted-network/ },
    'a host name that leads to the network is refused, too',
  );
  // The page has the complete settings.
  for (const server of FIRST) await shell(': > /etc/cordwood/cordwood.env', server);
  await security.follow(blocksOf('In ten minutes'));
  await checkIsClosed(t);
  t.equal(await shell('stat -c %U /var/lib/cordwood/auto', 'db1'), 'cordwood\n');
});

await step('replace it with a cluster on a trusted network', async (t) => {
  await closeClients();
  acknowledged.clear();
  for (const server of FIRST) await services.stop(server);
  for (const server of FIRST) await shell('rm -r /var/lib/cordwood/auto /etc/cordwood', server);
  await shell(`rm -r ${BACKUP}/* certs auth.json`);
  services.forgetLogs();
  await install();
  for (const server of FIRST) {
    services.set(server, trust);
    await shell(enable, server);
  }
  await allReady();
  await startClient(PLAIN_CLIENT);
  t.equal(
    await shell('curl -fsS http://db1.example:12380/sPush -d anonymous,value -o /dev/null -w %{http_code}'),
    '200',
  );
});

const [createUser, allowHost, restartForName] = codeOf('Log in') as [string, string, string];

/** Runs a script that ends with `cordwood explain`, which must succeed once the nodes have found each other. */
async function explain(code: string): Promise<void> {
  // A node that has just restarted tells the others of its files a moment later.
  await until('no node to report what the page says', async () => {
    const report = await security.type(`${code} || true`);
    return report.includes('3 of 3 voters answer') && !/without TLS|different --auth/.test(report);
  });
  await security.type(code);
}

/** Follows a block, but delays its `cordwood reload` until every node has found the files automatically and logged `lines`. */
async function followWithLateReload({ code, name }: Fence, lines: readonly string[]): Promise<void> {
  const reloadAt = code.search(/^cordwood reload$/m);
  if (reloadAt < 0) throw new Error(`${name} has no cordwood reload`);
  const count = (server: Server, line: string): number => services.logOf(server).split(line).length - 1;
  const expected = FIRST.flatMap((server) =>
    lines.map((line) => ({ server, line, before: count(server, line) })),
  );
  await security.type(code.slice(0, reloadAt));
  for (const { server, line, before } of expected)
    await until(`${server} to log "${line}" without a reload`, () => count(server, line) > before);
  await security.type(code.slice(reloadAt));
}

await step('secure the running cluster', async (t) => {
  // The dashboard's setting is added now, which saves a round of restarts.
  for (const server of FIRST) services.set(server, allowHost);
  const [termsBefore, plain] = [termsSeen(), anyClient()];
  const stepOf = (title: string): readonly Fence[] => section('docs/security.md', title).blocks;
  await security.follow([
    ...stepOf('1. Make certificates and tokens'),
    ...stepOf('2. Give them to the nodes'),
  ]);
  for (const block of blocksOf('Secure a running cluster'))
    if (block.code.endsWith('cordwood explain')) {
      await explain(block.code);
      await security.follow(stepOf('4. Connect the clients'));
      await closeClients([plain]);
    } else await security.follow([block]);
  await explain('cordwood explain');
  t.ok(termsSeen() - termsBefore <= services.stoppedLeaders, 'a term begins only when the leader restarts');
  t.notMatch(services.settingsOf('db1'), /TLS|TRUSTED/);
  await checkIsClosed(t);
});

await step('log in to the dashboard by name', async (t) => {
  await new Terminal().type(createUser);
  t.ok(
    codeOf('Secure a running cluster').at(-1)!.endsWith(restartForName),
    'the last restart was the one of this page, too',
  );
  const program = findBrowser();
  if (program === null) return void t.pass('the login', { skip: 'there is no browser' });
  const executablePath = hosts.install('browser', `exec ${hosts.enter('desk')} '${program}' "$@"`);
  const browser = await chromium.launch({ executablePath, args: ['--disable-gpu'] });
  try {
    // The commands of the page have verified this certificate for this name.
    const page = await browser.newPage({ ignoreHTTPSErrors: true });
    page.setDefaultTimeout(PATIENCE_MS);
    await page.goto(quoted('Log in', 'https://'));
    await page.getByLabel('Token').fill((await shell('cat alice.token')).trim());
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'Nodes', exact: true }).waitFor();
    const status = await page.evaluate(
      `fetch('../v1/stacks/by-browser', { method: 'PUT' }).then((r) => r.status)`,
    );
    t.equal(status, 201, 'the page may change data');
  } finally {
    await browser.close();
  }
});

await step('change a token, the certificates and the CA, while a stranger tries the ports', async (t) => {
  const termsBefore = termsSeen();
  const [, cluster] = /Cordwood cluster (\S+)/.exec(
    await shell('cordwood cert show certs/host-db1.example'),
  )!;
  const told = askAsStranger(hosts, cluster!, FIRST);
  told.catch(() => undefined);
  await shell('cp -r certs/ca old-ca; cp app.token old.token');

  const [addToken, ...retireToken] = blocksOf('Change a token');
  await followWithLateReload(addToken!, ['the --auth file has changed and was reloaded']);
  await security.follow(retireToken);
  t.equal(await shell(`${curl('certs/ca', 'old', 'v1/stacks')} -o /dev/null -w '%{http_code}'`), '401');
  await security.follow(blocksOf('Client certificates'));
  const [renew, ...afterRenewal] = blocksOf('Renew certificates');
  await followWithLateReload(renew!, [
    'the client port now uses the new certificate',
    'new connections with other nodes use the new certificate',
  ]);
  await security.follow(afterRenewal);
  await security.follow(blocksOf('Change the CA'));
  t.match(await hosts.run('desk', curl('old-ca', 'ops', 'metrics')), { code: 60 }, 'the old CA is retired');

  const answers = await told;
  checkNothingTold(t, answers, new RegExp(`private|woodpile|ops|alice|${cluster!}`));
  t.equal(answers.length, new Set(answers.map(({ port, said }) => port + said)).size * 2 * FIRST.length);
  t.equal(termsSeen(), termsBefore, 'no election');
  t.strictSame(await voters(), ['1 voter db1', '2 voter db2', '3 voter db3']);
  t.match(
    await shell(curl('certs/ca', 'ops', 'metrics')),
    /^cordwood_plain_total\{protocol="http"\} [1-9]/m,
    'requests without TLS are counted',
  );
});

/** Edits `nodes.sh` as the pages ask after a change of the members, and loads it again. */
async function listNodes(nodes: string): Promise<void> {
  const addresses = nodes.replaceAll(/\S+/g, '$&:12380').replaceAll(' ', ',');
  await security.type(`sed -i '1s/(.*)/(${nodes})/; 2s/=.*/=${addresses}/' nodes.sh; . ./nodes.sh`);
}

const ADD = 'Add or replace a host';
const [list, certify, join, replace] = codeOf(ADD) as [string, string, string, string];

await step('replace a dead host', async (t) => {
  await services.aroundStop(() => services.stop('db3', 'SIGKILL'));
  await shell(installation, 'db4');
  services.set('db4', `${services.settingsOf('db1')}\n${list}`);
  const terminal = new Terminal();
  for (const code of [certify, join, replace]) await terminal.type(code);
  t.strictSame(await voters(), ['1 voter db1', '2 voter db2', '4 voter db4']);
  const session = await shell(curl('certs/ca', 'ops', 'ui/session').replace('db1', 'db4'));
  t.match(JSON.parse(session), { login: 'done' });
  t.notMatch(session, 'unknownHost', 'the dashboard accepts the name of the new host');
});

const forNode5 = (code: string): string => code.replaceAll('db4', 'db3').replaceAll(/(?<= )4\b/g, '5');

async function withoutKeyOfCa(follow: () => Promise<unknown>): Promise<void> {
  await shell('mv certs/ca/ca.key in-the-safe.key');
  await follow();
  await shell('mv in-the-safe.key certs/ca/ca.key');
}

await step('add a host that has lost its data, with its old certificate', async (t) => {
  await shell('rm -r /var/lib/cordwood/auto', 'db3');
  const terminal = new Terminal();
  await withoutKeyOfCa(async () => {
    t.match(await terminal.type(forNode5(join)), /^5\twaiting/m);
    await terminal.type(forNode5(quoted(ADD, 'cordwood member add')));
  });
  t.strictSame(await voters(), ['1 voter db1', '2 voter db2', '4 voter db4', '5 voter db3']);
});

await step('renew the certificates after these changes', async (t) => {
  const onDb3 = (): Promise<string> => shell('cat /etc/cordwood/tls.crt', 'db3');
  const before = await onDb3();
  await listNodes('db1.example db2.example db4.example db3.example');
  await security.follow(blocksOf('Renew certificates'));
  t.not(await onDb3(), before);
  t.equal(await onDb3(), await shell('cat certs/host-db3.example/tls.crt'));
});

await step('remove a host', async (t) => {
  await new Terminal().type(forNode5(codeOf('Remove a host')[0]!));
  t.strictSame(await voters(), ['1 voter db1', '2 voter db2', '4 voter db4']);
  t.strictSame(services.running, LAST);
});

await step('restore the backup as root', async (t) => {
  const clients = [...ledgers];
  const shipped = clients.map(({ load }) => load.done);
  // Node 1 may be a follower. After a read, it knows that these pushes are committed.
  await get('v1/stacks');
  const objects = (): string[] => fs.readdirSync(hosts.pathOf(BACKUP), { recursive: true, encoding: 'utf8' });
  const { commitIndex } = await get<{ commitIndex: number }>('v1/status');
  await until('the backup', () =>
    objects().some((name) => Number(/(?:log|bases)\b.*\b(\d{16})-/.exec(name)?.[1]) >= commitIndex),
  );
  for (const server of LAST) await services.stop(server, 'SIGKILL');
  for (const client of clients) await client.kill();
  ledgers.clear();
  // One host still has its old data, one is down, and on one the service waits for the restore.
  for (const server of ['db1', 'db4'] as const) await shell('rm -r /var/lib/cordwood/auto', server);
  services.start('db1');
  await until('the node to wait', () => services.logOf('db1').includes('cordwood restore'));

  await withoutKeyOfCa(() => new Terminal().follow(blocksOf('Restore on separate hosts'), LAST));
  await listNodes(/^nodes=\((.*)\)/.exec(codeOf('Restore on separate hosts')[0]!)![1]!);
  await allReady();
  for (const client of clients) await startClient(codeOfClient.get(client)!);
  t.strictSame(await voters(), ['1 voter db1', '2 voter db2', '3 voter db4']);
  for (const server of LAST)
    t.equal(
      await shell(`find /var/lib/cordwood ${BACKUP}/*/* -ignore_readdir_race ! -user cordwood`, server),
      '',
    );
  for (const [i, { name, load }] of clients.entries()) {
    const { length } = await stackOf(name);
    t.ok(length >= shipped[i]! && length <= load.done + 1, `${name} has all that was shipped`);
    acknowledged.set(name, length);
  }
});

await step('run node 1 in a program', async (t) => {
  const [code] = codeOf('Embedded nodes');
  const program = `${code!.replace('db3', 'db4').replace("'app-data'", "'/var/lib/cordwood/auto'")}
    process.on('SIGTERM', () => node.resign().then(() => server.close()).then(() => node.close()));`;
  fs.writeFileSync(hosts.pathOf('/mnt/app.mjs'), program);
  fs.chmodSync(hosts.pathOf('/mnt/app.mjs'), 0o644);
  await services.aroundStop(() => services.stop('db1'));
  services.start('db1', 'node /mnt/app.mjs');
  await allReady();
  const url = 'db1.example:12380/v1/stacks';
  const secure = `curl -sS --cacert certs/ca/ca.crt https://${url}`;
  t.match(await shell(`${secure} -H "Authorization: Bearer $(cat app.token)"`), /woodpile/);
  t.match(await shell(secure), /UNAUTHENTICATED|token/);
  t.match(await shell(`curl -sS http://${url}`), /requires TLS/);
});

await step('make TLS and tokens optional again', async (t) => {
  const secured = [...ledgers];
  await security.follow(blocksOf('Disable TLS and tokens'), LAST);
  await startClient(PLAIN_CLIENT);
  await closeClients(secured);
  t.equal(await security.type('cordwood top woodpile'), 'split logs\n');
});

await step('every acknowledged push is there once, in order', async (t) => {
  const last = anyClient();
  acknowledged.set(last.name, await last.load.stop());
  for (const [name, count] of acknowledged) t.strictSame(await stackOf(name), numbersBelow(count), name);
  await closeClients();
});
