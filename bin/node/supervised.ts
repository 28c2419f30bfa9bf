import type { NodeStatus } from '../../lib/node/status/status.ts';

/** Messages from the supervisor of a local cluster to a node's process. */
export type ToNode =
  | { readonly type: 'status'; readonly seq: number }
  /** `transfer`: transfer leadership first. */
  | { readonly type: 'stop'; readonly transfer: boolean };

/** Messages from a node's process to its supervisor. */
export type FromNode =
  | { readonly type: 'ready' }
  | { readonly type: 'leader'; readonly leader: number | null; readonly term: number }
  | { readonly type: 'status'; readonly seq: number; readonly status: NodeStatus }
  | { readonly type: 'failed'; readonly message: string };
