// What `cordwood/bullmq` takes from this folder.
export { BullPart } from './state/bull-part.ts';
export { createCordwoodBackend } from './client/backend.ts';
export type { BackendOptions } from './client/worker-calls.ts';
export type { ConnectionOption } from './client/bull-connection.ts';
export {
  copyFromRedis,
  type CopyOptions,
  type CopyReport,
  describeCopy,
  type RedisQueue,
} from './copy-from-redis.ts';
