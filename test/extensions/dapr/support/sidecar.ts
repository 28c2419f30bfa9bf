import * as grpc from '@grpc/grpc-js';
import { load, type PackageDefinition } from '@grpc/proto-loader';
import path from 'node:path';
import { root } from '../../../support/root.ts';

type Fields = Readonly<Record<string, unknown>>;
/** An answer, with what is not in it as null or empty. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- answers of all methods, as tests look at them
export type Answer = any;
export type CallFailure = grpc.ServiceError;

const PACKAGE = 'dapr.proto.components.v1';
const REFLECTION = 'grpc.reflection.v1alpha.ServerReflection';
const OPTIONS = { arrays: true, defaults: true, longs: Number, objects: true, oneofs: true };
const components = await load(path.join(root, 'lib/extensions/dapr/proto/components.proto'), OPTIONS);
const reflection = await load(
  path.join(root, 'node_modules/@grpc/reflection/build/proto/grpc/reflection/v1alpha/reflection.proto'),
  OPTIONS,
);

/** Talks to a component as a Dapr sidecar does: over one connection, with the name of the component in each call. */
export class Sidecar {
  readonly #client: grpc.Client;
  readonly #metadata = new grpc.Metadata();

  constructor(socket: string, component: string) {
    // Otherwise all clients in this process share a connection.
    const options = { 'grpc.use_local_subchannel_pool': 1 };
    this.#client = new grpc.Client(`unix:${socket}`, grpc.credentials.createInsecure(), options);
    this.#metadata.set('x-component-instance', component);
  }

  /** Calls a method such as `StateStore/Get`. */
  call(method: string, request: Fields = {}, deadlineMs = 60_000): Promise<Answer> {
    const { path: name, requestSerialize, responseDeserialize } = methodOf(components, PACKAGE, method);
    return new Promise((resolve, reject) => {
      this.#client.makeUnaryRequest(
        name,
        requestSerialize as (value: Fields) => Buffer,
        responseDeserialize,
        request,
        this.#metadata,
        { deadline: Date.now() + deadlineMs },
        (error, answer) => {
          if (error === null) resolve(answer);
          else reject(error);
        },
      );
    });
  }

  /** Sends bytes as they are, and resolves to those of the answer. */
  callRaw(method: string, request: Buffer): Promise<Buffer> {
    const same = (bytes: Buffer): Buffer => bytes;
    return new Promise((resolve, reject) => {
      this.#client.makeUnaryRequest(
        `/${PACKAGE}.${method}`,
        same,
        same,
        request,
        this.#metadata,
        {},
        (error, answer) => {
          if (error === null) resolve(answer!);
          else reject(error);
        },
      );
    });
  }

  /** Subscribes to a topic. */
  pull(topic: string, metadata: Fields = {}): grpc.ClientDuplexStream<Fields, Answer> {
    const {
      path: name,
      requestSerialize,
      responseDeserialize,
    } = methodOf(components, PACKAGE, 'PubSub/PullMessages');
    const stream = this.#client.makeBidiStreamRequest(
      name,
      requestSerialize as (value: Fields) => Buffer,
      responseDeserialize as (bytes: Buffer) => Answer,
      this.#metadata,
    );
    stream.write({ topic: { name: topic, metadata } });
    return stream;
  }

  /** Asks which services there are, as Dapr does when it starts. */
  services(): Promise<string[]> {
    const {
      path: name,
      requestSerialize,
      responseDeserialize,
    } = methodOf(reflection, '', `${REFLECTION}/ServerReflectionInfo`);
    const stream = this.#client.makeBidiStreamRequest(
      name,
      requestSerialize as (value: Fields) => Buffer,
      responseDeserialize as (bytes: Buffer) => Answer,
    );
    return new Promise((resolve, reject) => {
      stream.on('error', reject);
      stream.on('data', ({ listServicesResponse }: Answer) => {
        stream.end();
        resolve(listServicesResponse.service.map((service: { name: string }) => service.name));
      });
      stream.write({ listServices: '*' });
    });
  }

  close(): void {
    this.#client.close();
  }
}

function methodOf(
  definition: PackageDefinition,
  prefix: string,
  method: string,
): grpc.MethodDefinition<Fields, Answer> {
  const [service, name] = method.split('/') as [string, string];
  const found = definition[prefix === '' ? service : `${prefix}.${service}`] as grpc.ServiceDefinition;
  return found[name] as grpc.MethodDefinition<Fields, Answer>;
}
