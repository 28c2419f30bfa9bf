import type * as GrpcJs from '@grpc/grpc-js';
import type * as Reflection from '@grpc/reflection';
import { readdir } from 'node:fs/promises';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { CordwoodError } from '../../../protocol/errors.ts';

const FOLDER = 'lib/extensions/dapr/proto';
const FILE = 'components.proto';
const PACKAGE = 'dapr.proto.components.v1';
const SERVICES = [
  'StateStore',
  'TransactionalStateStore',
  'TransactionalStoreMultiMaxSize',
  'PubSub',
] as const;

/** The gRPC library, and the services that it provides here. */
export interface Grpc {
  readonly js: typeof GrpcJs;
  readonly services: Readonly<Record<(typeof SERVICES)[number], GrpcJs.ServiceDefinition>>;
  readonly reflection: Reflection.ReflectionService;
}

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
      'the gRPC packages that cordwood dapr needs are not installed: npm install @grpc/grpc-js @grpc/proto-loader @grpc/reflection',
      { cause },
    );
  });
  const decoding = { arrays: true, defaults: true, longs: Number, objects: true, oneofs: true };
  const definition = await loader.load(path.join(await findFolder(), FILE), decoding);
  const services: object = Object.fromEntries(
    SERVICES.map((name) => [name, definition[`${PACKAGE}.${name}`]]),
  );
  const reflection = new ReflectionService(definition, {
    services: SERVICES.map((name) => `${PACKAGE}.${name}`),
  });
  return { js, services: services as Grpc['services'], reflection };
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
    if (path.dirname(at) === at)
      throw new Error(`${FOLDER}/${FILE} is missing from the package: reinstall cordwood`);
  }
}
