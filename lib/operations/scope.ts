import { createHash } from 'node:crypto';
import { DEFAULT_NAMESPACE, namespacePrefix } from '../../protocol/namespaces.ts';
import type { Permissions } from './permissions.ts';
import type { Quota } from './quota.ts';

export interface ScopeOptions {
  readonly namespace: string;
  /** The user that is confined to the namespace; absent for a caller who has chosen it, and could choose any other. */
  readonly user?: string | undefined;
  readonly permissions?: Permissions | undefined;
  readonly quota?: Quota | undefined;
  /** Whether a caller who is not confined may drop namespaces. Default true. */
  readonly mayDrop?: boolean;
  /** For commands of the server itself, whose idempotency keys are random and may carry a mark. */
  readonly keepsKeys?: boolean;
}

/** Begins the keys and tickets that a scope has made, and other keys that the server gives a meaning. */
const RESERVED = '\0';

/** The part of a cluster's data that a caller reaches. `NamespaceView` holds requests to it. */
export class Scope {
  readonly namespace: string;
  readonly user: string | undefined;
  readonly permissions: Permissions | undefined;
  readonly quota: Quota | undefined;
  readonly mayDrop: boolean;
  /** What comes before each command and query. */
  readonly prefix: Uint8Array;
  /** What the nonces of the user's sessions begin with. */
  readonly sessionTag: Buffer;
  readonly #keepsKeys: boolean;
  readonly #keySpace: string;

  constructor({ namespace, user, permissions, quota, mayDrop = true, keepsKeys = false }: ScopeOptions) {
    this.namespace = namespace;
    this.user = user;
    this.permissions = permissions;
    this.quota = quota;
    this.mayDrop = mayDrop;
    this.prefix = namespacePrefix(namespace);
    this.sessionTag = digest(`${namespace}/${user}`, '').subarray(0, 16);
    this.#keepsKeys = keepsKeys;
    // A transaction's idempotency key returns its result whatever the steps are. So a user with restricted
    // permissions gets a separate key space, and cannot read the results of others.
    this.#keySpace = permissions === undefined ? namespace : `${namespace}/${user}`;
  }

  /**
   * Returns what the cluster knows an idempotency key or the ticket of a wait as. Keys that were used before an upgrade
   * must still hold after it, so this must never change.
   */
  keyOf(key: Uint8Array): Uint8Array {
    const isPlain =
      this.#keySpace === DEFAULT_NAMESPACE && (this.user === undefined || key[0] !== RESERVED.charCodeAt(0));
    if (isPlain || this.#keepsKeys) return key;
    return Buffer.from(`${RESERVED}ns:${digest(this.#keySpace, key).toString('base64url')}`);
  }
}

function digest(space: string, content: Uint8Array | string): Buffer {
  return createHash('sha256').update(`${space}\0`).update(content).digest();
}
