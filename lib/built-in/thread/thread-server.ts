import type { ServerOptions } from '../../server/server-options.ts';
import type { Server } from '../../server/server.ts';
import type { NodeThread } from './node-thread.ts';
import { loggerForThread } from './thread-options.ts';

/** The method with which a node in another thread starts a server there. */
export const START_SERVER: unique symbol = Symbol.for('cordwood.startServer');

/** Starts a server beside its node, so that it also answers while the program's thread is blocked. */
export async function startThreadServer(thread: NodeThread, given: Partial<ServerOptions>): Promise<Server> {
  const { link } = thread;
  const { node: _, logger, ...options } = given;
  const id = thread.nextId();
  const place = await link.call('startServer', id, { ...options, logger: loggerForThread(logger) });
  const close = async (): Promise<void> => {
    await link.call('useServer', id, 'close').catch((error: unknown) => {
      if (!thread.isOver) throw error;
    });
  };
  return {
    ...place,
    get connections() {
      if (thread.isOver) return { binary: 0, http: 0, resp: 0, total: 0 };
      return link.block('useServer', id, 'connections') as Server['connections'];
    },
    reload: () => link.call('useServer', id, 'reload') as ReturnType<Server['reload']>,
    close,
    [Symbol.asyncDispose]: close,
  };
}
