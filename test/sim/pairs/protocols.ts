// Just enough of HTTP and RESP for the requests of workloads, whose texts are ASCII.

/** A request in both protocols. */
export interface RawRequest {
  readonly http: readonly [method: string, path: string, body?: object];
  readonly resp: readonly (string | number)[];
  /** How long it may wait. Each protocol's way to say so is added. */
  readonly waitMs?: number;
}

export interface RawReply {
  /** Absent if there was nothing to take or to find. */
  readonly fields?: Record<string, unknown>;
  readonly error?: { code: string; message: string; outcome: 'unknown' | 'not_applied' };
}

export interface Protocol {
  encode(request: RawRequest, key: string | undefined, address: string): string;
  /** Returns null if the reply is not complete yet. */
  decode(text: string): RawReply | null;
}

export const http: Protocol = {
  encode({ http: [method, path, fields], waitMs }, key, address) {
    const body = (fields ?? waitMs) === undefined ? '' : JSON.stringify({ ...fields, waitMs });
    const headers = [`Host: ${address}`, 'Accept: application/json', `Content-Length: ${body.length}`];
    if (body !== '') headers.push('Content-Type: application/json');
    if (key !== undefined) headers.push(`Idempotency-Key: ${key}`);
    return [`${method} ${path} HTTP/1.1`, ...headers, '', body].join('\r\n');
  },
  decode(text) {
    const start = text.indexOf('\r\n\r\n') + 4;
    const length = Number(/^content-length: (\d+)/im.exec(text.slice(0, start))?.[1] ?? 0);
    if (start < 4 || text.length < start + length) return null;
    if (length === 0) return {};
    const fields = JSON.parse(text.slice(start)) as Pick<RawReply, 'error'>;
    if (fields.error === undefined) return { fields };
    return fields.error.code === 'NOT_FOUND' ? {} : fields;
  },
};

export const resp: Protocol = {
  encode({ resp: command, waitMs }, key) {
    const words = command.map(String);
    if (waitMs !== undefined && command[0] !== 'ping') words.push('--wait', `${waitMs}ms`);
    if (key !== undefined) words.push('--idempotency-key', key);
    return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
  },
  decode(text) {
    if (!text.endsWith('\r\n')) return null;
    const [, code, message, outcome] = /^-(\S+) (.*?)(?: \((unknown|not_applied)\))?\r\n/.exec(text) ?? [];
    if (code === 'NOT_FOUND') return {};
    if (code !== undefined)
      return { error: { code, message: message!, outcome: outcome === 'unknown' ? outcome : 'not_applied' } };
    const value = readValue(text.split('\r\n').slice(0, -1));
    if (value === undefined) return null;
    if (value === null) return {};
    if (!Array.isArray(value)) return { fields: { value } };
    const fields: Record<string, unknown> = {};
    for (let i = 0; i < value.length; i += 2) fields[String(value[i])] = value[i + 1];
    return { fields };
  },
};

/** Removes one value from the beginning of `lines`. Returns undefined if it is not complete. */
function readValue(lines: string[]): unknown {
  const line = lines.shift();
  if (line === undefined) return undefined;
  const rest = line.slice(1);
  if (line.startsWith('+')) return rest;
  if (line.startsWith(':')) return Number(rest);
  if (rest === '-1') return null;
  if (line.startsWith('$')) return lines.shift();
  const items = Array.from({ length: Number(rest) }, () => readValue(lines));
  return items.includes(undefined) ? undefined : items;
}
