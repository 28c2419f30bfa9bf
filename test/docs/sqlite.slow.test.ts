// examples/sqlite, on the Node.js that TEST_NEW_NODE names, or on this one if it has node:sqlite.
import { cpSync, writeFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import path from 'node:path';
import { root } from '../support/root.ts';
import { start } from '../support/run-program.ts';
import t, { type Test } from '../support/tap.ts';
import { documentedOutput } from './support/documented-output.ts';
import { readDocument } from './support/fences.ts';
import { Workplace } from './support/workplace.ts';

const named = process.env['TEST_NEW_NODE'] ?? '';
const node = named === '' ? process.execPath : named;
const skip = named === '' && !isBuiltin('node:sqlite') && 'needs node:sqlite: set TEST_NEW_NODE';
const example = readDocument('examples/sqlite/notes.js');

/** Returns a function that runs a program beside the example's files, and resolves to the lines of its output. */
async function runner(t: Test): Promise<(code: string, status?: number | null) => Promise<string[]>> {
  const { dir } = await Workplace.open(t);
  cpSync(path.join(root, 'examples/sqlite'), dir, { recursive: true });
  return async (code, status = 0) => {
    writeFileSync(path.join(dir, 'program.mjs'), code);
    const result = await start(node, ['program.mjs'], { cwd: dir }).finished;
    t.equal(result.code, status, result.stderr);
    return result.stdout.trimEnd().split('\n');
  };
}

t.test('each replica has each row once after a crash and after a clean restart', { skip }, async (t) => {
  const run = await runner(t);
  const beforeClose = (code: string): string => example.replace('await client.close();', `${code}\n$&`);
  const countAll = `for (const node of nodes) {
    await node.ready();
    console.log((await Client.local(node).ask(['count'], { level: 'local' }))[0].notes);
  }`;
  const crash = "await client.send(['add', 'x'.repeat(900_000)]); process.kill(process.pid, 'SIGKILL');";
  t.strictSame(await run(beforeClose(crash), null), documentedOutput(example));
  t.strictSame((await run(beforeClose(countAll))).slice(3), ['5', '5', '5']);
  t.strictSame((await run(beforeClose(countAll))).slice(3), ['7', '7', '7']);
});

t.test('a parameter that a SQL function rejects stops no replica', { skip }, async (t) => {
  const run = await runner(t);
  const program = example
    .replace('commands: {', "$& addJson: 'INSERT INTO notes (text) VALUES (json(?))',")
    .replace("['add', null]", "['addJson', '{malformed']");
  t.strictSame(await run(program), documentedOutput(example));
});

/** The beginning of a program whose `open` starts a single replica. `send` and `ask` print the result or the error code. */
const singleReplica = `${example.slice(0, example.indexOf('const dataDir'))}
  let node, client;
  const machine = () => sqliteMachine({ ...sql, workDir: 'work' });
  async function open() {
    node = await RaftNode.start({ autopilot: true, voters: 1, dataDir: 'data', machine: machine() });
    await node.ready();
    client = Client.local(node);
  }
  const close = () => client.close().then(() => node.close());
  const print = (call) => call.then(JSON.stringify, (error) => error.code).then(console.log);
  const send = (...command) => print(client.send(command, { timeoutMs: 60_000 }));
  const ask = (...query) => print(client.ask(query, { timeoutMs: 60_000 }));`;

t.test('a second machine in the same workDir does not affect the first', { skip }, async (t) => {
  const run = await runner(t);
  const output = await run(`${singleReplica}
    await open(); await send('add', 'a'); machine(); await close();
    await open(); await ask('count'); await close();`);
  t.strictSame(output, ['[{"id":1}]', '[{"notes":1}]']);
});

t.test('statements leave no state that the log and the snapshot lack', { skip }, async (t) => {
  const run = await runner(t);
  const output = await run(`${singleReplica}
    sql.commands.begin = 'BEGIN';
    sql.commands.two = 'SELECT 1; DELETE FROM notes';
    sql.commands.last = ' SELECT last_insert_rowid() AS last; ';
    sql.queries.clear = 'DELETE FROM notes';
    await open(); await send('begin'); await send('add', 'a'); await send('two'); await ask('clear');
    await send('last'); await close();
    await open(); await send('last'); await ask('count'); await close();`);
  const [refused, last] = ['BAD_COMMAND', '[{"last":0}]'];
  t.strictSame(output, [refused, '[{"id":1}]', refused, refused, last, last, '[{"notes":1}]']);
});

t.test('a rejected statement changes nothing and stops no replica', { skip }, async (t) => {
  const run = await runner(t);
  const output = await run(`${singleReplica}
    sql.commands.partial = "INSERT OR FAIL INTO notes (text) VALUES ('a'), (NULL)";
    sql.commands.empty = '-- Nothing to migrate.';
    sql.commands.missing = undefined;
    await open(); await send('partial'); await send('empty'); await send('missing'); await send('add', 2n ** 63n);
    await send('add', 2n ** 63n - 1n); await close();`);
  t.strictSame(output, [...Array<string>(4).fill('BAD_COMMAND'), '[{"id":1}]']);
});

t.test('a rolling upgrade adds a command that clients already send', { skip }, async (t) => {
  const run = await runner(t);
  const output = await run(`${singleReplica}
    import { simulateUpgrade } from 'cordwood/testing';
    const upgrades = { second: { insert: sql.commands.add } };
    const outcomes = new Set();
    await simulateUpgrade({
      from: machine,
      to: () => sqliteMachine({ ...sql, upgrades, workDir: 'work' }),
      seeds: 2,
      step: ({ client }) => client.send(['insert', 'a']).then(() => outcomes.add('ok'), ({ code }) => outcomes.add(code)),
    });
    console.log(outcomes.has('BAD_COMMAND'), outcomes.has('ok'));
    sql.upgrades = upgrades;
    await open(); await send('insert', 'a'); await close();
    await open(); await send('insert', 'b'); await close();`);
  t.strictSame(output, ['true true', '[{"id":1}]', '[{"id":2}]']);
});

t.test('the machine passes a simulation with invalid commands', { skip }, async (t) => {
  const run = await runner(t);
  const output = await run(`${example.slice(0, example.indexOf('const dataDir'))}
    import { simulate } from 'cordwood/testing';
    const invalid = [7, ['drop'], ['add'], ['add', {}], ['add', 1, 2], ['add', new Uint8Array(3)]];
    let starts = 0;
    const { errors } = await simulate({
      machine: () => sqliteMachine({ ...sql, workDir: 'work/' + starts++ }),
      seeds: 3,
      nodes: 3,
      clients: 3,
      options: { snapshotLogBytes: 2048 },
      step: ({ client, rng }) => client.send(invalid[Math.floor(rng.next() * 18)] ?? ['add', 'note']),
    });
    console.log(starts > 9, errors.has('BAD_COMMAND'));`);
  t.strictSame(output, ['true true']);
});
