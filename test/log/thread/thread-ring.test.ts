// @shares-process
import t from '../../support/tap.ts';
import { ringMemory, RingReader, RingWriter } from '../../../lib/log/thread/thread-ring.ts';

const FIELDS = 1000;

t.test(
  'messages that found no room arrive, even if the ring is full again when the writer hears of room',
  async (t) => {
    const memory = ringMemory();
    const [writer, reader] = [new RingWriter(memory), new RingReader(memory)];
    const got: number[] = [];
    let sent = 0;
    const write = (): void => writer.write(Array<number>(FIELDS).fill(sent++));
    const readAll = (): void => {
      for (let fields = reader.read(); fields !== null; fields = reader.read()) got.push(fields[0]!);
    };

    while (sent < 30) write();
    readAll();
    // Before the reader looks whether it is waited for, one more message makes the writer fill the ring again.
    write();
    t.ok(reader.starved);
    writer.refill();

    for (readAll(); reader.starved; readAll()) writer.refill();
    t.strictSame(got, [...Array(sent).keys()]);
  },
);
