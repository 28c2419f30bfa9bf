import { jsonOf } from '../../lib/server/http/bodies/encoded-value.ts';
import type { LockCondition, MapInfo } from '../../lib/client/index.ts';
import type { StoredEntry, StoredMaps } from '../../lib/server/maps/map-calls.ts';
import type { CallOptions } from '../../lib/server/http/http-request.ts';
import { persist } from '../../lib/client/persist.ts';
import { systemRuntime } from '../../lib/util/runtime.ts';
import { NegativeAnswer, oneLine } from '../support/options/exit-codes.ts';
import type { ClusterOptions } from '../support/options/cluster-options.ts';
import { readValues } from '../support/options/read-values.ts';
import { printLine, printOn, printValues, valueBytes } from '../support/output/print.ts';
import { eachItem } from '../support/cluster/each-item.ts';
import { withMaps } from './with-maps.ts';

/** How long a node waits before it answers that nothing has changed. */
const WAIT_MS = 20_000;
const PATIENCE_MS = 10_000;

export async function put(
  map: string,
  key: string,
  text: string,
  options: ClusterOptions & {
    readonly jsonValue?: boolean;
    readonly ifRevision?: number;
    readonly ttl?: number;
    readonly ifLock?: LockCondition;
    readonly key?: string;
  },
): Promise<void> {
  const [value] = await readValues([text], options.jsonValue === true);
  await withMaps(options, async (maps, call) => {
    const how = options.key === undefined ? call : { ...call, idempotencyKey: options.key };
    const conditions = { ifRevision: options.ifRevision, ttlMs: options.ttl, ifLock: options.ifLock };
    const revision = await maps.put(map, key, value!, conditions, how);
    printLine(options.json === true ? JSON.stringify({ revision }) : revision);
  });
}

export async function get(
  map: string,
  key: string,
  options: ClusterOptions & { readonly raw?: boolean },
): Promise<void> {
  await withMaps(options, async (maps, call) => {
    const entry = await maps.get(map, key, call);
    if (entry === null) throw noKey(map, key);
    if (options.json === true) printLine(jsonLine(entry));
    else printValues([entry.value!], options.raw === true ? '' : '\n');
  });
}

export async function remove(
  map: string,
  key: string,
  options: ClusterOptions & { readonly ifRevision?: number; readonly ifLock?: LockCondition },
): Promise<void> {
  await withMaps(options, async (maps, call) => {
    const deleted = await maps.delete(map, key, options, call);
    if (!deleted) throw noKey(map, key);
    printLine(options.json === true ? JSON.stringify({ deleted }) : 'deleted');
  });
}

export async function list(
  map: string | undefined,
  prefix: string,
  options: ClusterOptions & { readonly after?: string; readonly limit: number; readonly values?: boolean },
): Promise<void> {
  await withMaps(options, (maps, call) =>
    map === undefined ? listMaps(maps, options, call) : listKeys(maps, map, prefix, options, call),
  );
}

async function listMaps(
  maps: StoredMaps,
  { json, after, limit }: { readonly json?: boolean; readonly after?: string; readonly limit: number },
  call: CallOptions,
): Promise<void> {
  await eachItem<MapInfo>(
    limit,
    async (last, count) => ({
      items: await maps.maps('', last?.name ?? after ?? null, count, call),
      more: true,
    }),
    (info) => printLine(json === true ? JSON.stringify(info) : `${info.size}\t${oneLine(info.name)}`),
  );
}

async function listKeys(
  maps: StoredMaps,
  map: string,
  prefix: string,
  options: {
    readonly json?: boolean;
    readonly after?: string;
    readonly limit: number;
    readonly values?: boolean;
  },
  call: CallOptions,
): Promise<void> {
  const { json, after = null, limit, values = false } = options;
  await eachItem<StoredEntry>(
    limit,
    async (last, count) => {
      const { entries, more } = await maps.list(map, prefix, last?.key ?? after, count, values, call);
      return { items: entries, more };
    },
    (entry) => printLine(json === true ? jsonLine(entry) : textLine([entry.revision], entry)),
  );
}

export async function watch(
  map: string,
  prefix: string,
  options: ClusterOptions & { readonly after?: number },
): Promise<void> {
  await withMaps(options, async (maps, call) => {
    let position = options.after ?? (await maps.changes(map, prefix, null, 0, call)).position;
    for (;;) {
      const after = position;
      const next = await persist(systemRuntime, undefined, () =>
        maps.changes(map, prefix, after, WAIT_MS, { timeoutMs: WAIT_MS + PATIENCE_MS }),
      );
      const lines = next.changes.map((entry) => {
        const type = entry.value === null ? 'delete' : 'put';
        return options.json === true ? jsonLine(entry, type) : textLine([entry.revision, type], entry);
      });
      if (!(await printOn(lines))) return;
      position = next.position;
    }
  });
}

function jsonLine({ key, revision, endMs, value }: StoredEntry, type?: string): string {
  const head = JSON.stringify({ type, key, revision, endMs: endMs ?? undefined });
  return value === null ? head : `${head.slice(0, -1)},"value":${jsonOf(value)}}`;
}

function textLine(first: readonly (string | number)[], { key, value }: StoredEntry): string {
  const columns = [...first, oneLine(key)];
  if (value !== null) columns.push(oneLine(Buffer.from(valueBytes(value)).toString('utf8')));
  return columns.join('\t');
}

function noKey(map: string, key: string): NegativeAnswer {
  return new NegativeAnswer(
    'NOT_FOUND',
    oneLine(`map ${JSON.stringify(map)} has no key ${JSON.stringify(key)}`),
  );
}
