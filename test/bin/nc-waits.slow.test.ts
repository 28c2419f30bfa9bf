// @shares-process
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { PassThrough, Writable } from 'node:stream';
import t from '../support/tap.ts';
import { converse } from '../../bin/nc/converse.ts';
import { WaitingTakes } from '../../bin/nc/waiting-takes.ts';
import { VOCABULARY } from '../../lib/built-in/vocabulary.ts';
import { Client } from '../../lib/index.ts';
import { Status } from '../../protocol/constants.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';
import { until } from '../support/until.ts';

const { port } = await serveOneNode(t);
const connect = (): Promise<Client> => Client.connect({ addresses: [`127.0.0.1:${port}`] });
const other = await connect();
t.teardown(() => other.close());

interface Conversation {
  readonly client: Client;
  readonly output: PassThrough;
  readonly replies: string[];
  send(...lines: string[]): void;
  end(): Promise<string[]>;
}

async function startNc(): Promise<Conversation> {
  const [client, input, output] = [await connect(), new PassThrough(), new PassThrough()];
  const replies: string[] = [];
  createInterface({ input: output }).on('line', (line) => replies.push(line));
  const ended = converse(client, input, output, { timeout: 60_000, window: 4_096 }, false);
  return {
    client,
    output,
    replies,
    send: (...lines) => void input.write(`${lines.join('\n')}\n`),
    async end() {
      input.end();
      await ended;
      await client.close();
      return replies;
    },
  };
}

for (const isTogether of [true, false])
  t.test(`reports pass the takes of other slots, sent ${isTogether ? 'together' : 'apart'}`, async (t) => {
    const [nc, name] = [await startNc(), `mail-${isTogether}`];
    const queue = other.queue(name);
    const take = `take ${name} --wait 10m --lease 1h`;
    const takes = [take, `${take} --count 1`, `${take} --idempotency-key ${name}`];
    for (const line of isTogether ? [takes.join('\n')] : takes) {
      nc.send(line);
      await new Promise(setImmediate);
    }
    await queue.push('first');
    await until('the job', () => nc.replies.length === 1);
    const job = [name, ...nc.replies[0]!.split('\t').slice(0, 2)].join(' ');
    nc.send(`queue extend ${job}`, take, `queue progress ${job} half`, `queue log ${job} text`, `ack ${job}`);
    await until('the ack', async () => (await queue.status())!.taken === 0);
    for (const value of ['second', 'third', 'fourth']) await queue.push(value);
    t.match(await nc.end(), [/first/, /second/, /third/, /^yours/, /fourth/, 'reported', 'logged', 'ok']);
  });

t.test('waits remain a barrier for other lines', async (t) => {
  await other.queue('elsewhere').push('job');
  await other.stack('ready').push('value');
  for (const [line, reply] of [
    ['enqueue gate late', /^\d+$/],
    ['pop ready --wait 10m', /^value$/],
    ['take elsewhere --wait 10m', /job$/],
    ['queue job gate 999 --wait 1ms', /^ERR NOT_FOUND/],
    ['ack elsewhere 999 1', /^ERR/],
  ] as const) {
    await other.queue('gate').drop();
    const nc = await startNc();
    nc.send('take gate --wait 10m', 'take gate --wait 10m', line);
    await new Promise(setImmediate);
    t.equal(nc.client.outstanding, 2, `${line} has not started`);
    for (const value of ['one', 'two']) await other.queue('gate').push(value);
    t.match(await nc.end(), [/one$/, /two$/, reply]);
  }
});

t.test('the last of several waits can still be sent its value', async (t) => {
  const nc = await startNc();
  nc.send('push talk a', 'pop talk --wait 10m', 'pop talk --wait 10m');
  await until('the first value', () => nc.replies.length === 2);
  nc.send('push talk b');
  t.strictSame(await nc.end(), ['1', 'a', 'b', '1']);
});

t.test('a write that answers a reply feeds the remaining wait, but does not overtake it', async (t) => {
  for (const wait of ['20', '21'])
    for (const [values, write, expected] of [
      [['x', 'y'], 'push turn z', 'x'],
      [['x', 'y'], 'drop turn', 'x'],
      [['y'], 'push turn z', 'z'],
    ] as const) {
      const nc = await startNc();
      await other.stack('turn').pushMany(values);
      nc.send('pop turn --wait 20s', `pop turn --wait ${wait}s`);
      await once(nc.output, 'data');
      nc.send(write);
      t.strictSame((await nc.end()).slice(0, 2), ['y', expected], `${values.join()}: ${wait}, ${write}`);
      await other.stack('turn').drop();
    }
});

