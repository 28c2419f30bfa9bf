// Three replicas of a SQLite database in one process. Each run adds two notes.
import { Client, RaftNode } from 'cordwood';
import { sqliteMachine } from './sqlite-machine.js';

const sql = {
  schema: 'CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL, added DEFAULT CURRENT_TIMESTAMP)',
  commands: { add: 'INSERT INTO notes (text) VALUES (?) RETURNING id' },
  upgrades: { tags: { addTags: ['ALTER TABLE notes ADD tag TEXT', "UPDATE notes SET tag = 'old'"] } },
  queries: { count: 'SELECT count(*) AS notes FROM notes' },
};

const dataDir = process.env.DATA_DIR ?? 'data/notes';
const start = (workDir) =>
  RaftNode.start({ autopilot: true, voters: 3, dataDir, machine: sqliteMachine({ ...sql, workDir }) });
const nodes = await Promise.all(['work/a', 'work/b', 'work/c'].map(start));
await Promise.all(nodes.map((node) => node.ready()));

const client = Client.local(nodes[0]);
console.log((await client.send(['add', 'Buy birch'])).rows); // [ { id: 1 } ]
await nodes[0].takeSnapshot(); // Optional: nodes also take snapshots automatically.
await client.send(['addTags']); // A migration runs only once.
await client.send(['add', 'Stack it']);
console.log(await client.send(['add', null]).catch((error) => error.code)); // BAD_COMMAND
console.log(await client.ask(['count'])); // [ { notes: 2 } ]

await client.close();
await Promise.all(nodes.map((node) => node.close()));
