import { setTimeout } from 'node:timers';
import { setImmediate } from 'node:timers/promises';
import type * as ClientModule from '../../client/index.ts';
import { loadOnce } from '../load-once.ts';
import type * as RespModule from '../resp/resp-connection.ts';
import type { HttpGatewayOptions } from './gateway-options.ts';
import type { HttpGateway } from './http-gateway.ts';

/** Delay after the start before the remaining modules are loaded, because loading them would slow the start down. */
const LOAD_REST_MS = 2_000;

/**
 * The modules are loaded one after the other, because together they would block the node for 40 ms, and twice as long
 * on a busy machine.
 */
const loadGateway = loadOnce(async () => {
  await import('../data-routes/data-routes.ts');
  await setImmediate();
  const { loadPageFiles } = await import('../ui/page-files.ts');
  const page = await loadPageFiles();
  await setImmediate();
  const gateway = await import('./http-gateway.ts');
  await setImmediate();
  return { ...gateway, page };
});

/** RESP needs the client library and the tables of operations, as HTTP does. */
export const loadResp: () => Promise<typeof RespModule & typeof ClientModule> = loadOnce(async () => ({
  ...(await import('../../client/index.ts')),
  ...(await import('../resp/resp-connection.ts')),
}));

/**
 * Loads the modules that the start left out. An upgrade replaces the package's files under a running node, and a module
 * loaded after that is missing or belongs to another version.
 */
export function loadRestLater(): void {
  setTimeout(() => {
    loadGateway()
      .then((gateway) => gateway.loadRest())
      .then(loadResp)
      // The next connection that needs the module gets the same error and reports it.
      .catch(() => undefined);
  }, LOAD_REST_MS).unref();
}

/** The options that the server sets. The others are loaded. */
interface GivenOptions extends Omit<HttpGatewayOptions, 'page'> {
  /** Whether there is a dashboard. */
  readonly ui: boolean;
}

/**
 * The HTTP gateway, whose modules are loaded on first use: that takes a tenth of a second, which would delay the node's
 * start.
 */
export class LazyGateway {
  readonly #options: () => GivenOptions;
  #gateway: Promise<HttpGateway> | null = null;

  /** @param options called once, for the first HTTP connection */
  constructor(options: () => GivenOptions) {
    this.#options = options;
  }

  get(): Promise<HttpGateway> {
    this.#gateway ??= loadGateway().then(
      ({ createHttpGateway, page }) => {
        const { ui, ...options } = this.#options();
        return createHttpGateway({ ...options, page: ui ? page : null });
      },
      (error: unknown) => {
        this.#gateway = null;
        throw error;
      },
    );
    return this.#gateway;
  }

  async close(): Promise<void> {
    // If it could not be loaded, there is nothing to close, and the rest of the server must still close.
    const gateway = await this.#gateway?.catch(() => null);
    await gateway?.close();
  }
}
