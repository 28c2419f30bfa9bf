import type { Right } from '../../../protocol/constants.ts';
import type { Reply } from './http-reply.ts';
import type { Request } from './http-request.ts';

/** A method and a path in Hono's notation, and the function that handles their requests. */
export interface Route {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE';
  readonly path: string;
  /** The permission that a caller needs; null if the route is open to everybody. */
  readonly right: Right | null;
  /**
   * Set if a reply may take so long that its caller can lose the permission in the meantime. The connection is then
   * closed.
   */
  readonly lasts?: boolean;
  /**
   * What the route reaches, if confined users may ask for it: `data`, only through `Request.client`, or the
   * `members` of the cluster, which users without `only` may see. They are refused all other routes that need
   * a permission.
   */
  readonly reaches?: 'data' | 'members';
  /** Whether a request for this address renews a lease. Its caller's rate does not apply then. */
  readonly renews?: (url: string) => boolean;
  handle(request: Request): Reply | Promise<Reply>;
}

/** Returns the method and path as they appear in the audit log: `GET /v1/status`. */
export function titleOf({ method, path }: Pick<Route, 'method' | 'path'>): string {
  return `${method} ${path}`;
}

/** Returns a path as the documents write it: `/v1/maps/NAME/KEY` for `/v1/maps/:name/:key{.+}`. */
export function shownPath(path: string): string {
  return path.replace(/:(\w+)(\{[^}]*\})?/g, (_, name: string) => name.toUpperCase());
}

/** Methods that any path may accept. */
export const METHODS: readonly string[] = ['GET', 'HEAD', 'POST', 'PUT', 'DELETE', 'OPTIONS'];
