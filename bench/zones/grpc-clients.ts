import { connect, type IncomingHttpHeaders } from 'node:http2';

/** Makes a unary gRPC call with an encoded message, and resolves to the encoded response. */
export type UnaryCall = (path: string, message: Buffer) => Promise<Buffer>;

/** A compression flag and the length of the message. */
const PREFIX_BYTES = 5;

/** Connects with grpc-js, as Node programs do. */
export async function connectGrpcJs(address: string): Promise<UnaryCall> {
  const grpc = await import('@grpc/grpc-js');
  const client = new grpc.Client(address, grpc.credentials.createInsecure(), { 'grpc.enable_http_proxy': 0 });
  const same = (bytes: Buffer): Buffer => bytes;
  return (path, message) =>
    new Promise((resolve, reject) => {
      client.makeUnaryRequest(path, same, same, message, (error, response) =>
        error === null ? resolve(response!) : reject(error),
      );
    });
}

/** Connects without a library. At thousands of calls a second, grpc-js fills a core and would be measured instead of the server. */
export function connectHttp2(address: string): UnaryCall {
  // With the default of 10 MB, Node would refuse calls when an overloaded server has thousands of them in flight.
  const session = connect(`http://${address}`, { maxSessionMemory: 1000 });
  return (path, message) =>
    new Promise((resolve, reject) => {
      const frame = Buffer.concat([Buffer.alloc(PREFIX_BYTES), message]);
      frame.writeUInt32BE(message.length, 1);
      const chunks: Buffer[] = [];
      // The status is in the trailers, or in the headers if the call fails at once.
      let last: IncomingHttpHeaders = {};
      const keep = (headers: IncomingHttpHeaders): void => void (last = headers);
      session
        .request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers' })
        .on('response', keep)
        .on('trailers', keep)
        .on('data', (chunk: Buffer) => chunks.push(chunk))
        .on('error', reject)
        .on('close', () => {
          if (last['grpc-status'] === '0') resolve(Buffer.concat(chunks).subarray(PREFIX_BYTES));
          else reject(new Error(`${path} failed: ${String(last['grpc-message'] ?? 'no status')}`));
        })
        .end(frame);
    });
}
