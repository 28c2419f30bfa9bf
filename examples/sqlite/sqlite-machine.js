// A replicated SQLite database. It needs node:sqlite: Node.js 22.13 or later.
import { constants, copyFileSync, createReadStream, mkdirSync, renameSync, rmSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { Status } from 'cordwood';
import { decodeValue, writeValue } from 'cordwood/protocol';

// ERROR (such as malformed JSON or a repeated migration), TOOBIG, CONSTRAINT, MISMATCH and RANGE depend only on the
// command and the data, provided that every replica's SQLite supports the statements.
const REJECTIONS = [1, 18, 19, 20, 25];
const isParameter = (value) =>
  value === null || value instanceof Uint8Array || ['string', 'number'].includes(typeof value);

/**
 * Clients send `[name, ...parameters]` to execute a statement of `commands` or `queries`. Commands must be deterministic:
 * pass times and random values as parameters. Each node needs a `workDir` of its own, outside its `dataDir`.
 */
export function sqliteMachine({ workDir, schema, commands, queries }) {
  // The database must start empty. The node restores its snapshot and replays its log at every start, so a file
  // from the previous run would receive those commands twice.
  const directory = path.join(workDir, 'sqlite-working-copy');
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  const file = path.join(directory, 'state.db');
  let snapshots = 0;
  let db = open();
  db.exec(schema);

  function open() {
    const opened = new DatabaseSync(file);
    opened.exec('PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY'); // The Raft log provides durability.
    return opened;
  }

  const executor = (statements) => (bytes, start, end, out) => {
    const reply = (status, value) => (writeValue(out, value), status);
    const [name, ...parameters] = decodeList(bytes, start, end);
    if (typeof name !== 'string' || !Object.hasOwn(statements, name) || !parameters.every(isParameter))
      return reply(Status.badCommand, 'Send the name of a statement, followed by its parameters.');
    try {
      const statement = db.prepare(statements[name]);
      statement.setReadBigInts(true); // Otherwise an integer above 2^53 throws.
      return reply(Status.ok, statement.all(...parameters.map(toSql)));
    } catch (error) {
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
    apply: executor(commands),
    query: executor(queries),
    snapshot() {
      // Copy the database before the next command changes it. Reading the copy does not block the node.
      const copy = path.join(directory, `snapshot-${++snapshots}.db`);
      copyFileSync(file, copy, constants.COPYFILE_FICLONE);
      return { chunks: () => createReadStream(copy), release: () => rmSync(copy, { force: true }) };
    },
    async restore(chunks) {
      await writeFile(`${file}.new`, chunks);
      db.close();
      renameSync(`${file}.new`, file);
      db = open();
    },
  };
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
