/** A store for BullMQ 6, in place of Redis. See docs/bullmq.md. */
export { BullPart } from '../machine/bullmq/bull-part.ts';
export { type BackendOptions, createCordwoodBackend } from './backend.ts';
export type { CordwoodConnection } from './bull-connection.ts';
