// A running cluster is secured by docs/security.md alone: every command of the page, in its order, while clients push.
import t from '../support/tap.ts';
import { Client } from '../../lib/client/index.ts';
import { Load } from '../support/cluster/load.ts';
import { until } from '../support/until.ts';
import { fences, readDocument } from './support/fences.ts';
import { SecuredCluster } from './support/secured-cluster.ts';
import { ANY_NUMBER, shellCommands } from './support/shell-commands.ts';

const PAGE = 'docs/security.md';
/** What is done on the page; its reference follows. */
const steps = readDocument(PAGE).split('\n## TLS between nodes\n')[0]!;
/** What the nodes log when they have taken up what a command has copied to them. */
const TAKEN_UP = { auth: /--auth file has changed/, certs: /the client port now uses the new certificate/ };

/** A machine with much else to do may need longer than the default for what is no failure. */
const timeoutMs = 60_000;

const pushing = (client: Client): Load => new Load((number) => client.push('load', number));

t.test('every command, in the order of the page, and no call fails', async (t) => {
  const cluster = await SecuredCluster.start(t);
  const firstTerm = Math.max(...cluster.termsOf(1));
  const { addresses, place } = cluster;
  let client = await Client.connect({ addresses, timeoutMs });
  let load = pushing(client);
  let [pushed, rounds] = [0, 0];
  for (const { code, language, line } of fences(PAGE, steps)) {
    if (language === '' && code.startsWith('--')) {
      await cluster.restart(`${cluster.options} ${code}`, load);
      rounds++;
    } else if (language === 'js') {
      // The application moves: its client with TLS and a token takes over from the plain one.
      const options = {
        addresses,
        timeoutMs,
        tls: { ca: `${place.dir}/certs/ca/ca.crt` },
        tokenFile: `${place.dir}/app.token`,
      };
      const [plain, earlier] = [client, load];
      client = await Client.connect(options);
      load = pushing(client);
      pushed += await earlier.stop();
      await plain.close();
    } else if (language === 'sh') {
      const commands = shellCommands(code);
      for (const { text, status, prints } of commands) {
        const line =
          status === undefined ? text : text.replace(/^curl /, 'curl -sS -o answer -w "%{http_code}" ');
        const result = await cluster.run(line);
        t.equal(result.code, 0, `${text}\n${result.stderr}`);
        if (status !== undefined) t.equal(result.stdout, String(status), text);
        if (prints !== undefined && prints !== ANY_NUMBER) t.equal(result.stdout, `${prints}\n`, text);
        // A node that has just restarted tells the others of its files a moment later.
        if (text === 'cordwood explain')
          await until('no node to report what the page says', async () => {
            const { stdout } = await cluster.run(line);
            return !/without TLS|different --auth/.test(stdout);
          });
      }
      const copied = commands.filter(({ text }) => text.startsWith('rsync ')).map(({ text }) => text);
      // Before the first restart, no node follows any file.
      if (copied.length > 0 && rounds > 0)
        await cluster.everyNodeLogs(copied[0]!.includes('certs/') ? TAKEN_UP.certs : TAKEN_UP.auth);
    } else t.fail(`line ${line}: this test does not know what a reader does with this block`);
  }
  pushed += await load.stop();
  await client.close();

  t.match(
    await cluster.run('cordwood size load'),
    { code: 0, stdout: `${pushed}\n` },
    'every push is there, once',
  );
  const terms = cluster.termsOf(1).filter((term) => term > firstTerm);
  t.ok(terms.length <= rounds, `a term begins only when the leader restarts: ${terms.join(', ')}`);
  const plain = await place.shell(`curl -sS http://${addresses[0]!}/v1/stacks`);
  t.match(plain.stdout, /requires TLS/);
  const nobody = await place.shell(`cordwood size load --addr ${addresses[0]!} --ca certs/ca/ca.crt`);
  t.match(nobody, { code: 3, stderr: /UNAUTHENTICATED/ });
});
