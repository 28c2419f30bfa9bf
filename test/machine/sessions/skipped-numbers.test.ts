import t from '../../support/tap.ts';
import { FieldReader, readSession, writeSession } from '../../../lib/machine/sessions/session-codec.ts';
import { ABSENT, Session } from '../../../lib/machine/sessions/session.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Limits } from '../../../protocol/constants.ts';
import { Random } from '../../support/random.ts';

type Answer = { status: number; body: Buffer };

function recordOf(session: Session): Buffer {
  const out = new ByteWriter();
  writeSession(session, out);
  return Buffer.from(out.take());
}

/** Returns the snapshot record that the format prescribes for these answers. */
function expectedRecord(low: number, next: number, answers: Map<number, Answer>): Buffer {
  const out = new ByteWriter();
  out.u64(1).u64(1000).u64(0).u64(0).u64(low).u64(next).u8(0).u32(0).u32(answers.size);
  for (const [seq, { status, body }] of [...answers].sort(([a], [b]) => a - b))
    out
      .u32(seq - low)
      .u8(status)
      .u32(body.length)
      .bytes(body);
  return Buffer.from(out.take());
}

t.test('answers, charged bytes and snapshots follow a model, whatever is skipped', async (t) => {
  for (let seed = 1; seed <= 60; seed++) {
    const random = new Random(seed);
    const reach = random.pick([3, 20, 300, Limits.maxSessionWindow]);
    const answers = new Map<number, Answer>();
    let session = new Session(1, 1000, '', 0);
    let low = random.pick([1, 2 ** 32 - 50, 2 ** 52]);
    let next = low;
    session.acknowledge(low);
    for (let step = 0; step < 400; step++) {
      const seq = random.pick([next, next + random.below(reach), low + random.below(next - low + 1)]);
      if (seq - low >= Limits.maxSessionWindow || random.below(25) === 0) {
        low = random.pick([seq, low + random.below(seq - low + 1)]);
        next = Math.max(next, low);
        for (const each of answers.keys()) if (each < low) answers.delete(each);
        session.acknowledge(low);
        if (random.below(2) === 0) session.trim();
      } else if ((session.find(seq) !== ABSENT) !== answers.has(seq)) t.fail(`seed ${seed}: find(${seq})`);
      else if (!answers.has(seq)) {
        const answer = { status: random.below(20), body: Buffer.alloc(random.below(40), step) };
        answers.set(seq, answer);
        next = Math.max(next, seq + 1);
        session.record(seq, answer.status, answer.body, 0, answer.body.length);
      }
      const record = recordOf(session);
      const charged = [...answers.values()].reduce((sum, { body }) => sum + body.length, 16 * (next - low));
      if (!record.equals(expectedRecord(low, next, answers)) || session.chargedBytes !== charged)
        return void t.fail(`seed ${seed}, step ${step}`);
      if (random.below(50) === 0) session = readSession(new FieldReader(record, 0, record.length), 0);
    }
  }
  t.pass();
});

t.test('the memory of a session depends on its commands, not on the numbers that it skips', async (t) => {
  const body = Uint8Array.of(1);
  const before = process.memoryUsage().arrayBuffers;
  const sessions = Array.from({ length: 200 }, (_, id) => {
    const session = new Session(id, 1000, '', 0);
    for (const seq of [1, 65_000, 30_000, 65_001]) session.record(seq, 0, body, 0, 1);
    if (id % 2 === 0) session.acknowledge(65_001);
    return session;
  });
  const bytesPerSession = (process.memoryUsage().arrayBuffers - before) / sessions.length;
  t.ok(bytesPerSession < 1024, `${bytesPerSession} bytes for each session`);
});