t.test('waits take at most 64 values while the output is blocked', async (t) => {
  const values = Array.from({ length: 1_000 }, (_, i) => `v${i}\n`);
  await other.stack('slow').pushMany(values.map((value) => value.trim()).toReversed());
  const client = await connect();
  t.teardown(() => client.close());
  let text = '';
  let resume: (() => void) | undefined;
  const output = new Writable({
    highWaterMark: 1,
    write(chunk, _, done) {
      text += String(chunk);
      if (resume === undefined) resume = done;
      else done();
    },
  });
  const input = new PassThrough().end('pop slow --wait 10m\n'.repeat(values.length));
  const ended = converse(client, input, output, { timeout: 60_000, window: 4_096 }, false);
  await until('the blocked output', () => resume !== undefined && client.outstanding === 0);
  t.equal(await other.stack('slow').size(), values.length - 64);
  resume!();
  await ended;
  t.ok(text === values.join(''), 'the others follow in order');
});

t.test('a write waits for the earlier ones after a reply that is large for the window', async (t) => {
  for (const [window, value, expected] of [
    [4_096, 'x'.repeat(1_500), 3],
    [4_096, '語'.repeat(1_500), 2],
    [32_768, 'x'.repeat(600), 2],
  ] as const) {
    const answers: (() => void)[] = [];
    const body = encodeValue(value);
    const write = (_options: unknown, _bytes: number, decode: (...answer: unknown[]) => unknown) =>
      new Promise((resolve) => answers.push(() => resolve(decode(Status.ok, body, 0, body.length))));
    const client = { requestWriter: { write } };
    const [input, output] = [new PassThrough(), new PassThrough()];
    const ended = converse(client as unknown as Client, input, output, { timeout: 60_000, window }, false);
    input.write('send 1\nsend 2\n');
    await until('two commands', () => answers.length === 2);
    answers[0]!();
    await once(output, 'data');
    input.end('send 3\n');
    await new Promise(setImmediate);
    t.equal(answers.length, expected, `${value.length} of ${value[0]}, window ${window}`);
    answers[1]!();
    await until('the third command', () => answers.length === 3);
    answers[2]!();
    await ended;
  }
});

t.test('waits that run together are served in their order', async (t) => {
  const nc = await startNc();
  const values = Array.from({ length: 5_000 }, (_, i) => `v${i}`);
  await other.stack('drain').pushMany(values);
  nc.send(...values.map(() => 'pop drain --wait 1ms'), 'pop drain --wait 1ms');
  nc.send('locks acquire door a --wait 50ms --idempotency-key door', 'locks acquire door b --wait 50ms');
  const replies = await nc.end();
  t.equal(
    replies.splice(0, values.length).findIndex((reply, i) => reply !== values.at(-1 - i)),
    -1,
  );
  t.match(replies, [/^ERR EMPTY/, /^\d/, /^ERR CONFLICT/]);
});

t.test('the oldest of identical takes gets the job, whichever the leader has called', async (t) => {
  const [takes, request] = [new WaitingTakes(), VOCABULARY.parseLine('take mail --wait 1m')!];
  const answers: ((job: { id: number } | null) => void)[] = [];
  const outcomes = [0, 1, 2].map(() =>
    takes.run(
      request,
      () => new Promise((resolve) => answers.push(resolve)),
      () => true,
    ),
  );
  answers[2]!(null);
  answers[1]!({ id: 1 });
  answers[0]!(null);
  await until('the other two wait again', () => answers.length === 5);
  for (const answer of answers.slice(3)) answer(null);
  t.strictSame(await Promise.all(outcomes), [{ id: 1 }, null, null]);
});

t.test('a take does not use up its time while the output is blocked', async (t) => {
  const [takes, request] = [new WaitingTakes(), VOCABULARY.parseLine('pop s --wait 5s')!];
  let [nowMs, isBlocked] = [0, true];
  const clock = t.capture(performance, 'now', () => nowMs);
  const outcome = takes.run(
    request,
    async ({ fields }) => ({ waitMs: fields['waitMs'] as number }),
    () => !isBlocked,
  );
  [nowMs, isBlocked] = [60_000, false];
  takes.restartTimes();
  nowMs += 1000;
  takes.release();
  clock.restore();
  t.strictSame(await outcome, { waitMs: 4000 });
});
