import { ByteWriter } from './byte-writer.ts';
import { writeValue } from './msgpack/msgpack.ts';

/* How requests name a namespace (protocol/admin.md, "Namespaces"). */

/** The data of those who name no namespace. It lies in the machine itself, and its requests are not wrapped. */
export const DEFAULT_NAMESPACE = 'default';

/** All ops from 400 to 409 belong to namespaces. */
export const NAMESPACE_OPS = [400, 409] as const;
/** `[400, namespace, request]` is any command or query within a namespace. */
export const IN_NAMESPACE_OP = 400;
/** `[401, namespace]` deletes one. The server audits it, and can withhold it. */
export const DROP_NAMESPACE_OP = 401;

export const MAX_NAMESPACE_BYTES = 64;
/** It decides answers, so it must never change. */
export const MAX_NAMESPACES = 256;

export const NAMESPACE_FORM =
  'has 1 to 64 letters, digits, dots, underscores or hyphens and begins with a letter or digit';

export function isNamespace(name: unknown): name is string {
  return typeof name === 'string' && /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/.test(name);
}

/** Returns the bytes that come before a request within a namespace. */
export function namespacePrefix(namespace: string): Uint8Array {
  if (namespace === DEFAULT_NAMESPACE) return new Uint8Array(0);
  const out = new ByteWriter(MAX_NAMESPACE_BYTES + 8);
  writeValue(out, [IN_NAMESPACE_OP, namespace, null]);
  return out.take().subarray(0, -1);
}
