// A replicated SQLite database.
import fs from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { crc32 } from 'node:zlib';
import { CommandError, Status } from 'cordwood';
import { decodeValue, encodeValue, writeValue } from 'cordwood/protocol';

const REJECTIONS = [1, 18, 19, 20, 25]; // ERROR, TOOBIG, CONSTRAINT, MISMATCH and RANGE
const [BUSY, READONLY] = [5, 8];
const STATEMENT = /^\s*(SELECT|INSERT|UPDATE|DELETE|REPLACE|WITH|CREATE|ALTER|DROP)\b/i;
// Each date function reads the clock or the time zone if an argument says so, even one from a client.
const NONDETERMINISTIC = 'random randomblob date time datetime julianday unixepoch strftime timediff';
const RUNS_ONCE =
  'A list of statements is a migration: it runs once, belongs in upgrades, and takes no parameters.';
const TABLES = `SELECT format('"%w"', t.name) AS id, group_concat(format('new."%w"', c.name)) AS columns FROM
  pragma_table_list t, pragma_table_info(t.name) c WHERE t.type = 'table' AND t.name NOT GLOB 'sqlite_*' GROUP BY 1`;

/** Clients send `[name, ...parameters]`. After the first deployment, change only `queries`, or add to `upgrades`. */
export function sqliteMachine({ workDir, schema, commands, queries, upgrades = {} }) {
  for (const sql of [commands, queries, ...Object.values(upgrades)].flatMap(Object.values).flat())
    if (!STATEMENT.test(sql)) refuse(`The machine manages pragmas and transactions. Remove: ${sql}`);
  if (Object.values(commands).some(Array.isArray)) refuse(RUNS_ONCE);
  const work = claimEmptyFile(workDir);
  const features = Object.keys(upgrades);
  let [active, snapshots] = [[], 0];
  connect(work.file, 0, (db) => db.exec(schema));

  const executor = (isQuery) => (bytes, start, end, out, meta) => {
    const reply = (status, value) => (writeValue(out, value), status);
    const [name, ...parameters] = decodeRequest(bytes, start, end);
    // Until a group is active, its commands are rejected exactly as they are by a replica that does not have it.
    const groups = isQuery ? [queries] : [commands, ...active.map((group) => upgrades[group] ?? {})];
    const sql = groups.findLast((group) => Object.hasOwn(group, name))?.[name];
    if (sql === undefined) return reply(Status.badCommand, 'Send a statement name and its parameters.');
    fs.accessSync(work.file); // Stops the node if the file was deleted, because SQLite would create an empty one.
    try {
      const use = (db) => (isQuery ? run(db, sql, parameters) : transact(db, groups, name, sql, parameters));
      return reply(Status.ok, connect(work.file, isQuery ? null : meta.timeMs, use));
    } catch (error) {
      if (CommandError.is(error)) return reply(Status.badCommand, error.message);
      // Any other error, such as a full disk, may affect only this replica. Throwing stops it before it diverges.
      if (!REJECTIONS.includes(error.errcode & 0xff) && !(isQuery && error.errcode === READONLY)) throw error;
      // The reply is replicated, and SQLite's messages can differ between versions.
      return reply(Status.badCommand, `SQLite rejected the statement with code ${error.errcode}.`);
    }
  };

  return {
    name: 'sqlite',
    version: 1,
    keeps: [],
    [Symbol.dispose]: () => work.lock[Symbol.dispose](),
    apply: executor(false),
    query: executor(true),
    features,
    featureOf: (...request) =>
      features.findLast((group) => Object.hasOwn(upgrades[group], decodeRequest(...request)[0])) ?? null,
    activate: (feature) => void active.push(feature),
    restoreFeatures: (restored) => void (active = [...restored]),
    snapshot() {
      const copy = `${work.file}.${++snapshots}`; // The node reads the copy while commands change the database.
      fs.copyFileSync(work.file, copy, fs.constants.COPYFILE_FICLONE);
      return { chunks: () => fs.createReadStream(copy), release: () => fs.rmSync(copy, { force: true }) };
    },
    // The node runs no command, query or snapshot meanwhile, and stops if this fails.
    restore: (chunks) => fs.promises.writeFile(work.file, chunks),
  };
}

