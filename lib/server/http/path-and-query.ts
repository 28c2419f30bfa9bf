import { CordwoodError } from '../../../protocol/errors.ts';
import { nearName } from '../../util/near-name.ts';
import { jsonReply, type Reply } from './http-reply.ts';
import type { Request } from './http-request.ts';

/** Maximum number of items on one page of a list. */
const MAX_PAGE_LENGTH = 1_000;

/** Decodes a segment of a path. */
export function decoded(segment: string | undefined): string {
  try {
    return decodeURIComponent(segment ?? '');
  } catch {
    throw new CordwoodError('MALFORMED', 'the path is not percent-encoded UTF-8');
  }
}

/** Returns the name in a path after `/v1/maps/` and the like. */
export function nameOf({ segments }: Pick<Request, 'segments'>): string {
  return decoded(segments[2]);
}

/**
 * Refuses a parameter that is probably a misspelt one. It would have no effect: with `?ttl=` in place of `?ttlMs=`, a key
 * would stay forever. Others are ignored, because programs and proxies add their own.
 */
export function refuseMisspelt(query: URLSearchParams, known: readonly string[]): void {
  for (const name of query.keys()) {
    const meant = known.includes(name) || name.length < 3 ? undefined : nearName(name, known);
    if (meant !== undefined)
      throw new CordwoodError('MALFORMED', `there is no parameter ${name} (did you mean ${meant}?)`);
  }
}

/** Replies with a page of a list, and with the name after which the next page begins; null if there is none. */
export function pageReply(list: string, found: readonly { readonly name: string }[], limit: number): Reply {
  return jsonReply(200, { [list]: found, next: found.length === limit ? found.at(-1)!.name : null });
}

/** Returns the maximum length of a page of a list. */
export function limitOf(query: URLSearchParams): number {
  const limit = Number(query.get('limit') ?? 100);
  if (!Number.isInteger(limit) || limit < 1)
    throw new CordwoodError('MALFORMED', 'limit must be a whole number from 1');
  return Math.min(limit, MAX_PAGE_LENGTH);
}
