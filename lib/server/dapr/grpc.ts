import type * as GrpcJs from '@grpc/grpc-js';
import type * as ProtoLoader from '@grpc/proto-loader';
import type * as Reflection from '@grpc/reflection';
import { readdir } from 'node:fs/promises';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { CordwoodError } from '../../../protocol/errors.ts';

const FOLDER = 'lib/server/dapr/proto';
const FILE = 'components.proto';
const PACKAGE = 'dapr.proto.components.v1';

/** The gRPC library, and the services that it provides here. */
export interface Grpc {
  readonly js: typeof GrpcJs;
  readonly services: Readonly<Record<ServiceName, GrpcJs.ServiceDefinition>>;
  readonly reflection: Reflection.ReflectionService;
}

export type ServiceName =
  | 'StateStore'
  | 'TransactionalStateStore'
  | 'TransactionalStoreMultiMaxSize'
  | 'PubSub';

/**
 * Loads the packages for gRPC. They are optional, because only Dapr needs them.
 *
 * @throws CordwoodError `UNSUPPORTED` if they are not installed
 */
export async function loadGrpc(): Promise<Grpc> {
  const [js, loader, { ReflectionService }] = await Promise.all([
    import('@grpc/grpc-js'),
    import('@grpc/proto-loader'),
    import('@grpc/reflection'),
  ]).catch((cause: unknown) => {
    if ((cause as NodeJS.ErrnoException).code !== 'ERR_MODULE_NOT_FOUND') throw cause;
    throw new CordwoodError(
      'UNSUPPORTED',
      'Dapr is served over gRPC, which is not installed: npm install @grpc/grpc-js @grpc/proto-loader @grpc/reflection',
      { cause },
    );
  });
  const definition = await loadDefinition(loader);
  const service = (name: ServiceName): GrpcJs.ServiceDefinition =>
    definition[`${PACKAGE}.${name}`] as GrpcJs.ServiceDefinition;
  const services = {
    StateStore: service('StateStore'),
    TransactionalStateStore: service('TransactionalStateStore'),
    TransactionalStoreMultiMaxSize: service('TransactionalStoreMultiMaxSize'),
    PubSub: service('PubSub'),
  };
  const names = Object.keys(services).map((name) => `${PACKAGE}.${name}`);
  return { js, services, reflection: new ReflectionService(definition, { services: names }) };
}

async function loadDefinition(loader: typeof ProtoLoader): Promise<ProtoLoader.PackageDefinition> {
  return loader.load(path.join(await findFolder(), FILE), {
    arrays: true,
    defaults: true,
    longs: Number,
    objects: true,
    oneofs: true,
  });
}

/**
 * The folder has the same place in the package and in a checkout. This file is in `dist/`, at a depth that depends on
 * how it was built.
 */
async function findFolder(): Promise<string> {
  for (let at = path.dirname(fileURLToPath(import.meta.url)); ; at = path.dirname(at)) {
    const folder = path.join(at, FOLDER);
    const found: string[] = await readdir(folder).catch(() => []);
    if (found.includes(FILE)) return folder;
    if (path.dirname(at) === at) throw new Error(`${FOLDER}/${FILE} is not there`);
  }
}