/** Nodes compare their replies, so the checksum reveals a replica that has written different rows. */
function transact(db, groups, name, sql, parameters) {
  const applied = appliedTexts(db, groups, name);
  if (applied.length > 0 && !applied.includes(String(sql)))
    refuse(`The migration ${name} has already run with another text. Restore it, and add a new migration.`);
  const result = { rows: [], checksum: 0 };
  const note = (...row) => (result.checksum = (result.checksum + crc32(encodeValue(row))) >>> 0);
  db.function('note', { varargs: true, useBigIntArguments: true }, note);
  if (applied.length > 0 || Array.isArray(sql) || /^\s*(CREATE|ALTER|DROP)/i.test(sql)) {
    if (parameters.length > 0) refuse(RUNS_ONCE); // A second call would succeed without storing them.
    if (applied.length > 0) return result;
    // With foreign keys on, rebuilding a table would delete the rows that refer to it. They are checked afterwards.
    db.exec('PRAGMA foreign_keys = OFF; BEGIN; CREATE TABLE IF NOT EXISTS _migrations (key TEXT UNIQUE)');
    db.prepare('INSERT INTO _migrations VALUES (?)').run(name + sql);
    for (const step of [sql].flat()) run(db, step, []);
    if (db.prepare('PRAGMA foreign_key_check').get()) refuse('The migration would violate a foreign key.');
    for (const { id, columns } of db.prepare(TABLES).all()) db.exec(`SELECT note(${columns}) FROM ${id} new`);
  } else {
    db.exec('BEGIN');
    for (const [i, { id, columns }] of db.prepare(TABLES).all().entries())
      for (const event of ['INSERT', 'UPDATE', 'DELETE']) {
        const row = event === 'DELETE' ? columns.replaceAll('new."', 'old."') : columns;
        db.exec(`CREATE TEMP TRIGGER ${event}${i} AFTER ${event} ON ${id} BEGIN SELECT note(${row}); END`);
      }
    result.rows = run(db, sql, parameters);
  }
  db.exec('COMMIT'); // After an error, closing the connection rolls back.
  return result;
}

/** Returns the texts with which the migration `name` has run. Each key is a name, followed by its statements. */
function appliedTexts(db, groups, name) {
  if (!db.prepare("SELECT 1 FROM sqlite_schema WHERE name = '_migrations'").get()) return [];
  const names = groups.flatMap(Object.keys).sort((a, b) => b.length - a.length); // One name may begin with another.
  const nameOf = (key) => names.find((one) => key.startsWith(one) && STATEMENT.test(key.slice(one.length)));
  const rows = db.prepare('SELECT key FROM _migrations WHERE instr(key, ?) = 1').all(String(name));
  return rows.flatMap(({ key }) => (nameOf(key) === String(name) ? key.slice(nameOf(key).length) : []));
}

function run(db, sql, parameters) {
  const statement = db.prepare(sql);
  if (statement.sourceSQL.trim() !== sql.trim()) refuse('Define one SQL statement in each string.');
  statement.setReadBigInts(true); // Otherwise an integer above 2^53 throws.
  // node:sqlite binds every number as a REAL, which a TEXT column would store as '1.0'.
  return statement.all(...parameters.map((value) => (Number.isSafeInteger(value) ? BigInt(value) : value)));
}

/** A snapshot contains only the file, so no connection outlives a request. `timeMs` is null for a query. */
function connect(file, timeMs, use) {
  const db = new DatabaseSync(file, { readOnly: timeMs === null });
  try {
    if (timeMs === null) return use(db);
    db.exec('PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY'); // The Raft log provides durability.
    const [date, time] = new Date(timeMs).toISOString().split(/[T.]/);
    for (const [name, value] of Object.entries({ date, time, timestamp: `${date} ${time}` }))
      db.function(`current_${name}`, () => value);
    for (const name of NONDETERMINISTIC.split(' '))
      db.function(name, { varargs: true }, () => refuse(`Replace ${name}() with a parameter.`));
    return use(db);
  } finally {
    db.close();
  }
}

/** Claims a file that no other machine uses, until the result's `lock` is closed. */
function claimEmptyFile(workDir, number = 1) {
  fs.mkdirSync(workDir, { recursive: true });
  const directory = `${fs.realpathSync(workDir)}/sqlite-working-copy-${number}`;
  const lock = new DatabaseSync(`${directory}.lock`);
  try {
    lock.exec('BEGIN EXCLUSIVE');
  } catch (error) {
    lock.close();
    if (error.errcode !== BUSY) throw error;
    return claimEmptyFile(workDir, number + 1);
  }
  // The node replays its log at every start, so the previous run's file would receive those commands twice.
  fs.rmSync(directory, { recursive: true, force: true });
  fs.mkdirSync(directory);
  return { file: `${directory}/state.db`, lock };
}

/** Malformed input must not make `apply` throw, because that would stop every node. */
function decodeRequest(bytes, start, end) {
  const isValue = (value) =>
    value instanceof Uint8Array ||
    (typeof value === 'bigint'
      ? value === BigInt.asIntN(64, value)
      : value === null || ['string', 'number'].includes(typeof value));
  try {
    const request = decodeValue(bytes, start, end);
    return request.every(isValue) ? request : [];
  } catch {
    return [];
  }
}

function refuse(message) {
  throw new CommandError(message);
}
