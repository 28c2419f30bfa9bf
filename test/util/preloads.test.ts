import t from '../support/tap.ts';
import { Preloads, type ThreadFlags } from '../../lib/util/preloads.ts';

function preload(...files: string[]): void {
  process.env['NODE_OPTIONS'] = files.map((file) => `--require=${file}`).join(' ');
}

/** Starts a thread that runs only if `canRun` accepts its preloaded files. Resolves to those files. */
function start(canRun: (files: string[]) => boolean, preloads = new Preloads(false)): Promise<string[]> {
  return preloads.start(({ env, execArgv = [] }: ThreadFlags) => {
    const files =
      [(env ?? process.env)['NODE_OPTIONS'], ...execArgv].join(' ').match(/(?<=--require=)\S+/g) ?? [];
    return canRun(files) ? Promise.resolve([...files]) : Promise.reject(new Error('no luck'));
  });
}

t.test('a transient failure does not take a loader from later threads', async (t) => {
  preload('loader');
  let attempts = 0;
  t.strictSame(await start(() => ++attempts > 1), []);
  const later = new Preloads(false);
  t.equal(later.isEmpty, false, 'the next thread is started on trial');
  t.strictSame(await start((files) => files.includes('loader'), later), ['loader']);
  t.strictSame(await start(() => true), ['loader'], 'the loader is no longer omitted');
});

t.test('a thread starts with only its loader if two other preloads fail', async (t) => {
  preload('agent', 'pnp', 'exporter');
  t.strictSame(await start((files) => files.join() === 'pnp'), ['pnp']);
  const later = new Preloads(false);
  await t.rejects(
    start(() => false, later),
    { message: 'no luck' },
  );
  t.match(later.advice, /threads \(--require=pnp\).*without .*\(--require=agent, --require=exporter\)/);
});

t.test("the advice names Node's config file, whose preloads a thread cannot omit", async (t) => {
  const { execArgv } = process;
  t.teardown(() => void (process.execArgv = execArgv));
  preload();
  process.execArgv = [];
  t.equal(new Preloads(false).advice, '');
  for (const flag of ['--config-file=a.json', '--experimental-default-config-file']) {
    process.execArgv = [flag];
    t.match(new Preloads(false).advice, /its config file preloads/, flag);
  }
});
