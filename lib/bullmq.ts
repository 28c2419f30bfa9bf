/**
 * `cordwood/bullmq`: a store for BullMQ 6, in place of Redis. See docs/bullmq.md.
 *
 * @module cordwood/bullmq
 */
import type { ClientOptions } from './client/options.ts';
import type { Client } from './built-in/client.ts';

export * from './extensions/bullmq/public.ts';

/** A `ConnectionOption` whose client has the methods of all built-in data types. */
export type CordwoodConnection = Client | ClientOptions;
