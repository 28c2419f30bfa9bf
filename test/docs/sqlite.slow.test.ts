import { cpSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { root } from '../support/root.ts';
import { start } from '../support/run-program.ts';
import t, { type Test } from '../support/tap.ts';
import { documentedOutput } from './support/documented-output.ts';
import { readDocument } from './support/fences.ts';
import { Workplace } from './support/workplace.ts';

const example = readDocument('examples/sqlite/notes.js');

/** Returns a function that runs a program beside the example's files, and resolves to the lines of its output. */
async function runner(t: Test): Promise<(code: string, status?: number | null) => Promise<string[]>> {
  const { dir } = await Workplace.open(t);
  cpSync(path.join(root, 'examples/sqlite'), dir, { recursive: true });
  return async (code, status = 0) => {
    writeFileSync(path.join(dir, 'program.mjs'), code);
    const result = await start(process.execPath, ['program.mjs'], { cwd: dir }).finished;
    t.equal(result.code, status, result.stderr);
    return result.stdout.trimEnd().split('\n');
  };
}

t.test('each replica has each row once after a crash and after a clean restart', async (t) => {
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

t.test('a parameter that a SQL function rejects stops no replica', async (t) => {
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
  const send = (...command) => print(client.send(command, { timeoutMs: 60_000 }).then(({ rows }) => rows));
  const ask = (...query) => print(client.ask(query, { timeoutMs: 60_000 }));`;

t.test('a second machine in the same workDir does not affect the first', async (t) => {
  const run = await runner(t);
  const output = await run(`${singleReplica}
    await open(); await send('add', 'a'); machine(); await close();
    await open(); await ask('count'); await close();`);
  t.strictSame(output, ['[{"id":1}]', '[{"notes":1}]']);
});

t.test('statements leave no state that the log and the snapshot lack', async (t) => {
  const run = await runner(t);
  const output = await run(`${singleReplica}
    sql.commands.two = 'SELECT 1; DELETE FROM notes';
    sql.commands.last = ' SELECT last_insert_rowid() AS last; ';
    sql.queries.clear = 'DELETE FROM notes';
    await open(); await send('add', 'a'); await send('two'); await ask('clear');
    await send('last'); await close();
    await open(); await send('last'); await ask('count'); await close();`);
  const [refused, last] = ['BAD_COMMAND', '[{"last":0}]'];
  t.strictSame(output, ['[{"id":1}]', refused, refused, last, last, '[{"notes":1}]']);
});

t.test('a rejected statement changes nothing and stops no replica', async (t) => {
  const run = await runner(t);
  const output = await run(`${singleReplica}
    sql.commands.partial = "INSERT OR FAIL INTO notes (text) VALUES ('a'), (NULL)";
    await open(); await send('partial'); await send('toString'); await send('add', {}); await send('add', 2n ** 63n);
    await send('add', 2n ** 63n - 1n); await close();`);
  t.strictSame(output, [...Array<string>(4).fill('BAD_COMMAND'), '[{"id":1}]']);
});

t.test('a statement that the machine cannot honour is refused at the start', async (t) => {
  const run = await runner(t);
  const output = await run(`${singleReplica}
    for (const step of ['PRAGMA foreign_keys = OFF', 'BEGIN', '-- Nothing to migrate.', undefined]) {
      sql.upgrades = { second: { migrate: [step] } };
      try { machine(); } catch (error) { console.log(error.message.endsWith('Remove: ' + step)); }
    }`);
  t.strictSame(output, Array<string>(4).fill('true'));
});

t.test('a list of statements cannot pass for a repeatable command', async (t) => {
  const run = await runner(t);
  const output = await run(`${singleReplica}
    const twice = [sql.commands.add, sql.commands.add];
    try {
      sqliteMachine({ ...sql, commands: { twice }, workDir: 'work' });
    } catch (error) { console.log(error.message.includes('runs once')); }
    sql.upgrades = { second: { twice } };
    await open(); await send('twice', 'a'); await send('twice', 'b'); await ask('count'); await close();`);
  t.strictSame(output, ['true', 'BAD_COMMAND', 'BAD_COMMAND', '[{"notes":0}]']);
});

t.test('a migration keeps child rows, and runs completely, once or not at all', async (t) => {
  const run = await runner(t);
  const output = await run(`${singleReplica}
    sql.schema += '; CREATE TABLE links (note REFERENCES notes ON DELETE CASCADE)';
    Object.assign(sql.commands, { link: 'INSERT INTO links VALUES (?)', clear: 'DELETE FROM notes' });
    sql.queries.all = 'SELECT (SELECT group_concat(text) FROM notes) AS text, count(*) AS links FROM links';
    const rebuild = [
      'CREATE TABLE next (id INTEGER PRIMARY KEY, text TEXT)', "INSERT INTO next SELECT id, text || '!' FROM notes",
      'DROP TABLE notes', 'ALTER TABLE next RENAME TO notes',
    ];
    sql.upgrades = { second: { rebuild, drop: 'DROP TABLE notes', half: [...rebuild, 'SELECT missing'] } };
    await open(); await send('add', 'a'); await send('link', 1);
    await send('drop'); await send('half'); await ask('all');
    await send('rebuild'); await send('rebuild'); await ask('all');
    await send('clear'); await ask('all'); await close();`);
  t.strictSame(output.slice(2), [
    ...['BAD_COMMAND', 'BAD_COMMAND', '[{"text":"a","links":1}]'],
    ...['[]', '[]', '[{"text":"a!","links":1}]'],
    ...['[]', '[{"text":null,"links":0}]'],
  ]);
});

t.test('a migration is identified by its name, and refused if its text has changed', async (t) => {
  const run = await runner(t);
  const output = await run(`${singleReplica}
    const seed = ["INSERT INTO notes (text) VALUES ('a')"];
    sql.upgrades = { second: { seed, 'seed with more': seed } };
    await open(); await send('seed with more'); await send('seed'); await node.takeSnapshot(); await close();
    for (const text of [[seed[0] + ' '], seed[0] + ' ', seed, seed[0]]) {
      sql.upgrades.second.seed = text;
      await open(); await send('seed'); await ask('count'); await node.takeSnapshot(); await close();
    }`);
  const two = '[{"notes":2}]';
  t.strictSame(output, ['[]', '[]', 'BAD_COMMAND', two, 'BAD_COMMAND', two, '[]', two, '[]', two]);
});

t.test(
  'time comes from the log entry, and other nondeterministic functions are refused',

  async (t) => {
    const run = await runner(t);
    const output = await run(`${singleReplica}
    import { ByteWriter, decodeValue, encodeValue } from 'cordwood/protocol';
    sql.schema += '; CREATE TABLE tokens (token DEFAULT (random()))';
    Object.assign(sql.commands, {
      add: "INSERT INTO notes (text) VALUES ('a') RETURNING added, CURRENT_DATE AS date, CURRENT_TIME AS time",
      token: 'INSERT INTO tokens DEFAULT VALUES',
      date: 'SELECT datetime(?)',
    });
    const replica = machine();
    for (const command of [['add'], ['token'], ['date', 'now']]) {
      const [bytes, out] = [encodeValue(command), new ByteWriter()];
      replica.apply(bytes, 0, bytes.length, out, { index: 1, timeMs: 1e12 });
      const reply = decodeValue(out.buffer, 0, out.position);
      console.log(reply.rows ? Object.values(reply.rows[0]).join() : reply);
    }`);
    t.strictSame(output, [
      '2001-09-09 01:46:40,2001-09-09,01:46:40',
      'Replace random() with a parameter.',
      'Replace datetime() with a parameter.',
    ]);
  },
);

for (const [what, statement] of [
  ['inserts', "'INSERT INTO plain VALUES (ID)'"],
  ['updates', "'UPDATE plain SET n = ID WHERE n = 1'"],
  ['deletes', "'DELETE FROM plain WHERE n = ID'"],
  ['migrates', "['UPDATE plain SET n = ID']"],
] as const)
  t.test(`a replica that ${what} other rows returns another reply`, async (t) => {
    const run = await runner(t);
    const output = await run(`${singleReplica}
      import { ByteWriter, encodeValue } from 'cordwood/protocol';
      sql.schema = 'CREATE TABLE plain (n); INSERT INTO plain VALUES (1), (2)';
      const replies = [${[1, 1, 2].map((id) => statement.replace('ID', `${id}`)).join()}].map((change) => {
        const [bytes, out] = [encodeValue(['change']), new ByteWriter()];
        const replica = sqliteMachine({ ...sql, upgrades: { second: { change } }, workDir: 'work' });
        replica.activate('second');
        replica.apply(bytes, 0, bytes.length, out, { timeMs: 1 });
        return out.take().join();
      });
      console.log(replies[0] === replies[1], replies[0] === replies[2]);`);
    t.strictSame(output, ['true false']);
  });

t.test('a node detects that its replay stores other rows', async (t) => {
  const run = await runner(t);
  await run(
    `${singleReplica} await open(); await send('add', 'a'); await ask('count'); process.kill(process.pid, 'SIGKILL');`,
    null,
  );
  const output = await run(`${singleReplica}
    sql.commands.add = sql.commands.add.replace('(?)', '(upper(?))');
    await print(open());`);
  t.strictSame(output, ['INCOMPATIBLE_VERSION']);
});

t.test('a rolling upgrade adds a command that clients already send', async (t) => {
  const run = await runner(t);
  const output = await run(`${singleReplica}
    import { simulateUpgrade } from 'cordwood/testing';
    const upgrades = { ...sql.upgrades, second: { insert: sql.commands.add } };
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

t.test('the machine passes a simulation with invalid commands', async (t) => {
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
