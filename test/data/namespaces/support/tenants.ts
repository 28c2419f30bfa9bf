import { Client, type ClientOptions } from '../../../../lib/client.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import type { Server, ServerOptions } from '../../../../lib/server.ts';
import { AuthFile, type UserEntry } from '../../../server/access/support/auth-file.ts';
import { RespClient } from '../../../server/resp/support/resp-client.ts';
import { ask, type HttpAnswer, type HttpAsk } from '../../../server/support/http.ts';
import { serveOneNode } from '../../../server/support/serve-one-node.ts';
import type { Ending } from '../../../support/ending.ts';

/** A user of a secured node, with each of the ways to reach it. */
export interface User {
  readonly token: string;
  connect(options?: Partial<ClientOptions>): Promise<Client>;
  http(path: string, request?: HttpAsk): Promise<HttpAnswer>;
  resp(): Promise<RespClient>;
}

export interface SharedNode {
  readonly node: RaftNode;
  readonly server: Server;
  readonly file: AuthFile;
  /** Adds a user that may read and write, and resolves when it is in force. */
  user(name: string, entry?: Partial<UserEntry>): Promise<User>;
  /** Puts what was changed in `file` in force. */
  reload(): Promise<void>;
}

/** Starts a node that nobody may use without a token. */
export async function shareOneNode(t: Ending, options: Partial<ServerOptions> = {}): Promise<SharedNode> {
  const file = new AuthFile(t);
  file.write();
  const { node, server, port } = await serveOneNode(t, { auth: file.path, ...options });
  const reload = async (): Promise<void> => {
    file.write();
    const fault = (await server.reload()).find(({ files }) => files === 'identities')!.fault;
    if (fault !== null) throw new Error(fault);
  };
  const user = async (name: string, entry?: Partial<UserEntry>): Promise<User> => {
    const token = file.add(name, ['read', 'write']);
    Object.assign(file.users[name]!, entry);
    await reload();
    return {
      token,
      async connect(more) {
        const client = await Client.connect({
          addresses: [server.address],
          token,
          timeoutMs: 30_000,
          ...more,
        });
        t.teardown(() => client.close());
        return client;
      },
      http: (path, request = {}) =>
        ask(port, path, {
          ...request,
          headers: { authorization: `Bearer ${token}`, accept: 'application/json', ...request.headers },
        }),
      async resp() {
        const resp = new RespClient(port);
        t.teardown(() => void resp.socket.destroy());
        await resp.say(`auth ${token}`);
        return resp;
      },
    };
  };
  return { node, server, file, user, reload };
}
