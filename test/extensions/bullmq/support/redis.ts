import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { freePorts } from '../../../support/free-ports.ts';
import type { Ending } from '../../../support/ending.ts';
import { run, start } from '../../../support/run-program.ts';
import { until } from '../../../support/until.ts';

/** Whether Redis is installed. `.ci/run` sets `NEEDS_REDIS`, so that its tests are never skipped there. */
export const hasRedis: boolean =
  process.env['NEEDS_REDIS'] !== undefined || (await run('redis-server', ['--version'])).code === 0;

/** A server that can be stopped, and started again with its data. */
export interface Restartable {
  stop(): Promise<unknown>;
  start(): Promise<unknown>;
}

/** Starts a Redis. It writes its data only when it is stopped. */
export async function startRedis(t: Ending): Promise<Restartable & { readonly port: number }> {
  const [port] = await freePorts(1);
  const dir = mkdtempSync(path.join(tmpdir(), 'cordwood-redis-'));
  let redis: ReturnType<typeof start>;
  const end = async (signal: NodeJS.Signals): Promise<void> => {
    redis.child.kill(signal);
    await redis.finished;
  };
  const boot = async (): Promise<void> => {
    redis = start('redis-server', [
      '--bind',
      '127.0.0.1',
      '--port',
      String(port),
      '--dir',
      dir,
      '--save',
      '86400 1',
    ]);
    await until(
      () => `Redis to be ready: ${redis.stdout()}`,
      () => redis.stdout().includes('Ready to accept connections'),
    );
  };
  t.teardown(async () => {
    await end('SIGKILL');
    rmSync(dir, { recursive: true });
  });
  await boot();
  return { port: port!, start: boot, stop: () => end('SIGTERM') };
}
