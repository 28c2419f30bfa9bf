// A replicated SQLite database. It needs node:sqlite: Node.js 22.13 or later.
import {
  accessSync,
  constants,
  copyFileSync,
  createReadStream,
  mkdirSync,
  renameSync,
  rmSync,
} from 'node:fs';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { Status } from 'cordwood';
import { decodeValue, writeValue } from 'cordwood/protocol';

// ERROR (such as malformed JSON or a repeated migration), TOOBIG, CONSTRAINT, MISMATCH and RANGE depend only on the
// command and the data, provided that every replica's SQLite supports the statements.
const REJECTIONS = [1, 18, 19, 20, 25];
const BUSY = 5;
const READONLY = 8;
const isParameter = (value) =>
  value === null ||
  (typeof value === 'bigint' && value === BigInt.asIntN(64, value)) ||
  value instanceof Uint8Array ||
  ['string', 'number'].includes(typeof value);

/**
 * Clients send `[name, ...parameters]` to execute a statement of `commands` or `queries`. Commands must be deterministic:
 * pass times and random values as parameters. Each command is one statement and one transaction. `workDir` must be on a
 * local disk, outside `dataDir`.
 *
 * Never change `schema` or `commands` after the first deployment. Add later commands to `upgrades`, in one named group per
 * release. The cluster activates a group on its first use, provided that every replica has it.
 */
export function sqliteMachine({ workDir, schema, commands, queries, upgrades = {} }) {
  const work = claimEmptyDirectory(workDir);
  const file = path.join(work.directory, 'state.db');
  const features = Object.keys(upgrades);
  let activeFeatures = [];
  let snapshots = 0;
  withConnection(file, (db) => db.exec(schema));

  // Until a group is active, its commands are rejected exactly as they are by a replica that does not have it.
  const activeCommands = () =>
    Object.assign(
      {},
      commands,
      ...features.filter((name) => activeFeatures.includes(name)).map((name) => upgrades[name]),
    );

  const executor = (isQuery) => (bytes, start, end, out) => {
    const statements = isQuery ? queries : activeCommands();
    const reply = (status, value) => (writeValue(out, value), status);
    const [name, ...parameters] = decodeList(bytes, start, end);
    if (typeof name !== 'string' || typeof statements[name] !== 'string' || !parameters.every(isParameter))
      return reply(Status.badCommand, 'Send the name of a statement, followed by its parameters.');
    accessSync(file); // Stops the node if the file was deleted, because SQLite would create an empty one.
    try {
      return withConnection(file, (db) => {
        if (isQuery) db.exec('PRAGMA query_only = ON'); // A query runs on only one replica.
        const statement = db.prepare(statements[name]);
        if (statement.sourceSQL.trim() !== statements[name].trim())
          return reply(Status.badCommand, 'Define one SQL statement, with no text after its semicolon.');
        statement.setReadBigInts(true); // Otherwise an integer above 2^53 throws.
        db.exec('BEGIN'); // After an error, closing rolls back even the rows that RAISE(FAIL) would keep.
        const rows = statement.all(...parameters.map(toSql));
        db.exec('COMMIT');
        return reply(Status.ok, rows);
      });
    } catch (error) {
      if (isQuery && error.errcode === READONLY) return reply(Status.badCommand, 'A query cannot write.');
      if (error.code === 'ERR_INVALID_STATE')
        return reply(Status.badCommand, 'The statement contains no SQL.');
      // Any other error, such as a full disk, may affect only this replica. Throwing stops it before it diverges.
      if (!REJECTIONS.includes(error.errcode & 0xff)) throw error;
      // The reply is replicated, and SQLite's messages can differ between versions.
      return reply(Status.badCommand, `SQLite rejected the statement with code ${error.errcode}.`);
    }
  };

  return {
    name: 'sqlite',
    version: 1,
    keeps: [],
    apply: executor(false),
    query: executor(true),
    features,
    featureOf(bytes, start, end) {
      const [name] = decodeList(bytes, start, end);
      return features.findLast((feature) => Object.keys(upgrades[feature]).includes(name)) ?? null;
    },
    activate: (feature) => void activeFeatures.push(feature),
    restoreFeatures: (restored) => void (activeFeatures = [...restored]),
    snapshot() {
      // Copy the database before the next command changes it. Reading the copy does not block the node.
      const copy = path.join(work.directory, `snapshot-${++snapshots}.db`);
      copyFileSync(file, copy, constants.COPYFILE_FICLONE);
      return { chunks: () => createReadStream(copy), release: () => rmSync(copy, { force: true }) };
    },
    async restore(chunks) {
      await writeFile(`${file}.new`, chunks);
      renameSync(`${file}.new`, file);
    },
  };
}

/** Locks a subdirectory that no other machine uses. The lock is held for as long as the result is referenced. */
function claimEmptyDirectory(workDir) {
  mkdirSync(workDir, { recursive: true });
  for (let number = 1; ; number++) {
    const directory = path.resolve(workDir, `sqlite-working-copy-${number}`);
    const lock = new DatabaseSync(`${directory}.lock`);
    try {
      lock.exec('BEGIN EXCLUSIVE');
    } catch (error) {
      lock.close();
      if (error.errcode === BUSY) continue;
      throw error;
    }
    // The database must start empty. The node restores its snapshot and replays its log at every start, so a file
    // from the previous run would receive those commands twice.
    rmSync(directory, { recursive: true, force: true });
    mkdirSync(directory);
    return { directory, lock };
  }
}

/**
 * A snapshot contains only the file, so the state of a connection must not outlive a command: open transactions,
 * temporary tables, pragmas and `last_insert_rowid()` would differ on a replica that has restarted.
 */
function withConnection(file, use) {
  const db = new DatabaseSync(file);
  try {
    db.exec('PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY'); // The Raft log provides durability.
    return use(db);
  } finally {
    db.close();
  }
}

/** node:sqlite binds every number as a REAL, which a TEXT column would store as '1.0'. */
function toSql(value) {
  return Number.isSafeInteger(value) ? BigInt(value) : value;
}

/** Malformed input must not make `apply` throw, because that would stop every node. */
function decodeList(bytes, start, end) {
  try {
    const value = decodeValue(bytes, start, end);
    return Array.isArray(value) ? value : [];
  } catch {
    return [];
  }
}
