/** One replica of an app, which uses the node in its own zone. It executes the calls of its parent process. */
import { Client, RaftNode } from '../../lib/index.ts';
import { atRandom } from '../apps/paced.ts';
import { connectRabbitMq } from '../peers/queues/rabbitmq.ts';
import { connectGrpcJs, connectHttp2 } from './grpc-clients.ts';
import { answerCalls } from '../support/answer-calls.ts';

const SLOTS = 10;
const VALUE_BYTES = 200;
const KEYS = 5000;
const READ_KEY = 'read';
const READ_VALUE = Buffer.alloc(VALUE_BYTES, 'r');

export type ZoneOperation = 'job' | 'put' | 'get';

let node: RaftNode;
/** A linearizable read. Resolves to bytes that contain the value. */
let get: (key: string) => Promise<Uint8Array | undefined>;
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

function checkRead(response: Uint8Array | undefined): void {
  if (!Buffer.from(response ?? []).includes(READ_VALUE))
    throw new Error('a get did not return the stored value');
}

const calls = {
  async embed(options: {
    id: number;
    cluster: string[];
    peerListen: string;
    dataDir: string;
  }): Promise<void> {
    node = await RaftNode.start(options);
    await node.ready();
    const client = Client.local(node, { timeoutMs: 30_000 });
    const [map, queue] = [client.map<Uint8Array>('bench'), client.queue<Uint8Array>('bench')];
    put = (key, value) => map.put(key, value);
    get = (key) => map.get(key);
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

  async useEtcd(address: string, client: 'grpc-js' | 'http2'): Promise<void> {
    const call = client === 'http2' ? connectHttp2(address) : await connectGrpcJs(address);
    // A field of Protocol Buffers with a length of two bytes.
    const field = (number: number, bytes: Buffer): Buffer[] => [
      Buffer.of((number << 3) | 2, 0x80 | (bytes.length & 0x7f), bytes.length >> 7),
      bytes,
    ];
    const request = (method: string, fields: Buffer[]): Promise<Buffer> =>
      call(`/etcdserverpb.KV/${method}`, Buffer.concat(fields));
    put = (key, value) => request('Put', [...field(1, Buffer.from(key)), ...field(2, value)]);
    get = (key) => request('Range', field(1, Buffer.from(key)));
  },

  isLeader: (): boolean => node.status().role === 'leader',

  async storeReadValue(): Promise<void> {
    await put(READ_KEY, READ_VALUE);
  },

  /** Resolves to the number of calls that it has made. One that fails ends the process. */
  load(op: ZoneOperation, ratePerS: number, seconds: number): Promise<number> {
    return atRandom(ratePerS, seconds, (sentMs, number) => {
      const value = Buffer.alloc(VALUE_BYTES, 'x');
      value.writeDoubleBE(nowMs());
      const done = (): number => latenciesMs.push(performance.now() - sentMs);
      if (op === 'job') push(value);
      else if (op === 'put') void put(`key-${number % KEYS}`, value).then(done);
      else void get(READ_KEY).then(checkRead).then(done);
    });
  },

  takeLatencies: (): number[] => latenciesMs.splice(0),
};
export type Calls = typeof calls;

answerCalls(calls);
