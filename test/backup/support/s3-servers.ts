import { existsSync, mkdirSync } from 'node:fs';
import path from 'node:path';
import { AwsV4Signer } from 'aws4fetch';
import type { Test } from 'tap';
import { freePorts } from '../../support/free-ports.ts';
import { type Running, start } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';

export const CREDENTIALS = { accessKeyId: 'test-id', secretAccessKey: 'test-secret-9f3a' } as const;
export const VARIABLES: Readonly<Record<string, string>> = {
  AWS_ACCESS_KEY_ID: CREDENTIALS.accessKeyId,
  AWS_SECRET_ACCESS_KEY: CREDENTIALS.secretAccessKey,
};

/** Returns the path of a program; null if it is not installed, and `TEST_S3_TOOLS` does not say that it is. */
export function toolPath(name: string): string | null {
  const named = process.env['TEST_S3_TOOLS'];
  if (named) return path.join(named, name);
  const places = (process.env['PATH'] ?? '').split(path.delimiter).map((folder) => path.join(folder, name));
  return places.find((place) => existsSync(place)) ?? null;
}

/** Starts SeaweedFS on the loopback, with the bucket `backups`. Resolves to its endpoint. */
export async function startSeaweed(t: Test, directory: string): Promise<string> {
  const names = ['s3.port', 'master.port', 'volume.port', 'filer.port'].flatMap((name) => [
    name,
    `${name}.grpc`,
  ]);
  const ports = await freePorts(names.length);
  mkdirSync(directory);
  const args = [
    'server',
    `-dir=${directory}`,
    '-ip=127.0.0.1',
    '-ip.bind=127.0.0.1',
    '-master.telemetry=false',
    '-master.volumeSizeLimitMB=64',
    '-master.raftHashicorp',
    '-volume.max=20',
    '-volume.minFreeSpace=1MiB',
    '-filer',
    '-s3',
    '-s3.port.iceberg=0',
    // Relative to the working directory, whose own path may be too long for a socket.
    '-filer.localSocket=filer.sock',
    '-s3.localSocket=s3.sock',
    ...names.map((name, i) => `-${name}=${ports[i]}`),
  ];
  const env = { ...process.env, ...VARIABLES };
  return ready(t, start(toolPath('weed')!, args, { env, cwd: directory }), ports[0]!);
}

/** The same for rclone, which ignores conditions. */
export async function startRclone(t: Test, directory: string): Promise<string> {
  const [port] = await freePorts(1);
  mkdirSync(directory);
  const key = `${CREDENTIALS.accessKeyId},${CREDENTIALS.secretAccessKey}`;
  const args = [
    'serve',
    's3',
    directory,
    '--addr',
    `127.0.0.1:${port}`,
    '--auth-key',
    key,
    '--config',
    '',
    '--cache-dir',
    `${directory}.cache`,
  ];
  return ready(t, start(toolPath('rclone')!, args), port!);
}

async function ready(t: Test, server: Running, port: number): Promise<string> {
  t.teardown(async () => {
    server.child.kill('SIGKILL');
    await server.finished;
  });
  const endpoint = `http://127.0.0.1:${port}`;
  const put = async (name: string, body = ''): Promise<boolean> => {
    if (server.child.exitCode !== null) throw new Error(`the server has ended: ${server.stderr()}`);
    const request = {
      ...CREDENTIALS,
      method: 'PUT',
      url: `${endpoint}/${name}`,
      body,
      service: 's3',
      region: 'us-east-1',
    };
    const { headers } = await new AwsV4Signer(request).sign();
    const answer = await fetch(request.url, { method: 'PUT', headers, body }).catch(() => null);
    await answer?.arrayBuffer();
    return answer?.ok === true || answer?.status === 409;
  };
  await until('the bucket', () => put('backups'));
  // SeaweedFS can create a bucket before its volume server has started.
  await until('the first object', () => put('backups/ready', 'ready'));
  return endpoint;
}
