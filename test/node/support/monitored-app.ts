import type { Test } from 'tap';
import { startServer } from '../../../lib/server.ts';
import { startTestNode, type TestNode } from '../../../lib/testing/test-node.ts';
import { ask } from '../../server/support/http.ts';

export const MINUTE_MS = 60_000;
export const QUIET = { onError: (): void => {} };

export async function start(
  t: Test,
): Promise<TestNode & { port: number; scrape: () => Promise<Map<string, string>> }> {
  const started = await startTestNode({ after: (close) => t.teardown(close) });
  const { port } = await startServer({ node: started.node, listen: { port: 0 } });
  const scrape = async (): Promise<Map<string, string>> => {
    const { text } = await ask(port, '/metrics');
    const lines = text.matchAll(/^(cordwood_(?:queue|schedule|work|role)\w*(?:\{.*\})?) (\S+)$/gm);
    return new Map([...lines].map(([, series, value]) => [series!, value!]));
  };
  return { ...started, port, scrape };
}

export function fail(): never {
  throw new Error('no such user');
}

export function troubles({ node }: TestNode): string[] {
  const { findings } = node.explain();
  return findings
    .filter(({ topic }) => topic === 'work')
    .map(({ code, data }) => `${code} ${String(data!['queue'])}`);
}
