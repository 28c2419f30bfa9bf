// A data type outside the package. Its table gives it HTTP routes, RESP commands, permissions and audit lines.
import assert from 'node:assert';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { builtInMachine, Client, collection, RaftNode } from 'cordwood';
import * as declare from 'cordwood/data-type';
import { startServer } from 'cordwood/server';
import { faultErrors, simulate } from 'cordwood/testing';

const { callOperation, integer, list, optional, read, text, write } = declare;
const MAX_POINTS = 1e12;
const name = text('name', { max: 100, word: 'board', help: 'name of the leaderboard' });
const player = text('player', { max: 100, help: 'name of the player' });
const points = integer('points', { max: MAX_POINTS });

export const Boards = declare.operations(
  { name: 'board', keeps: 'leaderboards', numbers: { submit: 600, best: 601, top: 602 } },
  {
    submit: write([name, player, points], {
      summary: 'submit a score, and print the best one of the player',
      answers: integer('best'),
      http: 'POST /v1/leaderboards/:name/:player',
      command: 'board submit <name> <player> <points>',
    }),
    best: read([name, player], {
      summary: 'print the best score of a player',
      answers: integer('best'),
      notFound: '{player} has no score on {name}',
      http: 'GET /v1/leaderboards/:name/:player',
      command: 'board best <name> <player>',
    }),
    top: read([name, optional(integer('count', { min: 1, max: 1000 }), 10)], {
      summary: 'list the best players',
      answers: list('players', [player, points]),
      lists: 'players',
      http: 'GET /v1/leaderboards/:name',
      command: 'board top <name> [count]',
    }),
  },
);

// Keys are sorted as text, so a rank counts down in a fixed number of digits. The length keeps boards apart.
const board = (name) => `${name.length}:${name}`;
const rank = (name, player, points) =>
  `${board(name)}${String(MAX_POINTS - points).padStart(13, '0')}${player}`;

export const leaderboards = declare.defineDataType({
  name: 'leaderboards',
  table: declare.tableOf(Boards),
  part: () =>
    declare.tablePart(Boards, {
      ops: [600, 619],
      collections: { scores: collection(), ranking: collection() },
      run: {
        submit({ scores, ranking }, { name, player, points }) {
          const best = scores.get(board(name) + player);
          if (best >= points) return best;
          if (best !== undefined) ranking.delete(rank(name, player, best));
          scores.set(board(name) + player, points);
          ranking.set(rank(name, player, points), { player, points });
          return points;
        },
        best: ({ scores }, { name, player }) => scores.get(board(name) + player),
        top({ ranking }, { name, count }) {
          const players = [];
          for (const [, entry] of ranking.entries({ prefix: board(name) }))
            if (players.push(entry) === count) break;
          return players;
        },
      },
    }),
});

export const machine = () => builtInMachine({ dataTypes: [leaderboards] });

async function show() {
  const dataDir = mkdtempSync(path.join(tmpdir(), 'leaderboard-'));
  const node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir, machine: machine() });
  const server = await startServer({ node, listen: { port: 0 } });
  const get = async (path, init) => (await fetch(`http://${server.address}${path}`, init)).text();
  await get('/v1/leaderboards/chess/ann', { method: 'POST', body: '{"points":12}' });
  await callOperation(Client.local(node), Boards.submit, { name: 'chess', player: 'bob', points: 30 });
  console.log(JSON.parse(await get('/v1/leaderboards/chess')).players[0]); // { player: 'bob', points: 30 }
  console.log(/^cordwood_machine_board_keys .*/m.exec(await get('/metrics'))[0]); // cordwood_machine_board_keys 4
  await server.close();
  await node.close();
  rmSync(dataDir, { recursive: true });

  const { seeds } = await simulate({
    machine,
    seeds: 3,
    expectedErrors: faultErrors,
    async step({ client, rng }) {
      const score = {
        name: 'chess',
        player: `p${Math.floor(rng.next() * 5)}`,
        points: Math.floor(rng.next() * 1e6),
      };
      await callOperation(client, Boards.submit, score);
      assert((await callOperation(client, Boards.best, score)) >= score.points, 'a score was lost');
    },
  });
  console.log(`${seeds} runs with faults, and no score lost`); // 3 runs with faults, and no score lost
}

if (process.argv[1] === import.meta.filename) await show();
