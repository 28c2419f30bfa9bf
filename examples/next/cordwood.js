import path from 'node:path';
import { Client, RaftNode } from 'cordwood';

// Next.js evaluates a module again for each bundle and each hot reload, but a process needs one node.
// The node starts at the first call, because `next build` imports this file, too.
export function cordwood() {
  // The standalone server runs inside .next, which each build deletes. A relative path would lose all data.
  const dataDir = process.env.DATA_DIR ?? 'data';
  if (process.env.NODE_ENV === 'production' && !path.isAbsolute(dataDir))
    throw new Error('Set DATA_DIR to an absolute path outside the project: dataDir must survive a build.');
  const voters = Number(process.env.VOTERS ?? 1);
  const options = { autopilot: true, voters, dataDir, takeoverMs: 5000 };
  globalThis.cordwood ??= RaftNode.start(options).then((node) => Client.local(node));
  return globalThis.cordwood;
}
