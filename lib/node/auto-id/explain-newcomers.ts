import type { Newcomer } from '../../../protocol/peer/introduction.ts';
import type { Config } from '../../core/types.ts';
import type { Finding } from '../../util/finding.ts';
import { joinCommand } from '../options/join-advice.ts';
import { shellCommand } from '../../util/text.ts';

/** Names the nodes that wait to be added, each with the command that adds it. */
export function aboutNewcomers({ members }: Config, waiting: readonly Newcomer[]): Finding[] {
  return waiting.map((node) => ({
    topic: 'members',
    code: 'WAITS_TO_JOIN',
    severity: 'info',
    message: `node ${node.id} waits to be added: ${shellCommand(...joinCommand(node, members))}`,
    peer: node.id,
  }));
}
