import { CordwoodError } from '../../../protocol/errors.ts';
import { LocalChannel } from '../../client/link/local-channel.ts';
import type { Backup } from '../../node/7-repair/files/backup.ts';
import { joinMemoryShares } from '../../node/0-base/process-memory/memory-shares.ts';
import { nodeWithin } from '../../operations/namespace-view.ts';
import { Scope } from '../../operations/scope.ts';
import type { Server } from '../../server/server.ts';
import { divertEvents } from '../../util/diagnostics.ts';
import type { Finding } from '../../util/finding.ts';
import { type Logger, loggerTo } from '../../util/logger.ts';
import { prepareThread } from '../../util/preloads.ts';
import { systemRuntime, yieldToIo } from '../../util/runtime.ts';
import { divertWarnings } from '../../util/warn-once.ts';
import {
  FACTS,
  type Node,
  type NodeSide,
  type NodeThreadData,
  type ProgramSide,
  type Views,
  VIEWS,
} from './sides.ts';
import { ThreadLink } from './thread-link.ts';
import { INTERNALS } from '../../node/8-api/requests/internals.ts';

export interface Starters {
  startNode(options: object): Promise<Node>;
  startServer(options: object): Promise<Server>;
}

/** So many log lines and events wait for a program that is blocked. Further ones are dropped. */
const MAX_NOTICES = 10_000;

type Notice = (...args: unknown[]) => Promise<unknown>;

/** Runs a node in this worker thread, for the program at the other end of `port`. */
export function hostNode({ port, blocking, memory }: NodeThreadData, starters: Starters): void {
  const channels = new Map<number, LocalChannel>();
  const servers = new Map<number, Server>();
  const backups = new Map<number, { backup: Backup; pieces: AsyncIterator<Uint8Array> }>();
  let node: Node;
  let findings: readonly Finding[] = [];
  let logger: Logger | undefined;
  let notices = 0;
  let dropped = 0;

  const notify = (send: () => Promise<unknown>): void => {
    if (notices >= MAX_NOTICES) {
      dropped++;
      return;
    }
    notices++;
    void send().finally(() => {
      if (--notices > 0 || dropped === 0) return;
      logger?.warn({ dropped }, "log lines and events were dropped while the program's thread was blocked");
      dropped = 0;
    });
  };
  /** The program sends its logger as one function. */
  const withNotices = (options: object): { logger?: Logger } => {
    const { logger: log, onProgress } = options as { logger?: Notice; onProgress?: Notice };
    return {
      ...options,
      ...(log && { logger: loggerTo((...line) => notify(() => log(...line))) }),
      ...(onProgress && { onProgress: (progress: unknown) => notify(() => onProgress(progress)) }),
    };
  };

  const reportEnd = async (): Promise<void> => {
    await node.closed;
    const error = await node.close().catch((thrown: unknown) => thrown as Error);
    // They have begun to close with the node, and may still be writing their audit logs.
    await Promise.allSettled([...servers.values()].map((server) => server.close()));
    // Calls that the node's end has settled are answered first.
    await yieldToIo(systemRuntime);
    const last = Object.fromEntries(VIEWS.map((name) => [name, node[name]()])) as Views;
    link.tell('onClosed', last, error ?? undefined);
  };

  const offered: NodeSide = {
    prepare: prepareThread,
    async start(given) {
      const options = withNotices(given);
      ({ logger } = options);
      node = await starters.startNode(options);
      link.tell('onLevels', node[INTERNALS].levels);
      link.tell('onLeader', node.leader);
      node[INTERNALS].onLevels(() => link.tell('onLevels', node[INTERNALS].levels));
      node.onLeader((leader) => link.tell('onLeader', leader));
      node[INTERNALS].followLeadingTerm((term) => link.tell('onLeadingTerm', term));
      node.onFailure((failure) => link.tell('onFailure', failure));
      node.addFindings(() => findings);
      void reportEnd();
      const { name, keeps } = node[INTERNALS].holdings;
      const facts = Object.fromEntries(FACTS.map((fact) => [fact, node[fact]]));
      return { ...(facts as Pick<Node, (typeof FACTS)[number]>), holdings: { name, keeps } };
    },
    // This ends only the thread.
    exit: () => process.exit(),
    flushAtExit: () => node[INTERNALS].closeHooks.onExit?.(),
    use: (member, args) => use(node, member, args),
    noteWork: (phase) => node[INTERNALS].closeHooks.note(link, phase),
    setFindings: (given) => void (findings = given),

    openChannel(id, { namespace, ifTerm }) {
      const channel = new LocalChannel(
        namespace === undefined ? node : nodeWithin(node, new Scope({ namespace })),
        ifTerm,
      );
      channels.set(id, channel);
      channel.open({
        onOpen: () => undefined,
        onDrain: () => undefined,
        onData: (chunk) => link.send(id, [chunk], chunk.length),
        onClose: (error) => {
          channels.delete(id);
          link.tell('onChannelEnd', id, error);
        },
      });
    },
    async drainChannel(id) {
      while ((channels.get(id)?.bufferedBytes ?? 0) > 0) {
        await new Promise<void>((resolve) => node.onRoom(resolve));
        await yieldToIo(systemRuntime);
      }
    },
    closeChannel(id) {
      channels.get(id)?.close();
      channels.delete(id);
    },

    async startServer(id, options) {
      const server = await starters.startServer({ ...withNotices(options), node });
      servers.set(id, server);
      return { host: server.host, port: server.port, address: server.address };
    },
    useServer: (id, member) => use(servers.get(id)!, member, []),

    async openBackup(id, options) {
      const backup = await node.backup(options);
      backups.set(id, { backup, pieces: backup[Symbol.asyncIterator]() });
      return { index: backup.index, origin: backup.origin };
    },
    async readBackup(id) {
      const open = backups.get(id);
      if (open === undefined) throw new CordwoodError('CLOSED', 'the backup is closed');
      const next = await open.pieces.next();
      return { piece: next.done === true ? null : next.value, lost: open.backup.lost ?? [] };
    },
    closeBackup(id) {
      backups.get(id)?.backup.close();
      backups.delete(id);
    },
  };

  const link: ThreadLink<ProgramSide> = new ThreadLink(port, blocking, offered);
  link.onBytes = (id, bytes) => {
    const channel = channels.get(id);
    channel?.write(bytes);
    channel?.flush();
  };
  joinMemoryShares(memory);
  divertWarnings((code, message) => link.tell('onWarning', code, message));
  divertEvents((name, message) => notify(() => link.call('onEvent', name, message)));
}

function use<Target>(target: Target, member: keyof Target, args: readonly unknown[]): unknown {
  const value = target[member];
  return typeof value === 'function' ? Reflect.apply(value, target, args) : value;
}
