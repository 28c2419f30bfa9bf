/** One replica of an app, which uses the node in its own zone. It carries out the calls of its parent process. */
import { Client, RaftNode } from '../../lib/index.ts';
import { atRandom } from '../apps/paced.ts';
import { connectRabbitMq } from '../peers/queues/rabbitmq.ts';

const SLOTS = 10;
const VALUE_BYTES = 200;
const KEYS = 5000;

let put: (key: string, value: Buffer) => Promise<unknown>;
let push: (value: Buffer) => void;
const latenciesMs: number[] = [];

/** The same clock in all processes of a host. */
function nowMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

function record(value: Uint8Array): void {
  latenciesMs.push(nowMs() - new DataView(value.buffer, value.byteOffset).getFloat64(0));
}

const calls = {
  async embed(options: {
    id: number;
    cluster: string[];
    peerListen: string;
    dataDir: string;
  }): Promise<void> {
    const node = await RaftNode.start(options);
    await node.ready();
    const client = Client.local(node, { timeoutMs: 30_000 });
    const [map, queue] = [client.map('bench'), client.queue<Uint8Array>('bench')];
    put = (key, value) => map.put(key, value);
    push = (value) => void queue.push(value);
    void queue.work(({ value }) => record(value), { concurrency: SLOTS });
  },

  async useRabbitMq(port: number): Promise<void> {
    const broker = await connectRabbitMq(port);
    push = (value) =>
      broker.push(value, (error) => {
        throw error;
      });
    await broker.work(SLOTS, record);
  },

  async useEtcd(address: string): Promise<void> {
    const grpc = await import('@grpc/grpc-js');
    const client = new grpc.Client(address, grpc.credentials.createInsecure(), {
      'grpc.enable_http_proxy': 0,
    });
    const same = (bytes: Buffer): Buffer => bytes;
    // A field of Protocol Buffers with a length of two bytes.
    const field = (number: number, bytes: Buffer): Buffer[] => [
      Buffer.of((number << 3) | 2, 0x80 | (bytes.length & 0x7f), bytes.length >> 7),
      bytes,
    ];
    put = (key, value) =>
      new Promise((resolve, reject) => {
        const request = Buffer.concat([...field(1, Buffer.from(key)), ...field(2, value)]);
        client.makeUnaryRequest('/etcdserverpb.KV/Put', same, same, request, (error, answer) =>
          error === null ? resolve(answer) : reject(error),
        );
      });
  },

  /** Resolves to the number of calls that it has made. One that fails ends the process. */
  load(op: 'job' | 'put', ratePerS: number, seconds: number): Promise<number> {
    return atRandom(ratePerS, seconds, (sentMs, number) => {
      const value = Buffer.alloc(VALUE_BYTES, 'x');
      value.writeDoubleBE(nowMs());
      if (op === 'job') push(value);
      else void put(`key-${number % KEYS}`, value).then(() => latenciesMs.push(performance.now() - sentMs));
    });
  },

  takeLatencies: (): number[] => latenciesMs.splice(0),
};
export type Calls = typeof calls;

process.on('message', ({ name, args }: { name: keyof Calls; args: unknown[] }) => {
  void Promise.resolve(Reflect.apply(calls[name], calls, args)).then((result: unknown) =>
    process.send!({ result }),
  );
});
process.on('disconnect', () => process.exit());
